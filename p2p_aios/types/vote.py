"""Consensus votes and certificates.

The signature of a vote covers chain, epoch and view. So the vote is not valid anywhere else.
"""

from enum import IntEnum
from functools import lru_cache
from typing import Annotated

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.units import ZERO_HASH, Epoch, Hash, Signature, View

SEATS_MAX = 64

Seat = Annotated[int, Range(0, SEATS_MAX - 1)]
"""Index of a member in its epoch's committee."""


class VoteKind(IntEnum):
    NOTARIZE = 1
    """The block is valid, and I support it in this view."""
    NULLIFY = 2
    """This view may end without a block."""
    FINALIZE = 3
    """The block is notarized, and I have not nullified this view. So the block may become final."""


@dataclass(frozen=True, slots=True)
class Ballot:
    """The content of a vote. All signatures of a certificate are for the same ballot."""

    kind: VoteKind
    epoch: Epoch
    view: View
    block: Hash
    """Zero for NULLIFY."""


@dataclass(frozen=True, slots=True)
class Vote:
    ballot: Ballot
    seat: Seat
    signature: Signature
    """Signature of `ballot_digest` with the member's validator key."""


@dataclass(frozen=True, slots=True)
class Certificate:
    """Votes of more than two thirds of the committee's weight on one ballot."""

    ballot: Ballot
    seats: Annotated[tuple[Seat, ...], Size(1, SEATS_MAX)]
    """In ascending order, without duplicates."""
    signatures: Annotated[tuple[Signature, ...], Size(1, SEATS_MAX)]
    """In the order of `seats`."""


@lru_cache(maxsize=8)
def ballot_digest(chain_id: Hash, ballot: Ballot) -> Hash:
    """The digest that a vote signs. The votes of all members for a ballot come close together."""
    return signing_digest("vote", chain_id, schema.encode(ballot))


def is_well_formed(ballot: Ballot) -> bool:
    """Whether the ballot has a block if its kind needs one, and only then. Views start at 1."""
    return ballot.view > 0 and (ballot.block == ZERO_HASH) == (ballot.kind is VoteKind.NULLIFY)


def is_conflict(first: Ballot, second: Ballot) -> bool:
    """Whether the ballots contradict each other, so that no honest validator signs both.

    In one view, these contradict each other: notarize votes for two blocks, finalize votes for two
    blocks, and finalize together with nullify. An honest validator may sign notarize together with
    nullify, or together with finalize for another block.
    """
    if (first.epoch, first.view) != (second.epoch, second.view):
        return False
    if first.kind is second.kind:
        return first.kind is not VoteKind.NULLIFY and first.block != second.block
    return {first.kind, second.kind} == {VoteKind.FINALIZE, VoteKind.NULLIFY}
