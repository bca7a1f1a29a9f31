"""Invitations: validators grant a name and roles to whoever first shows the key of a ticket."""

from dataclasses import replace
from typing import Final

from p2p_aios.crypto.keys import is_signed
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.membership import naming, records
from p2p_aios.ledger.membership.allowance import fill_account
from p2p_aios.ledger.membership.chapter import admit_members, check_room, check_voter
from p2p_aios.ledger.membership.records import (
    INVITATIONS,
    INVITATIONS_MAX,
    MEMBERS,
    ROSTER,
    InvitationRecord,
    MemberRecord,
    member_record,
    roster_of,
)
from p2p_aios.ledger.registry.backing import influence_of
from p2p_aios.ledger.registry.records import VALIDATORS
from p2p_aios.ledger.state import State
from p2p_aios.types import membership
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.membership import AcceptInvitation, InviteMember, MemberRole, RevokeInvitation
from p2p_aios.units import Address, Hash, PublicKey

INVITATION_DAYS_MAX: Final = 90


def check_invitation(state: State, ticket: PublicKey, now_ms: int = 0) -> InvitationRecord:
    """Whether a ticket can be used. Raises Invalid(`invitation_pending`), and as `check_open`."""
    invitation = check_open(state, ticket, now_ms)
    if not invitation.is_granted:
        why = "the invitation still needs votes: more validators must run `aios network admit NAME`"
        raise Invalid("invitation_pending", why, Trait.LATER)
    return invitation


def check_open(state: State, ticket: PublicKey, now_ms: int = 0) -> InvitationRecord:
    """Raises Invalid: `unknown_invitation`, `invitation_used`, `invitation_revoked`,
    `invitation_expired`."""
    invitation = state.get(INVITATIONS, ticket)
    if invitation is None:
        raise Invalid("unknown_invitation", "the network has no such invitation", Trait.EARLY)
    if invitation.used_by is not None:
        why = "the invitation has been used; if not by you, tell the founders at once"
        raise Invalid("invitation_used", why)
    if invitation.is_revoked:
        raise Invalid("invitation_revoked", "the invitation was revoked; ask for a new one")
    if invitation.is_expired or invitation.terms.expires_ms <= now_ms:
        raise Invalid("invitation_expired", "the invitation has expired; ask for a new one")
    return invitation


def check_terms(state: State, terms: InviteMember) -> None:
    """Raises Invalid: `invitation_terms_wrong`, `member_name_taken`, `too_many_invitations`; and as
    `check_name` and `check_open`."""
    if state.get(INVITATIONS, terms.ticket) is not None:
        if check_open(state, terms.ticket).terms != terms:
            raise Invalid("invitation_terms_wrong", "this ticket was issued with other terms")
        return
    naming.check_name(terms.name)
    if list(terms.roles) != sorted(set(terms.roles)):
        raise Invalid("invitation_terms_wrong", "name each role once, in ascending order")
    holder, waiting = naming.holder_of(state, terms.name, terms.roles), roster_of(state).open
    is_member = holder is not None and set(terms.roles) <= set(member_record(state, holder).roles)
    if is_member or naming.name_key(terms.name, terms.roles) in (it.name_key for it in waiting):
        why = f"{terms.name!r} is {'a member' if is_member else 'invited'} already"
        raise Invalid("member_name_taken", f"{why}; `aios network remove NAME` frees the name")
    if len(waiting) == INVITATIONS_MAX:
        why = f"{INVITATIONS_MAX} invitations are open; revoke one with `aios network remove NAME`"
        raise Invalid("too_many_invitations", why)


