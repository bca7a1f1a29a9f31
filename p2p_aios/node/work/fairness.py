"""The duties of a committee member in a fairness audit: count, seal the finding, and publish it."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar, Final

from p2p_aios.errors import require
from p2p_aios.ledger.fairness.records import (
    FAIRNESS_AUDITS,
    FairnessAudit,
    counting_request,
    find_subjects,
    index_of,
)
from p2p_aios.ledger.jury import answer_seal, jury_weights
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.node.peers.blobs import JOBS_QUARTERS
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.kinds import DutyKind, Seen, Source, Tools, seal_salt
from p2p_aios.node.work.panel import FREE
from p2p_aios.types.model import DOCUMENT_BYTES_MAX
from p2p_aios.types.standards import AuditId, GroupsCounted, ReportAudit, SealAudit
from p2p_aios.types.workload import audit_work, update_bytes_max
from p2p_aios.units import Hash

REST_S_MAX: Final = 16.0
"""If nobody has the rows or the weights, every member keeps asking until the audit expires."""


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


def _find_counting(seen: Seen[FairnessAudit]) -> list[CountDuty]:
    audit, jury = seen.record, seen.record.jury
    is_due = audit.is_open and jury.unsealed is None and jury.juror(seen.validator).seal is None
    return [CountDuty(audit.id)] if is_due and _is_member(seen) else []


def _find_testifying(seen: Seen[FairnessAudit]) -> list[TestifyDuty]:
    audit, juror = seen.record, seen.record.jury.juror(seen.validator)
    # Who has sealed its finding is also paid for it after the verdict.
    is_wanted = audit.is_open or juror.seal is not None
    is_due = is_wanted and audit.jury.unsealed is not None and juror.answer is None
    return [TestifyDuty(audit.id)] if is_due and _is_member(seen) else []


def _is_member(seen: Seen[FairnessAudit]) -> bool:
    return seen.validator in jury_weights(State(seen.state), seen.record.jury)


async def _count(tools: Tools, duty: CountDuty) -> Hash:
    report = await _make_report(tools, duty.audit)
    chain_id, validator = tools.chain.chain_id, tools.key.address
    seal = answer_seal(chain_id, duty.audit, validator, report.finding, report.salt)
    return await tools.transactions.submit_own(tools.key, SealAudit(duty.audit, seal), FREE)


async def _testify(tools: Tools, duty: TestifyDuty) -> Hash:
    report = await _make_report(tools, duty.audit)
    return await tools.transactions.submit_own(tools.key, report, FREE)


async def _make_report(tools: Tools, id: AuditId) -> ReportAudit:
    """After a restart, it is calculated again. It is the same."""
    if (known := tools.findings.find(id)) is not None:
        return known
    tools.calculator.prepare()
    with tools.chain.state() as reader:
        state = State(reader)
        audit = require(state.get(FAIRNESS_AUDITS, id), "an audit stays in the state")
        record, standard = find_subjects(state, audit.model, audit.standard)
    request, spec = counting_request(record, standard), standard.spec
    limits = {spec.rows: spec.size, record.best: update_bytes_max(record.model)}
    for cid in request.blobs:
        await tools.blobs.hold(cid, limits.get(cid, DOCUMENT_BYTES_MAX), JOBS_QUARTERS)
    async with tools.slots.take(record.owner, audit_work(record.model, spec.row_count, spec.size)):
        inputs = Inputs(request.blobs, tools.blobs.fetch)
        counted = await tools.calculator.ask(request, GroupsCounted, inputs)
    report = ReportAudit(id, counted.answer.finding, seal_salt(tools.key, tools.chain.chain_id, id))
    tools.findings.keep(id, report)
    return report


def _list_open(reader: StateReader) -> Iterator[tuple[bytes, FairnessAudit]]:
    state = State(reader)
    for due in index_of(state).open:
        yield due.id, state.require(FAIRNESS_AUDITS, due.id)


_OPEN: Final = Source(FAIRNESS_AUDITS, _list_open)
COUNT: Final = DutyKind(
    CountDuty, "count", _OPEN, _find_counting, _count, needs_gateway=False, rest_s_max=REST_S_MAX
)
TESTIFY: Final = DutyKind(
    TestifyDuty, "testify", _OPEN, _find_testifying, _testify, needs_gateway=False
)
