"""Version 2 of `membership`: names, roles, invitations, and networks that only members read."""

from dataclasses import replace
from typing import Final

from p2p_aios.crypto.keys import address_of
from p2p_aios.ledger import weights
from p2p_aios.ledger.activation.records import ACTIVE
from p2p_aios.ledger.chapter import Rule, Situation, free_if, on_chain, on_state
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.membership import allowance, influence, invitations, naming, reading, records
from p2p_aios.ledger.membership.chapter import MEMBERSHIP, check_seat, decide_membership
from p2p_aios.ledger.membership.guards import only_members
from p2p_aios.ledger.membership.roles import check_permission
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import lists
from p2p_aios.ledger.studies.ending import end_study
from p2p_aios.ledger.studies.records import SITE_OFFERS, SITE_STUDIES_MAX, STUDIES
from p2p_aios.types import membership
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.membership import DecideMembership, InviteMember, MemberRole, RevokeInvitation
from p2p_aios.types.studies import StudyStatus
from p2p_aios.units import Address


def _decide(env: Environment, sender: Address, action: DecideMembership) -> None:
    state, before = env.state, env.state.require(records.MEMBERS)
    decide_membership(env, sender, action)
    after = state.require(records.MEMBERS)
    decided = [it for it in sorted(set(action.accounts)) if before.has(it) != after.has(it)]
    if action.is_admitted:
        for account in decided:
            state.put(records.MEMBER_RECORDS, account, None)
            allowance.fill_account(env, account)
    elif decided:
        _see_off(env, decided)


def _see_off(env: Environment, removed: list[Address]) -> None:
    state, roster = env.state, records.roster_of(env.state)
    listed = (*(account for account in roster.removed if account not in removed), *removed)
    state.put(records.ROSTER, b"", replace(roster, removed=listed[-records.REMOVED_MAX :]))
    invitations.revoke_after_removal(env, removed)
    for account in removed:
        state.put(records.MEMBER_RECORDS, account, records.member_record(state, account))
        if records.is_private(state):
            _cancel_studies(env, account)


def _cancel_studies(env: Environment, account: Address) -> None:
    """All that need it as a site, and the latest that it has submitted. Older ones end at the next
    action of a site."""
    state, site = env.state, env.state.get(SITE_OFFERS, account)
    numbers = range(1, lists.count_of(state, account) + 1)[-SITE_STUDIES_MAX:]
    latest = (lists.listed(state, account, number) for number in numbers)
    for id in (*(site.open if site else ()), *latest):
        if (study := state.require(STUDIES, id)).status.is_open:
            end_study(env, replace(study, stopped_by=account), StudyStatus.CANCELLED)


def _check_invitation(here: Situation, sender: Address, action: InviteMember) -> None:
    check_seat(here, sender, action)
    invitations.check_terms(here.state, action)


def _check_revocation(here: Situation, sender: Address, action: RevokeInvitation) -> None:
    check_seat(here, sender, action)
    invitations.check_open(here.state, action.ticket)


def _follow_privacy(state: State) -> None:
    if records.membership_terms(state).is_private and not records.is_private(state):
        state.put(records.PRIVATE, b"", records.PrivateSince(state.require(CHAIN).height))


def _name_founders(state: State, genesis: Genesis) -> None:
    _follow_privacy(state)
    roles = (MemberRole.VALIDATOR, MemberRole.RESEARCHER)
    unnamed = records.MemberRecord("", roles if records.is_private(state) else tuple(MemberRole))
    for founder in genesis.validators:
        account, record = address_of(founder.public_key), replace(unnamed, name=founder.name)
        if founder.name:
            naming.check_free(state, account, record)
        naming.put_member(state, account, record)


def _begin_block(env: Environment) -> None:
    if env.state.written(ACTIVE):  # an edition begins with this block
        _follow_privacy(env.state)
        if env.state.written(records.PRIVATE):
            influence.mark_former_members(env)
    invitations.expire_invitations(env)
    allowance.fill_due(env)


_WEIGHT: Final = weights.always(4 * weights.INDEX)
MEMBERSHIP_2: Final = replace(
    MEMBERSHIP,
    version=2,
    schema=3,
    rules=(
        replace(MEMBERSHIP.rules[0], apply=_decide),
        Rule(InviteMember, invitations.invite_member, _check_invitation, weight=_WEIGHT),
        Rule(RevokeInvitation, invitations.revoke_invitation, _check_revocation, weight=_WEIGHT),
        Rule(
            membership.AcceptInvitation,
            invitations.accept_invitation,
            check=on_chain(invitations.check_acceptance),
            is_free=free_if(on_chain(invitations.check_acceptance)),
            weight=_WEIGHT,
        ),
        Rule(
            membership.NameMember,
            naming.name_member,
            check=on_state(naming.check_naming),
            members=only_members("have a name"),
            weight=weights.always(weights.RECORD),
        ),
        Rule(
            membership.ClaimNode,
            reading.claim_node,
            check=on_chain(reading.check_claim),
            members=only_members("claim a node"),
            weight=weights.always(weights.RECORD),
        ),
    ),
    permits=check_permission,
    events=(
        *MEMBERSHIP.events,
        membership.MemberInvited,
        membership.InvitationEnded,
        membership.MemberNamed,
        membership.AllowancePaid,
    ),
    tables=(
        *MEMBERSHIP.tables,
        records.MEMBER_RECORDS,
        records.MEMBER_NODES,
        records.INVITATIONS,
        records.PRIVATE,
        records.MEMBER_NAMES,
        records.ROSTER,
    ),
    parameters=membership.MembershipParameters,
    has_defaults=True,
    at_genesis=_name_founders,
    begin_block=_begin_block,
    end_block=influence.follow_members,
    end_epoch=influence.forfeit_removed,
    upgrade=influence.mark_former_members,
)
