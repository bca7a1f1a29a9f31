"""The members of a closed network, and the open votes on them."""

from bisect import bisect_left
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.activation.records import read_parameters
from p2p_aios.ledger.registry.committees import registered_validators
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Count, table
from p2p_aios.types.committee import PeerIdBytes
from p2p_aios.types.membership import (
    InviteMember,
    MemberName,
    MemberRole,
    MemberRoles,
    MembershipParameters,
)
from p2p_aios.types.vote import SEATS_MAX
from p2p_aios.units import Address, Epoch, Hash, Height, Millis, PublicKey

NAME: Final = "membership"
NODES_MAX: Final = 8
"""Nodes that one member has claimed. After that, its oldest claim ends."""
INVITATIONS_MAX: Final = 128
"""So many can be open, and so many of the ended ones are listed."""
REMOVED_MAX: Final = 256
MEMBERS_MAX: Final = 4096
"""More than all places for validators, workers and storage providers together."""
OPEN_VOTES_MAX: Final = 256
"""Open votes of one validator. After that, its oldest ones are forgotten."""
VOTE_EPOCHS: Final = 1008
"""For so many epochs, a vote counts: a week, with the usual blocks."""


@dataclass(frozen=True, slots=True)
class MemberIndex:
    accounts: Annotated[tuple[Address, ...], Size(0, MEMBERS_MAX)]
    """Ascending."""

    def has(self, account: Address) -> bool:
        place = bisect_left(self.accounts, account)
        return self.accounts[place : place + 1] == (account,)


@dataclass(frozen=True, slots=True)
class MembershipVote:
    account: Address
    is_admitted: bool
    last_epoch: Epoch
    """After this epoch, it does not count any more."""


@dataclass(frozen=True, slots=True)
class OpenVotes:
    votes: Annotated[tuple[MembershipVote, ...], Size(1, OPEN_VOTES_MAX)]
    """At most one on each account, the oldest first."""


@dataclass(frozen=True, slots=True)
class MemberRecord:
    """It stays after a removal, so that old blocks keep their names. `MEMBERS` says who is one."""

    name: MemberName = ""
    roles: MemberRoles = tuple(MemberRole)
    nodes: Annotated[tuple[PeerIdBytes, ...], Size(0, NODES_MAX)] = ()


@dataclass(frozen=True, slots=True)
class MemberLink:
    account: Address


@dataclass(frozen=True, slots=True)
class InvitationRecord:
    terms: InviteMember
    inviters: Annotated[tuple[Address, ...], Size(1, SEATS_MAX)]
    is_granted: bool
    """Whether enough validators have supported it."""
    is_revoked: bool = False
    used_by: Address | None = None
    used: Height | None = None
    is_expired: bool = False

    @property
    def is_open(self) -> bool:
        return not (self.used_by or self.is_revoked or self.is_expired)


@dataclass(frozen=True, slots=True)
class OpenInvitation:
    ticket: PublicKey
    name_key: Hash
    expires_ms: Millis


@dataclass(frozen=True, slots=True)
class MemberRoster:
    """The latest invitations and removals, each with the oldest first."""

    open: Annotated[tuple[OpenInvitation, ...], Size(0, INVITATIONS_MAX)] = ()
    ended: Annotated[tuple[PublicKey, ...], Size(0, INVITATIONS_MAX)] = ()
    removed: Annotated[tuple[Address, ...], Size(0, REMOVED_MAX)] = ()
    void_proposals: Count = 0
    """Proposals up to this number counted the power of a key that has been removed."""


@dataclass(frozen=True, slots=True)
class PrivateSince:
    height: Height


def member_record(state: State, account: Address) -> MemberRecord:
    """An account that was admitted by its address has all roles, and no name."""
    return state.get(MEMBER_RECORDS, account) or MemberRecord()


def has_role(state: State, account: Address, role: MemberRole) -> bool:
    return state.require(MEMBERS).has(account) and role in member_record(state, account).roles


def may_submit(state: State, account: Address) -> bool:
    """If not, its open tasks and studies get no further data."""
    return not is_private(state) or has_role(state, account, MemberRole.RESEARCHER)


def is_removed(state: State, account: Address) -> bool:
    return (
        not state.require(MEMBERS).has(account) and state.get(MEMBER_RECORDS, account) is not None
    )


def is_owner(state: State, account: Address) -> bool:
    """Whether it gets the rewards of an active validator, and has not been removed itself."""
    owners = (validator.owner for validator in registered_validators(state))
    return account in owners and not is_removed(state, account)


def roster_of(state: State) -> MemberRoster:
    return state.get(ROSTER) or MemberRoster()


def membership_terms(state: State) -> MembershipParameters:
    return read_parameters(state, NAME, MembershipParameters)


def is_private(state: State) -> bool:
    return state.get(PRIVATE) is not None


def votes_of(state: State, validator: Address, epoch: int) -> tuple[MembershipVote, ...]:
    """The votes of a validator that count in this epoch."""
    found = state.get(OPEN_VOTES, validator)
    return tuple(vote for vote in found.votes if vote.last_epoch >= epoch) if found else ()


MEMBERS: Final = table(b"\x68", MemberIndex, remembered=4)
"""An open network does not have this record."""
OPEN_VOTES: Final = table(b"\x69", OpenVotes, remembered=128)
"""By address of the validator. Each has its own, so that none can crowd out those of others."""
MEMBER_RECORDS: Final = table(b"\x6a", MemberRecord, remembered=128)
"""By address."""
MEMBER_NODES: Final = table(b"\x6b", MemberLink)
"""By peer id."""
INVITATIONS: Final = table(b"\x6c", InvitationRecord)
"""By ticket."""
PRIVATE: Final = table(b"\x6d", PrivateSince, remembered=2)
"""Only a private network has this record."""
MEMBER_NAMES: Final = table(b"\x6e", MemberLink)
"""By `name_key`: who took the name last."""
ROSTER: Final = table(b"\x6f", MemberRoster, remembered=4)
