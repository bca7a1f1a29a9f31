"""Disputes: the committee calculates an answer again, and a false one costs the agent its bond.

The challenger gets half of the bond. So an agent that disputes itself still loses.

A model that an agent brings could be withheld or broken, and then nobody could judge. So its
registration opens a *trial*: a dispute without a question, in which the committee fetches and loads
the model. Only then does the bond count. Otherwise it returns, and the agent ends.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import is_signed
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.agents.records import (
    AGENT_INDEX,
    DISPUTED_QUESTIONS,
    DISPUTES,
    DISPUTES_OPEN_MAX,
    TENURES,
    AgentRecord,
    Dispute,
    DisputedQuestion,
    index_of,
    put_agent,
    require_agent,
)
from p2p_aios.ledger.chapter import Situation
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.governance.records import channel_key
from p2p_aios.ledger.jury import (
    Jury,
    answer_seal,
    check_answering,
    check_sealing,
    with_answer,
    with_seal,
)
from p2p_aios.ledger.learning.models import MODELS
from p2p_aios.ledger.learning.pricing import price_of_work
from p2p_aios.ledger.money.accounts import credit, debit
from p2p_aios.ledger.money.supply import add
from p2p_aios.ledger.schedule import Due, overdue, with_due, without_due
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import number_key
from p2p_aios.params import Params
from p2p_aios.types.agents import AgentBondWithdrawn, AgentModel, AgentRetired, RegisterAgent
from p2p_aios.types.answers import (
    LONG_INPUT_BYTES_MAX,
    DisputeAnswer,
    DisputeEnded,
    DisputeId,
    DisputeOpened,
    DisputeStatus,
    ReportDispute,
    SealDispute,
    answer_work,
)
from p2p_aios.types.model_records import ModelRecord
from p2p_aios.units import Address, Amount, Hash, Height

JURY_BLOCKS: Final = 2400
"""How long the committee has for a dispute: twenty minutes."""
LONG_TIMES: Final = 8
"""An answer of a version after the first may take so many times as long."""
OVERHEAD_BYTES: Final = 4096
"""The most that the transaction of a dispute weighs besides its input."""


def disputable_bytes(params: Params) -> int:
    """The size up to which every input fits the transaction that disputes it."""
    return max(0, min(LONG_INPUT_BYTES_MAX, params.transaction_bytes_max - OVERHEAD_BYTES))


def dispute_price(
    params: Params, model: ModelRecord | AgentModel | None, action: DisputeAnswer | None = None
) -> Amount:
    question = action.claim.question(action.input) if action else None
    shape = model.model if isinstance(model, ModelRecord) else model
    return Amount(0) if shape is None else price_of_work(params, answer_work(shape, question))


def trial_price(params: Params, spec: RegisterAgent) -> Amount:
    return dispute_price(params, spec.brought if spec.bond else None)


def check_room(state: State, open_max: int = DISPUTES_OPEN_MAX) -> None:
    """Raises Unavailable(`disputes_full`)."""
    if (count := len(index_of(state).open)) >= open_max:
        raise Unavailable("disputes_full", f"validators are busy with {count} disputes; try again")


def no_bond(agent: int | None) -> Invalid:
    who = "an agent that is not registered" if agent is None else f"agent {agent}"
    return Invalid("agent_unbonded", f"{who} has no bond to lose")


def check_bonded(agent: AgentRecord, height: int) -> None:
    """Raises Invalid(`agent_unbonded`)."""
    if not agent.bond or (agent.free is not None and height > agent.free):
        raise no_bond(agent.number)


def check_dispute(
    here: Situation, action: DisputeAnswer, height: int
) -> tuple[AgentRecord, ModelRecord | AgentModel | None]:
    """An agent is held to its registered model, whatever it has signed. One that follows a channel
    is held to the model that it has named. None: the channel never had that, so the claim is false.

    Raises Invalid: `agent_unbonded`, `unknown_agent`, `receipt_forged`;
    Unavailable(`disputes_full`).
    """
    claim = action.claim
    if claim.agent is None:
        raise no_bond(None)
    agent = require_agent(here.state, claim.agent)
    check_bonded(agent, height)
    is_own = is_signed(agent.spec.public_key, claim.digest(here.chain_id), action.signature)
    if not is_own or sha256(action.input + action.rest) != claim.input:
        raise Invalid("receipt_forged", f"agent {agent.number} has not signed this receipt")
    number = agent.spec.model
    if agent.spec.channel is not None:
        key = channel_key(agent.spec.channel) + number_key(claim.model or 0)
        if here.state.get(TENURES, key) is None:
            return agent, None
        number = claim.model
    check_room(here.state)
    return agent, agent.spec.brought or here.state.require(MODELS, number_key(number or 0))


def dispute_answer(env: Environment, sender: Address, action: DisputeAnswer) -> None:
    """Raises as `check_dispute`, and Invalid(`funds_insufficient`)."""
    state, context, id, claim = env.state, env.context, env.transaction, action.claim
    here = Situation(state, context.params, context.chain_id)
    agent, model = check_dispute(here, action, context.height)
    jury = Jury(context.epoch, dispute_price(context.params, model, action))
    number = model.number if isinstance(model, ModelRecord) else None
    brought = model.id if isinstance(model, AgentModel) else None
    dispute = Dispute(
        id, agent.number, sender, number, claim.output, DisputeStatus.OPEN, jury, brought
    )
    _charge(env, agent, dispute)
    if model is None:
        _end(env, dispute, DisputeStatus.UPHELD)
        return
    state.put(DISPUTED_QUESTIONS, id, DisputedQuestion(claim.question(action.input), action.rest))
    _summon(env, dispute, JURY_BLOCKS * (LONG_TIMES if claim.rules > 1 else 1))


def open_trial(env: Environment, agent: AgentRecord, model: AgentModel) -> None:
    """Set the bond of a new agent aside. Raises Invalid(`funds_insufficient`)."""
    id, status = env.transaction, DisputeStatus.OPEN
    jury = Jury(env.context.epoch, trial_price(env.context.params, agent.spec))
    trial = Dispute(
        id, agent.number, agent.owner, None, model.id, status, jury, model.id, is_trial=True
    )
    _charge(env, replace(agent, bond=Amount(0), trial=id), trial)
    _summon(env, trial, JURY_BLOCKS)


def _charge(env: Environment, agent: AgentRecord, dispute: Dispute) -> None:
    price = dispute.jury.price
    debit(env.state, dispute.challenger, price)
    add(env.state, "reserve", price)
    put_agent(env.state, replace(agent, disputes=agent.disputes + 1))
    env.events.append(DisputeOpened(dispute.id, agent.number, dispute.challenger, price))


def _summon(env: Environment, dispute: Dispute, blocks: int) -> None:
    index = index_of(env.state)
    due = Due(Height(env.context.height + blocks), dispute.id, dispute.jury.price)
    env.state.put(DISPUTES, dispute.id, dispute)
    env.state.put(AGENT_INDEX, b"", replace(index, open=with_due(index.open, due)))


def check_seal(state: State, sender: Address, action: SealDispute) -> Dispute:
    """Raises Unavailable(`unknown_dispute`), and as `check_sealing`."""
    dispute = _find(state, action.dispute)
    check_sealing(state, dispute.jury, sender)
    return dispute


def seal_dispute(env: Environment, sender: Address, action: SealDispute) -> None:
    dispute = check_seal(env.state, sender, action)
    jury = with_seal(env, dispute.jury, sender, action.seal)
    env.state.put(DISPUTES, dispute.id, replace(dispute, jury=jury))


def check_report(state: State, chain_id: Hash, sender: Address, action: ReportDispute) -> Dispute:
    """Raises Unavailable(`unknown_dispute`), and as `check_answering`."""
    dispute = _find(state, action.dispute)
    seal = answer_seal(chain_id, dispute.id, sender, action.finding, action.salt)
    check_answering(state, dispute.jury, sender, seal)
    return dispute


def report_dispute(env: Environment, sender: Address, action: ReportDispute) -> None:
    """A quorum after the time is over is paid, but changes nothing."""
    before = check_report(env.state, env.context.chain_id, sender, action)
    dispute = replace(before, jury=with_answer(env, before.jury, sender, action.finding))
    if not dispute.is_open or dispute.jury.verdict is None:
        env.state.put(DISPUTES, dispute.id, dispute)
    elif action.finding.output == dispute.output:
        _end(env, dispute, DisputeStatus.DISMISSED)
    else:
        _end(env, dispute, DisputeStatus.UPHELD)


def end_overdue(env: Environment) -> None:
    for due in overdue(index_of(env.state).open, env.context.height):
        _end(env, env.state.require(DISPUTES, due.id), DisputeStatus.EXPIRED)


def _find(state: State, id: DisputeId) -> Dispute:
    dispute = state.get(DISPUTES, id)
    if dispute is None:
        raise Unavailable(
            "unknown_dispute", "the dispute does not exist at this height", Trait.EARLY
        )
    if dispute.model is None and dispute.brought is None:
        raise Invalid("not_on_panel", "nobody was asked to repeat this answer")
    return dispute


def _end(env: Environment, dispute: Dispute, status: DisputeStatus) -> None:
    state, index = env.state, index_of(env.state)
    state.put(AGENT_INDEX, b"", replace(index, open=without_due(index.open, dispute.id)))
    state.put(DISPUTES, dispute.id, replace(dispute, status=status))
    agent, reward = require_agent(state, dispute.agent), Amount(0)
    if dispute.is_trial:
        agent = _after_trial(env, agent, status)
    elif status is DisputeStatus.UPHELD and agent.bond:
        reward = Amount(agent.bond // 2)
        credit(state, dispute.challenger, reward)
        add(state, "reserve", agent.bond - reward)
        agent = replace(agent, bond=Amount(0), lost=dispute.id)
    put_agent(state, replace(agent, disputes=agent.disputes - 1))
    env.events.append(DisputeEnded(dispute.id, agent.number, status, dispute.challenger, reward))


def _after_trial(env: Environment, agent: AgentRecord, status: DisputeStatus) -> AgentRecord:
    bond, height = agent.spec.bond, env.context.height
    if status is DisputeStatus.DISMISSED:
        return replace(agent, bond=bond, trial=None)
    credit(env.state, agent.owner, bond)
    if agent.free is None:
        env.events.append(AgentRetired(agent.number, agent.owner, height))
    env.events.append(AgentBondWithdrawn(agent.number, agent.owner, bond))
    return replace(agent, free=height, trial=None)
