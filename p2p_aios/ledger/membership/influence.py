"""Influence follows membership: a new founder gets an equal share, and a removed key loses all.

A proposal counts the power of the moment at which it was made, and does not know whose influence a
delegate had then. So it cannot be counted again without a removed key. It is cancelled instead, if
that key had a share that matters.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.governance import power
from p2p_aios.ledger.governance.lifecycle import ProposalState, state_at
from p2p_aios.ledger.governance.records import POLLS, dao_of
from p2p_aios.ledger.membership import records
from p2p_aios.ledger.membership.records import MEMBER_RECORDS, MEMBERS, is_private, is_removed
from p2p_aios.ledger.registry import backing
from p2p_aios.ledger.registry.records import VALIDATOR_INDEX, VALIDATORS
from p2p_aios.ledger.shares.records import CONTRIBUTIONS
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import number_key
from p2p_aios.types.contribution import Kind
from p2p_aios.types.governance import ProposalCancelled
from p2p_aios.types.membership import MemberRole
from p2p_aios.units import FIXED_ONE, Address

CANCELLING_SHARE: Final = FIXED_ONE // 100
MARKED_PROPOSALS_MAX: Final = 256
"""So many of the newest are marked as cancelled. `void_proposals` stops older ones, too."""
_OPEN: Final = (
    ProposalState.PENDING,
    ProposalState.ACTIVE,
    ProposalState.QUEUED,
    ProposalState.READY,
)


def mark_former_members(env: Environment) -> None:
    """Version 1 kept no list of removed keys. They show by work that only members can do."""
    state = env.state
    for account in env.shares.after(None, backing.RECOUNTED_MAX):
        if state.require(MEMBERS).has(account) or is_removed(state, account):
            continue
        kinds = {work.kind for work in backing.contribution_of(state, account).reputations}
        is_cut_off = is_private(state) and not records.is_owner(state, account)
        if is_cut_off or state.get(VALIDATORS, account) is not None or kinds - {Kind.DATA}:
            state.put(MEMBER_RECORDS, account, records.MemberRecord())


def follow_members(env: Environment) -> None:
    """At the end of a block: deal with those that it has removed, paid or registered."""
    state, lost = env.state, 0
    for account in map(Address, state.written(MEMBER_RECORDS)):
        if is_removed(state, account):
            received = int.from_bytes(power.voter_of(state, account).received)
            lost += power.own_influence(state, account) + received
    if lost and power.share_of(lost, dao_of(state).total) >= CANCELLING_SHARE:
        _cancel_proposals(env)
    forfeit_removed(env)
    for account in map(Address, state.written(VALIDATORS)):
        if state.before(VALIDATORS, account) is None:
            _give_equal_share(state, account)


def forfeit_removed(env: Environment) -> None:
    """Also what their last seats and their last work still earn."""
    state = env.state
    for account in map(Address, state.written(MEMBER_RECORDS) + state.written(CONTRIBUTIONS)):
        if is_removed(state, account) and backing.influence_of(state, account):
            backing.forfeit_influence(state, account)


def _cancel_proposals(env: Environment) -> None:
    state, roster, last = env.state, records.roster_of(env.state), dao_of(env.state).proposals
    for number in range(roster.void_proposals + 1, last + 1)[-MARKED_PROPOSALS_MAX:]:
        poll = state.require(POLLS, number_key(number))
        if state_at(poll, env.context.height) in _OPEN:
            state.put(POLLS, number_key(number), replace(poll, is_cancelled=True))
            env.events.append(ProposalCancelled(number))
    state.put(records.ROSTER, b"", replace(roster, void_proposals=last))


def _give_equal_share(state: State, account: Address) -> None:
    """Only if it was invited as a validator. Any key that was admitted by address may register."""
    active, record = state.require(VALIDATOR_INDEX).addresses, records.member_record(state, account)
    if account in active and record.name and MemberRole.VALIDATOR in record.roles:
        shares = [backing.influence_of(state, it) for it in active if state.before(VALIDATORS, it)]
        backing.raise_influence(state, account, sum(shares) // max(1, len(shares)))
