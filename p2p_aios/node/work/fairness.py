"""The duties of a committee member in a fairness audit: count, seal the finding, and publish it."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar, Final

from p2p_aios.errors import require
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.fairness.records import (
    FAIRNESS_AUDITS,
    FairnessAudit,
    counting_request,
    find_subjects,
    index_of,
)
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.node.peers.blobs import JOBS_QUARTERS
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.jury import JuryWork
from p2p_aios.node.work.kinds import Source, Tools
from p2p_aios.types.model import DOCUMENT_BYTES_MAX
from p2p_aios.types.standards import AuditId, FairnessFinding, GroupsCounted, ReportAudit, SealAudit
from p2p_aios.types.workload import audit_work, update_bytes_max


@dataclass(frozen=True, slots=True)
class CountDuty:
    """Count the decisions of a model in each group, and seal the finding."""

    audit: AuditId
    worker: ClassVar[None] = None


@dataclass(frozen=True, slots=True)
class TestifyDuty:
    """Publish the finding."""

    audit: AuditId
    worker: ClassVar[None] = None


async def _count(tools: Tools, id: AuditId) -> FairnessFinding:
    with tools.chain.state() as reader:
        state = State(reader)
        audit = require(state.get(FAIRNESS_AUDITS, id), "an audit stays in the state")
        record, standard = find_subjects(state, audit.model, audit.standard)
        learning = require(active_version(state, "learning"), "it has recorded the model")
    request, spec = counting_request(record, standard, learning), standard.spec
    limits = {spec.rows: spec.size, record.best: update_bytes_max(record.model)}
    for cid in request.blobs:
        await tools.blobs.hold(cid, limits.get(cid, DOCUMENT_BYTES_MAX), JOBS_QUARTERS)
    async with tools.slots.take(record.owner, audit_work(record.model, spec.row_count, spec.size)):
        inputs = Inputs(request.blobs, tools.blobs.fetch)
        counted = await tools.calculator.ask(request, GroupsCounted, inputs)
    return counted.answer.finding


def _list_open(reader: StateReader) -> Iterator[tuple[bytes, FairnessAudit]]:
    state = State(reader)
    for due in index_of(state).open:
        yield due.id, state.require(FAIRNESS_AUDITS, due.id)


_AUDITS: Final = JuryWork(Source(FAIRNESS_AUDITS, _list_open), _count, SealAudit, ReportAudit)
COUNT: Final = _AUDITS.sealing(CountDuty, "count")
TESTIFY: Final = _AUDITS.publishing(TestifyDuty, "testify")
