"""What clients can read about the members of a network. An open network answers, too."""

from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.membership.records import (
    INVITATIONS,
    INVITATIONS_MAX,
    MEMBERS,
    MEMBERS_MAX,
    OPEN_VOTES_MAX,
    InvitationRecord,
    is_private,
    member_record,
    roster_of,
    votes_of,
)
from p2p_aios.ledger.query import NoParameters, query
from p2p_aios.ledger.registry.records import CHAIN, COMMITTEES, epoch_key
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Count
from p2p_aios.params import Params
from p2p_aios.types.committee import Member
from p2p_aios.types.membership import MemberName, MemberRoles
from p2p_aios.types.vote import SEATS_MAX
from p2p_aios.units import Address


@dataclass(frozen=True, slots=True)
class MembershipMotion:
    """An admission or a removal that has votes, but not yet enough."""

    account: Address
    is_admitted: bool
    """What the voters want."""
    voters: Annotated[tuple[Address, ...], Size(1, SEATS_MAX)]
    """Validators with a seat, ascending."""
    weight: Count
    """Of the voters. It needs more than 2/3 of `committee_weight`."""


@dataclass(frozen=True, slots=True)
class NamedMember:
    account: Address
    name: MemberName
    roles: MemberRoles
    is_removed: bool = False


@dataclass(frozen=True, slots=True)
class MembersView:
    is_closed: bool
    """If not, everybody may validate and contribute, and the lists are empty."""
    members: Annotated[tuple[Address, ...], Size(0, MEMBERS_MAX)]
    """Ascending."""
    motions: Annotated[tuple[MembershipMotion, ...], Size(0, SEATS_MAX * OPEN_VOTES_MAX)]
    """Ascending by account."""
    committee_weight: Count
    is_private: Annotated[bool, Since(3)] = False
    """Whether only members may read."""
    named: Annotated[tuple[NamedMember, ...], Size(0, 2 * MEMBERS_MAX), Since(3)] = ()
    """The members that have a name, and those of them that were removed last."""


@query("network.members", NoParameters, MembersView)
def list_members(state: State, params: Params, _: NoParameters) -> MembersView:
    """Whether the network is closed, its members, and the open votes on accounts."""
    epoch = epoch_of(state.require(CHAIN).height + 1, params)
    seated = state.require(COMMITTEES, epoch_key(epoch)).members
    total = sum(voter.weight for voter in seated)
    members = state.get(MEMBERS)
    if members is None:
        return MembersView(False, (), (), total)
    voters: dict[Address, list[Member]] = {}
    for voter in seated:
        for vote in votes_of(state, voter.address, epoch):
            if vote.is_admitted != members.has(vote.account):
                voters.setdefault(vote.account, []).append(voter)
    motions = tuple(
        MembershipMotion(
            account,
            not members.has(account),
            tuple(voter.address for voter in voters[account]),
            sum(voter.weight for voter in voters[account]),
        )
        for account in sorted(voters)
    )
    named = tuple(
        NamedMember(account, record.name, record.roles, not members.has(account))
        for account in dict.fromkeys((*members.accounts, *roster_of(state).removed))
        if (record := member_record(state, account)).name
    )
    return MembersView(True, members.accounts, motions, total, is_private(state), named)


Invitations = Annotated[tuple[InvitationRecord, ...], Size(0, 2 * INVITATIONS_MAX)]


@query("network.invitations", NoParameters, Invitations)
def list_invitations(state: State, _: Params, __: NoParameters) -> tuple[InvitationRecord, ...]:
    """The invitations that ended last, then the open ones: who invited, and which key joined."""
    roster = roster_of(state)
    tickets = (*roster.ended, *(entry.ticket for entry in roster.open))
    return tuple(state.require(INVITATIONS, ticket) for ticket in tickets)


QUERIES: Final = (list_members, list_invitations)
