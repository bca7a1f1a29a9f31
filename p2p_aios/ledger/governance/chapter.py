"""The rules of the DAO: propose, vote, wait for the timelock, execute.

The chain tries the changes of a new proposal, and records their effects. That is what voters see,
and the execution must have exactly these effects again. They name the values that they replace, so
of two proposals that change the same thing, only the first one to be executed can succeed.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger import weights
from p2p_aios.ledger.chapter import Chapter, Rule, in_next_block, on_state
from p2p_aios.ledger.contracts.running import open_stack
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.governance import power, records
from p2p_aios.ledger.governance.changes import EFFECTS_BYTES_MAX, apply_changes, try_changes
from p2p_aios.ledger.governance.channels import CHANNEL_KEEPER
from p2p_aios.ledger.governance.lifecycle import (
    ProposalState,
    check_reached,
    latest_deadline,
    open_poll,
    with_vote,
)
from p2p_aios.ledger.governance.parameters import begin_scheduled, governance_terms
from p2p_aios.ledger.governance.queries import QUERIES
from p2p_aios.ledger.governance.records import (
    DAO,
    NAME,
    POLL_VOTES,
    POLLS,
    PROPOSALS,
    Poll,
    PollVote,
    ProposalRecord,
    dao_of,
    voter_key,
)
from p2p_aios.ledger.learning.cancelling import end_cancelled
from p2p_aios.ledger.money.accounts import account_of, debit
from p2p_aios.ledger.money.supply import add
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import number_key
from p2p_aios.types import governance, proposals
from p2p_aios.types.contracts import weight_of_gas
from p2p_aios.types.governance import (
    CancelProposal,
    CastVote,
    DelegateVotes,
    ExecuteProposal,
    SubmitProposal,
)
from p2p_aios.units import Address

PROPOSAL_BYTES: Final = 2 * EFFECTS_BYTES_MAX + governance.DESCRIPTION_BYTES_MAX + 4096
"""Most bytes that a proposal adds to the state. Its changes are hardly larger than its effects."""


def check_proposer(state: State, sender: Address, _: object = None) -> None:
    """Raises Invalid(`power_insufficient`)."""
    share = power.share_of(power.power_now(state, sender), dao_of(state).total)
    if share < governance_terms(state).threshold:
        raise Invalid(
            "power_insufficient",
            "the sender has too little voting power for a proposal; see `aios gov power`",
        )


def submit_proposal(env: Environment, sender: Address, action: SubmitProposal) -> None:
    """Raises Invalid as `check_proposer` and `apply_changes`."""
    state, height = env.state, env.context.height
    check_proposer(state, sender)
    effects = try_changes(open_stack(env, action.gas, action.preloads), action.changes)
    dao = dao_of(state)
    number, poll = dao.proposals + 1, open_poll(governance_terms(state), dao.total, height)
    texts = (action.title, action.description)
    proposal = ProposalRecord(number, sender, height, *texts, action.changes, effects)
    state.put(PROPOSALS, number_key(number), proposal)
    state.put(POLLS, number_key(number), poll)
    until = max(dao.voting_until, latest_deadline(poll))
    state.put(DAO, b"", replace(dao, proposals=number, voting_until=until))
    env.events.append(governance.ProposalSubmitted(number, sender, action.title))


def check_vote(state: State, sender: Address, vote: CastVote, height: int) -> tuple[Poll, int]:
    """Returns the poll and the sender's power.

    Raises Invalid: `already_voted`, `power_insufficient`; and as `_poll_in`.
    """
    poll = _poll_in(state, vote.proposal, ProposalState.ACTIVE, height)
    if state.get(POLL_VOTES, voter_key(sender, vote.proposal)) is not None:
        raise Invalid("already_voted", "the sender has voted on this proposal, and a vote is final")
    share = power.share_of(power.power_at(state, sender, vote.proposal), poll.total)
    if not share:
        raise Invalid(
            "power_insufficient",
            "when the proposal was made, the sender had no influence, or had delegated it",
        )
    return poll, share


def cast_vote(env: Environment, sender: Address, vote: CastVote) -> None:
    """Raises as `check_vote`."""
    state, height, number = env.state, env.context.height, vote.proposal
    poll, share = check_vote(state, sender, vote, height)
    counted = replace(with_vote(poll, vote.support, share, height), last_voter=sender)
    state.put(POLLS, number_key(number), counted)
    record = PollVote(sender, vote.support, share, vote.reason, height, poll.last_voter)
    state.put(POLL_VOTES, voter_key(sender, number), record)
    env.events.append(governance.VoteCast(number, sender, vote.support, share))
    if counted.deadline != poll.deadline:
        env.events.append(governance.ProposalExtended(number, counted.deadline))


def check_cancellation(state: State, sender: Address, action: CancelProposal, height: int) -> Poll:
    """Raises Invalid(`not_proposer`), and as `_poll_in`."""
    poll = _poll_in(state, action.proposal, ProposalState.PENDING, height)
    if state.require(PROPOSALS, number_key(action.proposal)).proposer != sender:
        raise Invalid("not_proposer", "only who has made a proposal can cancel it")
    return poll


def cancel_proposal(env: Environment, sender: Address, action: CancelProposal) -> None:
    """Raises as `check_cancellation`."""
    poll = check_cancellation(env.state, sender, action, env.context.height)
    env.state.put(POLLS, number_key(action.proposal), replace(poll, is_cancelled=True))
    env.events.append(governance.ProposalCancelled(action.proposal))


def check_execution(state: State, _: Address, action: ExecuteProposal, height: int) -> Poll:
    """Raises as `_poll_in`."""
    return _poll_in(state, action.proposal, ProposalState.READY, height)


def execute_proposal(env: Environment, sender: Address, action: ExecuteProposal) -> None:
    """Raises Invalid(`effects_changed`), and as `check_execution` and `apply_changes`."""
    state, height, key = env.state, env.context.height, number_key(action.proposal)
    poll, proposal = check_execution(state, sender, action, height), state.require(PROPOSALS, key)
    effects = apply_changes(open_stack(env, action.gas, action.preloads), proposal.changes)
    if effects != proposal.effects:
        raise Invalid("effects_changed", "it would no longer do what the voters were shown")
    state.put(POLLS, key, replace(poll, executed=height))
    env.events += effects
    for effect in effects:
        if isinstance(effect, proposals.TaskStopped):
            end_cancelled(env, effect.task)
    env.events.append(governance.ProposalExecuted(action.proposal))


def _poll_in(state: State, number: int, wanted: ProposalState, height: int) -> Poll:
    """Raises Unavailable(`unknown_proposal`), and as `check_reached`."""
    poll = state.get(POLLS, number_key(number))
    if poll is None:
        why = f"there is no proposal {number} at this height"
        raise Unavailable("unknown_proposal", why, Trait.EARLY)
    check_reached(number, poll, wanted, height)
    return poll


def _end_epoch(env: Environment) -> None:
    begin_scheduled(env)
    if given := account_of(env.state, proposals.DAO_ADDRESS).balance:
        debit(env.state, proposals.DAO_ADDRESS, given)
        add(env.state, "treasury", given)
        env.events.append(governance.TreasuryFunded(proposals.DAO_ADDRESS, given))


def _weigh(action: SubmitProposal | ExecuteProposal) -> int:
    return weights.LARGE_RECORD + weight_of_gas(action.gas)


GOVERNANCE: Final = Chapter(
    NAME,
    version=1,
    schema=2,
    rules=(
        Rule(
            SubmitProposal,
            submit_proposal,
            check=on_state(check_proposer),
            stores=lambda _, __: PROPOSAL_BYTES,
            weight=_weigh,
            preloads=lambda action: action.preloads,
        ),
        Rule(
            CastVote,
            cast_vote,
            check=in_next_block(check_vote),
            stores=lambda _, vote: 128 + len(vote.reason.encode()),
            weight=weights.always(weights.RECORD),
            priority=2,
        ),
        Rule(
            DelegateVotes,
            power.delegate_votes,
            check=on_state(power.check_delegation),
            stores=lambda _, __: 512,
            weight=weights.always(weights.LARGE_RECORD),
        ),
        Rule(
            ExecuteProposal,
            execute_proposal,
            check=in_next_block(check_execution),
            weight=_weigh,
            preloads=lambda action: action.preloads,
        ),
        Rule(
            CancelProposal,
            cancel_proposal,
            check=in_next_block(check_cancellation),
            weight=weights.always(weights.RECORD),
        ),
    ),
    events=(
        governance.ProposalSubmitted,
        governance.VoteCast,
        governance.VotesDelegated,
        governance.ProposalExecuted,
        governance.ProposalCancelled,
        governance.ProposalExtended,
        governance.TreasuryFunded,
        proposals.ParameterChanged,
        proposals.TreasurySpent,
        proposals.GateChanged,
        proposals.ModelPromoted,
        proposals.ModelRolledBack,
        proposals.ModelRetired,
        proposals.TaskStopped,
        proposals.DaoCalled,
    ),
    tables=(
        DAO,
        PROPOSALS,
        POLLS,
        POLL_VOTES,
        records.VOTERS,
        records.POWER_CHECKPOINTS,
        records.CHANNELS,
        records.CHANNEL_INDEX,
        records.RETIREMENTS,
        records.DAO_CALLS,
    ),
    parameters=governance.GovernanceParameters,
    has_defaults=True,
    begin_block=power.count_total,
    end_epoch=_end_epoch,
    follow_block=power.follow_influence,
    queries=QUERIES,
    keepers=(CHANNEL_KEEPER,),
)
