"""The duties of a committee member when an answer is disputed: repeat it, and say what it gives."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar, Final

from p2p_aios.errors import require
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.agents.records import DISPUTED_QUESTIONS, DISPUTES, Dispute, index_of
from p2p_aios.ledger.learning.models import MODELS
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.ledger.table import number_key
from p2p_aios.node.peers.blobs import JOBS_QUARTERS
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.jury import JuryWork
from p2p_aios.node.work.kinds import Source, Tools
from p2p_aios.types.answers import (
    AnswerFinding,
    AnswerRepeated,
    DisputeId,
    RepeatAnswer,
    ReportDispute,
    SealDispute,
    answer_work,
)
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
        disputed = state.require(DISPUTED_QUESTIONS, id)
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
        repeated = await tools.calculator.ask(request, AnswerRepeated, inputs, limit_s)
    return repeated.answer.finding


def _list_open(reader: StateReader) -> Iterator[tuple[bytes, Dispute]]:
    state = State(reader)
    for due in index_of(state).open:
        yield due.id, state.require(DISPUTES, due.id)


_DISPUTES: Final = JuryWork(Source(DISPUTES, _list_open), _repeat, SealDispute, ReportDispute)
REPEAT: Final = _DISPUTES.sealing(RepeatDuty, "repeat")
RULE: Final = _DISPUTES.publishing(RulingDuty, "rule")
