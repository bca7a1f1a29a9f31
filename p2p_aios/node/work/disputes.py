"""The duties of a committee member when an answer is disputed: repeat it, and say what it gives."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar, Final

from p2p_aios.errors import Unavailable, require
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.agents.records import (
    DISPUTED_QUESTIONS,
    DISPUTES,
    Dispute,
    DisputedQuestion,
    index_of,
    require_agent,
)
from p2p_aios.ledger.learning.models import MODELS
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.ledger.table import number_key
from p2p_aios.node.peers.blobs import JOBS_QUARTERS
from p2p_aios.node.work.audits import hold_inputs
from p2p_aios.node.work.confirming import Conviction, confirm, find_deadline
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.jury import JuryWork
from p2p_aios.node.work.kinds import Source, Tools
from p2p_aios.types.agents import AgentModel
from p2p_aios.types.answers import (
    AnswerFinding,
    AnswerRepeated,
    DisputeId,
    RepeatAnswer,
    RepeatBrought,
    ReportDispute,
    SealDispute,
    answer_work,
)
from p2p_aios.types.engines import check_opt_in
from p2p_aios.types.model import DOCUMENT_BYTES_MAX
from p2p_aios.types.workload import update_bytes_max

REPEAT_S_MAX: Final = 900.0
"""A long chat takes minutes."""
LONG_REPEAT_S_MAX: Final = 3600.0
"""For an answer of version 2. No call to the gateway may ask for more."""


@dataclass(frozen=True, slots=True)
class RepeatDuty:
    dispute: DisputeId
    worker: ClassVar[None] = None


@dataclass(frozen=True, slots=True)
class RulingDuty:
    dispute: DisputeId
    worker: ClassVar[None] = None


async def _repeat(tools: Tools, id: DisputeId) -> AnswerFinding:
    with tools.chain.state() as reader:
        state = State(reader)
        dispute = state.require(DISPUTES, id)
        disputed = state.get(DISPUTED_QUESTIONS, id)
        brought = require_agent(state, dispute.agent).spec.brought
    if brought is not None:
        return await _repeat_brought(tools, dispute, brought, disputed)
    return await _repeat_trained(tools, dispute, require(disputed, "only a trial has no question"))


async def _repeat_brought(
    tools: Tools, dispute: Dispute, model: AgentModel, disputed: DisputedQuestion | None
) -> AnswerFinding:
    """Whatever this machine lacks or refuses is raised, so that it gives no finding."""
    spec = model.spec
    check_opt_in(spec, tools.bases)
    await hold_inputs(tools, spec.blobs, spec.brought_mib)
    if disputed is not None:
        request = RepeatBrought(model, disputed.question, disputed.rest)
    elif all(map(tools.blobs.store.has, spec.blobs)):
        request = RepeatBrought(model, None)
    else:  # Its finding in a trial also says that it keeps the model.
        raise Unavailable("blob_absent", "the store has no room for the agent's model")
    async with tools.slots.take(dispute.challenger, answer_work(model)):
        inputs = Inputs(spec.blobs, tools.blobs.fetch)
        return await _calculate(tools, dispute, request, inputs, LONG_REPEAT_S_MAX)


async def _repeat_trained(
    tools: Tools, dispute: Dispute, disputed: DisputedQuestion
) -> AnswerFinding:
    with tools.chain.state() as reader:
        state = State(reader)
        record = state.require(MODELS, number_key(require(dispute.model, "it is open")))
        learning = require(active_version(state, "learning"), "it has recorded the model")
    question = disputed.question
    limit_s = LONG_REPEAT_S_MAX if question.version > 1 else REPEAT_S_MAX
    request = RepeatAnswer(
        question, record.model, record.best, record.features, tools.bases, learning, disputed.rest
    )
    for cid in request.blobs:
        limit = update_bytes_max(record.model) if cid == record.best else DOCUMENT_BYTES_MAX
        await tools.blobs.hold(cid, limit, JOBS_QUARTERS)
    async with tools.slots.take(dispute.challenger, answer_work(record.model, question)):
        inputs = Inputs(request.blobs, tools.blobs.fetch)
        return await _calculate(tools, dispute, request, inputs, limit_s)


async def _calculate(
    tools: Tools,
    dispute: Dispute,
    request: RepeatAnswer | RepeatBrought,
    inputs: Inputs,
    limit_s: float,
) -> AnswerFinding:
    """Get the finding, and confirm one that costs the agent its bond. Raises as `confirm`."""
    repeated = await tools.calculator.ask(request, AnswerRepeated, inputs, limit_s)
    if repeated.answer.finding.output != dispute.output and not dispute.is_trial:
        with tools.chain.state() as reader:
            deadline = find_deadline(index_of(State(reader)).open, dispute.id)
        conviction = Conviction(dispute.id, request, inputs, AnswerRepeated, repeated)
        await confirm(tools, conviction, deadline)
    return repeated.answer.finding


def _list_open(reader: StateReader) -> Iterator[tuple[bytes, Dispute]]:
    state = State(reader)
    for due in index_of(state).open:
        yield due.id, state.require(DISPUTES, due.id)


_DISPUTES: Final = JuryWork(Source(DISPUTES, _list_open), _repeat, SealDispute, ReportDispute)
REPEAT: Final = _DISPUTES.sealing(RepeatDuty, "repeat")
RULE: Final = _DISPUTES.publishing(RulingDuty, "rule")
