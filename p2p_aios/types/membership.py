"""A closed network: its validators decide which accounts may validate and contribute.

Version 2 of its chapter adds names, roles and invitations, and can make the network private.
"""

from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.committee import PeerIdBytes
from p2p_aios.types.event import Event, Payment
from p2p_aios.units import AIOS, Address, Amount, Hash, Millis, PublicKey, Signature

ACCOUNTS_PER_VOTE_MAX: Final = 64
NAME_BYTES_MAX: Final = 64
ALLOWANCE: Final = Amount(10_000 * AIOS)


class MemberRole(IntEnum):
    """Every member reads."""

    VALIDATOR = 1
    """Runs a node that votes on blocks and members, and may offer storage."""
    SITE = 2
    """Has data: it trains, examines, and answers studies."""
    RESEARCHER = 3
    """Submits tasks and studies."""
    AUDITOR = 4
    """Only reads."""


MemberName = Annotated[str, Size(0, NAME_BYTES_MAX)]
"""A validator may share its name with one other member, such as the site of its organisation."""
MemberRoles = Annotated[tuple[MemberRole, ...], Size(1, len(MemberRole))]
"""Ascending."""


@dataclass(frozen=True, slots=True)
class MembershipParameters:
    is_private: bool = False
    """Whether only members may read. A later edition cannot take that back."""
    one_invites: bool = False
    """Whether one validator may invite. A further validator always needs more than 2/3."""
    allowance: Amount = ALLOWANCE
    """A private network fills up the accounts of its members to this, for fees and bonds."""


@dataclass(frozen=True, slots=True)
class DecideMembership(Action, tag=160, since=2):
    """A validator's vote that accounts shall be members, or shall not be.

    Each account is decided by itself, by more than 2/3 of the committee's weight. A vote replaces
    the sender's former one on the same account. So a vote for what is already so takes that back.
    """

    accounts: Annotated[tuple[Address, ...], Size(1, ACCOUNTS_PER_VOTE_MAX)]
    is_admitted: bool


@dataclass(frozen=True, slots=True)
class MembershipSupported(Event, tag=160, since=2):
    """A validator voted to admit or to remove an account."""

    validator: Address
    account: Address
    is_admitted: bool


@dataclass(frozen=True, slots=True)
class MemberAdmitted(Event, tag=161, since=2):
    account: Address


@dataclass(frozen=True, slots=True)
class MemberRemoved(Event, tag=162, since=2):
    """The account has lost its places as a validator, a worker and a storage provider."""

    account: Address


@dataclass(frozen=True, slots=True)
class InviteMember(Action, tag=161, since=3):
    """A validator's invitation. Further validators support it by sending the same action."""

    ticket: PublicKey
    """Its secret key is in the guest's file, and is the right to join once."""
    name: MemberName
    roles: MemberRoles
    expires_ms: Millis
    """By the time of blocks."""


@dataclass(frozen=True, slots=True)
class AcceptInvitation(Action, tag=162, since=3):
    """The sender becomes a member, or gets further roles. This needs no fee."""

    ticket: PublicKey
    signature: Signature
    """Of `acceptance_digest`, with the ticket's key."""


@dataclass(frozen=True, slots=True)
class RevokeInvitation(Action, tag=163, since=3):
    """Any validator with a seat can end an invitation that has not been used."""

    ticket: PublicKey


@dataclass(frozen=True, slots=True)
class NameMember(Action, tag=164, since=3):
    """A member that has no name takes a free one."""

    name: MemberName


@dataclass(frozen=True, slots=True)
class ClaimNode(Action, tag=165, since=3):
    """A member lets a node read in its name. Registered validators have done so already."""

    peer_id: PeerIdBytes
    peer_proof: Signature
    """As that of `RegisterValidator`."""


@dataclass(frozen=True, slots=True)
class MemberInvited(Event, tag=163, since=3):
    """A validator has issued or supported an invitation."""

    validator: Address
    name: MemberName
    roles: MemberRoles
    is_granted: bool


@dataclass(frozen=True, slots=True)
class InvitationEnded(Event, tag=164, since=3):
    """It was used or revoked, or else it has expired."""

    name: MemberName
    used_by: Address | None
    is_revoked: bool


@dataclass(frozen=True, slots=True)
class MemberNamed(Event, tag=165, since=3):
    """A member has got its name, or a further role."""

    account: Address
    name: MemberName
    roles: MemberRoles


@dataclass(frozen=True, slots=True)
class AllowancePaid(Event, tag=166, since=3):
    """A private network has filled a member's account from the reserve."""

    account: Address
    amount: Amount

    def payments(self) -> tuple[Payment]:
        return ((self.account, self.amount),)


def acceptance_digest(chain_id: Hash, guest: Address) -> Hash:
    """It names the guest, so that whoever sees the transaction cannot use the ticket."""
    return signing_digest("invitation", chain_id, guest)