def invite_member(env: Environment, sender: Address, terms: InviteMember) -> None:
    """Issue or support an invitation. Raises as `check_voter` and `check_terms`."""
    state = env.state
    seats = {seat.address: seat.weight for seat in check_voter(state, env.context.epoch, sender)}
    check_terms(state, terms)
    if not 0 < terms.expires_ms - env.context.timestamp_ms <= INVITATION_DAYS_MAX * 86_400_000:
        raise Invalid("invitation_terms_wrong", f"it must expire within {INVITATION_DAYS_MAX} days")
    before = state.get(INVITATIONS, terms.ticket)
    if before is None:
        roster, key = roster_of(state), naming.name_key(terms.name, terms.roles)
        entry = records.OpenInvitation(terms.ticket, key, terms.expires_ms)
        state.put(ROSTER, b"", replace(roster, open=(*roster.open, entry)))
    elif before.is_granted:
        return
    supporters = dict.fromkeys((*(before.inviters if before else ()), sender))
    inviters = tuple(inviter for inviter in supporters if inviter in seats)
    is_granted = is_quorum(sum(seats[inviter] for inviter in inviters), sum(seats.values())) or (
        records.membership_terms(state).one_invites and MemberRole.VALIDATOR not in terms.roles
    )
    state.put(INVITATIONS, terms.ticket, InvitationRecord(terms, inviters, is_granted))
    env.events.append(membership.MemberInvited(sender, terms.name, terms.roles, is_granted))


def check_acceptance(
    state: State, chain_id: Hash, guest: Address, action: AcceptInvitation
) -> MemberRecord:
    """Returns the guest's new record. It finds every fault, because the action pays no fee.

    Raises Invalid: `ticket_proof_wrong`, `member_named`; and as `check_invitation`, `check_room`,
    `_check_return` and `check_free`.
    """
    if not is_signed(
        action.ticket, membership.acceptance_digest(chain_id, guest), action.signature
    ):
        raise Invalid("ticket_proof_wrong", "the invitation's key has not signed for the sender")
    terms = check_invitation(state, action.ticket).terms
    if not state.require(MEMBERS).has(guest):
        _check_return(state, guest)
        check_room(state, 1)
        return naming.check_free(state, guest, MemberRecord(terms.name, terms.roles))
    own = naming.named(state, guest, terms.name)
    roles = tuple(sorted({*own.roles, *terms.roles}))
    return naming.check_free(state, guest, replace(own, roles=roles))


def _check_return(state: State, guest: Address) -> None:
    """One inviter must not undo a removal. Raises: `validator_key_used`, `invitation_pending`."""
    if state.get(VALIDATORS, guest) is not None:  # It may still have its seat.
        raise Invalid(
            "validator_key_used", "this key was a validator; join with a new key", Trait.PAST
        )
    if records.is_removed(state, guest) and influence_of(state, guest):  # until the block ends
        raise Invalid("invitation_pending", "this key is just being removed", Trait.LATER)


def accept_invitation(env: Environment, guest: Address, action: AcceptInvitation) -> None:
    state = env.state
    record = check_acceptance(state, env.context.chain_id, guest, action)
    if not state.require(MEMBERS).has(guest):
        admit_members(env, (guest,))
    naming.put_member(state, guest, record)
    env.events.append(membership.MemberNamed(guest, record.name, record.roles))
    _end(env, replace(check_open(state, action.ticket), used_by=guest, used=env.context.height))
    fill_account(env, guest)


def revoke_invitation(env: Environment, sender: Address, action: RevokeInvitation) -> None:
    check_voter(env.state, env.context.epoch, sender)
    _end(env, replace(check_open(env.state, action.ticket), is_revoked=True))


def revoke_after_removal(env: Environment, removed: list[Address]) -> None:
    """End what these members have supported, and what would let them return under their names."""
    former = (member_record(env.state, account) for account in removed)
    names = {naming.name_key(record.name, record.roles) for record in former}
    for entry in roster_of(env.state).open:
        invitation = check_open(env.state, entry.ticket)
        if entry.name_key in names or not set(removed).isdisjoint(invitation.inviters):
            _end(env, replace(invitation, is_revoked=True))


def expire_invitations(env: Environment) -> None:
    """Before the transactions of a block. So checks of the state need no clock."""
    for entry in roster_of(env.state).open:
        if entry.expires_ms <= env.context.timestamp_ms:
            _end(env, replace(check_open(env.state, entry.ticket), is_expired=True))


def _end(env: Environment, invitation: InvitationRecord) -> None:
    roster, terms = roster_of(env.state), invitation.terms
    left = tuple(entry for entry in roster.open if entry.ticket != terms.ticket)
    ended = (*roster.ended, terms.ticket)[-INVITATIONS_MAX:]
    env.state.put(ROSTER, b"", replace(roster, open=left, ended=ended))
    env.state.put(INVITATIONS, terms.ticket, invitation)
    env.events.append(
        membership.InvitationEnded(terms.name, invitation.used_by, invitation.is_revoked)
    )
