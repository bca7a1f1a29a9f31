"""What goes into the journal of a validator that is new, restored or copied, or has to resume."""

import logging
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path
from typing import Final

from p2p_aios.consensus.memory import START, memory_of
from p2p_aios.consensus.records import Forgotten, JournalRecord, Restored, Resumed
from p2p_aios.store.journal import Journal, open_journal
from p2p_aios.units import Hash, Height

COPY_BLOCKS_MAX: Final = 4
"""Nodes that stop together may differ by so many blocks."""

log = logging.getLogger(__name__)


def doubt_copy(journal: Journal, chain_id: Hash, height: Height) -> None:
    """If the journal is a copy, note that it may be out of date. height: of the node's chain."""
    if journal.is_copy:
        log.warning(
            "the journal is a copy, or its files have a new owner or mode: it may lack votes, so"
            " our seat listens before it signs"
        )
        journal.adopt(doubts_of_copy(journal.replay(), chain_id, height))


def doubts_of_copy(
    records: Iterable[JournalRecord], chain_id: Hash, height: Height
) -> tuple[JournalRecord, ...]:
    """The records to add to a copied journal.

    If the chain still stands where the copy does, the original has had no occasion to vote. So a
    network that is moved as a whole goes on by itself.
    """
    if memory_of(records, chain_id).is_lost:
        return ()
    return Restored(), Resumed(height, Height(height + COPY_BLOCKS_MAX))


def begin_new(folder: Path) -> None:
    """Create the journal of a key that has just been made. Raises as `open_journal`.

    Without it, the seat would first listen to a quorum of the others. One or two are none.
    """
    with closing(open_journal(folder)) as journal:
        journal.append([Forgotten(*START)])


def begin_restored(folder: Path) -> None:
    """Create the journal of a restored node. Raises as `open_journal`."""
    with closing(open_journal(folder)) as journal:
        journal.append([Restored()])


def allow_resuming(folder: Path, chain_id: Hash, height: Height) -> bool:
    """Let a stopped validator sign again if the chain stands at `height`.

    Returns False if it has its memory, and so needs nothing. Raises as `open_journal`.
    """
    with closing(open_journal(folder)) as journal:
        if not memory_of(journal.replay(), chain_id).is_lost and not journal.is_copy:
            return False
        journal.adopt([Restored(), Resumed(height, height)])
        return True
