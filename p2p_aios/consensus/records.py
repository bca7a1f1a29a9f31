"""The records of the journal: what a validator must not forget."""

from dataclasses import dataclass
from typing import Annotated

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Variants
from p2p_aios.types.block import BLOCK_BYTES_MAX, Proposal
from p2p_aios.types.vote import Certificate, Vote
from p2p_aios.units import UINT64_MAX, Epoch, Height, View


@dataclass(frozen=True, slots=True)
class Silenced:
    """The key has signed a vote that is not in the journal. So we sign nothing more in this
    epoch."""

    epoch: Epoch


@dataclass(frozen=True, slots=True)
class Forgotten:
    """Votes up to this position may be missing in the journal. All later ones are in it.

    A journal without such a record says nothing about the votes before it was created.
    """

    epoch: Epoch
    view: View


@dataclass(frozen=True, slots=True)
class Restored:
    """The node comes from a backup or a copy. The original may have signed anything, and may still
    run. This holds until the next `Forgotten`.

    Programs that do not know this record refuse the journal, so they cannot overlook it.
    """


@dataclass(frozen=True, slots=True)
class Resumed:
    """If the chain stands still at one of these heights, we need not wait for a later certificate
    (see `resuming`). This holds until the next `Forgotten` or `Restored`.

    The journal of a new key begins with such a record for all heights (`memory.UNUSED`).
    """

    lowest: Height
    highest: Height


JournalRecord = Annotated[
    Proposal | Vote | Certificate | Silenced | Forgotten | Restored | Resumed,
    Variants(
        {1: Proposal, 2: Vote, 3: Certificate, 4: Silenced, 5: Forgotten, 6: Restored, 7: Resumed},
        since={6: 2, 7: 2},
    ),
]
"""A proposal for which we have voted (also our own), our own vote, a certificate, or one of the
records above."""


RECORD_BYTES_MAX = BLOCK_BYTES_MAX + 64 * 1024
"""Largest encoded record: a proposal."""

Position = tuple[Epoch, View]
"""Epoch and view. This is also the order of votes."""


def position_of(record: JournalRecord) -> Position:
    """The epoch and view of a record. It is no longer needed when a later position is finalized."""
    match record:
        case Proposal(vote=vote) | (Vote() as vote):
            return vote.ballot.epoch, vote.ballot.view
        case Certificate(ballot=ballot):
            return ballot.epoch, ballot.view
        case Silenced(epoch=epoch):
            return epoch, View(UINT64_MAX)
        case Forgotten(epoch, view):
            return epoch, view
        case Restored() | Resumed():
            return Epoch(0), View(0)


def encode_record(record: JournalRecord) -> bytes:
    return schema.encode_as(JournalRecord, record)


def decode_record(data: bytes) -> JournalRecord:
    """Raises Invalid as `codec.schema.decode` does."""
    record: JournalRecord = schema.decode_as(JournalRecord, data, RECORD_BYTES_MAX)
    return record
