"""What goes into the journal of a validator that is new, restored or copied, or has to resume."""

import logging
import os
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path
from typing import Final

from p2p_aios.consensus.memory import UNUSED, memory_of
from p2p_aios.consensus.records import JournalRecord, Restored, Resumed
from p2p_aios.crypto.keys import format_address
from p2p_aios.store.journal import Journal, open_journal
from p2p_aios.system.files import write_new
from p2p_aios.units import Address, Hash, Height

JOURNAL: Final = "journal"
"""Name of the journal's folder in a node's data."""
RECEIPT_SUFFIX: Final = ".journaled"
"""Ending of the file that says that a journal was made. It lies beside the data, to outlast it."""
RECEIPT: Final = b"Keep this file. It lets the validator notice if its journal of votes is lost.\n"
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
    memory = memory_of(records, chain_id)
    if memory.is_lost and not memory.is_unused:
        return ()
    return Restored(), Resumed(height, Height(height + COPY_BLOCKS_MAX))


def doubt_other_key(journal: Journal, data: Path, chain_id: Hash, address: Address) -> None:
    """If an unused journal was made with another key, this one may have signed elsewhere."""
    try:
        receipt = _receipt_of(data).read_bytes()
    except OSError:
        return  # The journal alone says that it is unused, as when only the data was moved.
    if format_address(address).encode() in receipt:
        return
    if memory_of(journal.replay(), chain_id).is_unused:
        log.warning("the journal was made with another key, so our seat listens before it signs")
        journal.append([Restored()])


def begin_new(data: Path, address: Address) -> None:
    """Create the journal of a key that the caller has just made. data: the node's data folder.

    Never call this for a key that existed before (see `consensus.memory`). Raises OSError, and as
    `open_journal`.
    """
    _begin(data, UNUSED, f"It was made with the key {format_address(address)}.\n")


def begin_restored(data: Path) -> None:
    """Create the journal of a restored node. Raises as `begin_new`."""
    _begin(data, Restored())


def has_had_journal(data: Path) -> bool:
    """Whether the node's folder was made with a journal, even if all its data is gone now."""
    return os.path.lexists(_receipt_of(data))


def has_run(data: Path) -> bool:
    """Whether a node has run with this data folder. Raises OSError, and as `open_journal`."""
    if not data.exists():
        return False
    if [entry.name for entry in data.iterdir()] != [JOURNAL]:
        return True
    with closing(open_journal(data / JOURNAL)) as journal:
        return not all(isinstance(record, Restored | Resumed) for record in journal.replay())


def allow_resuming(folder: Path, chain_id: Hash, height: Height) -> bool:
    """Let a stopped validator sign again if the chain stands at `height`.

    Returns False if it has its memory or has never signed, and so needs nothing. Raises as
    `open_journal`.
    """
    with closing(open_journal(folder)) as journal:
        memory = memory_of(journal.replay(), chain_id)
        if (memory.is_unused or not memory.is_lost) and not journal.is_copy:
            return False
        journal.adopt([Restored(), Resumed(height, height)])
        return True


def _begin(data: Path, first: JournalRecord, remark: str = "") -> None:
    with closing(open_journal(data / JOURNAL)) as journal:
        journal.append([first])
    write_new(_receipt_of(data), RECEIPT + remark.encode(), 0o644)


def _receipt_of(data: Path) -> Path:
    return data.parent / (data.name + RECEIPT_SUFFIX)
