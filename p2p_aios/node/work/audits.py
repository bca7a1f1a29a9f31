"""The duties of a committee member in an audit: repeat the job, seal its output, and publish it."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import ClassVar, Final

from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.audits import AUDIT_INDEX, AUDITS, JobAudit
from p2p_aios.ledger.compute.confidential.disputes import open_disputes
from p2p_aios.ledger.compute.reports import panel_of
from p2p_aios.ledger.lookup import read_job
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.node.peers.blobs import JOBS_QUARTERS
from p2p_aios.node.work.confirming import Conviction, ask_if_fit, confirm, find_deadline
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.kinds import DutyKind, Seen, Source, Tools, seal_salt
from p2p_aios.node.work.worker_duties import gather_inputs
from p2p_aios.types.audit import ReportOutput, SealOutput, output_seal
from p2p_aios.types.compute import JobId
from p2p_aios.types.job_work import JobRepeated, RepeatJob
from p2p_aios.types.workload import BYTE_WORK
from p2p_aios.units import ZERO_HASH, Amount, Cid, Hash

FREE: Final = Amount(0)


@dataclass(frozen=True, slots=True)
class AuditDuty:
    """Repeat a finished job, and seal its output."""

    job: JobId
    worker: ClassVar[None] = None


@dataclass(frozen=True, slots=True)
class ReportDuty:
    """Publish the output."""

    job: JobId
    worker: ClassVar[None] = None


def _find_audit(seen: Seen[JobAudit]) -> list[AuditDuty]:
    audit = seen.record
    finding = audit.finding(seen.validator)
    is_done = audit.is_decided or finding.has_reported or finding.seal is not None
    return (
        [AuditDuty(audit.job)] if audit.seed is None and not is_done and is_on_panel(seen) else []
    )


def _find_report(seen: Seen[JobAudit]) -> list[ReportDuty]:
    audit = seen.record
    finding = audit.finding(seen.validator)
    # Who has sealed its output is also paid for it after the decision.
    is_due = audit.reporting is not None and finding.seal is not None and not finding.has_reported
    return [ReportDuty(audit.job)] if is_due and is_on_panel(seen) else []


def is_on_panel(seen: Seen[JobAudit]) -> bool:
    return seen.validator in panel_of(State(seen.state), seen.record)


async def _audit(tools: Tools, duty: AuditDuty) -> Hash:
    report = await _make_report(tools, duty.job)
    tools.reports.keep(duty.job, report)
    chain_id, validator = tools.chain.chain_id, tools.key.address
    seal = output_seal(chain_id, duty.job, validator, report.output, report.trail, report.salt)
    return await tools.transactions.submit_own(tools.key, SealOutput(duty.job, seal), FREE)


async def _report(tools: Tools, duty: ReportDuty) -> Hash:
    # After a restart, the output must be calculated again. It is the same.
    report = tools.reports.find(duty.job) or await _make_report(tools, duty.job)
    return await tools.transactions.submit_own(tools.key, report, FREE)


async def _make_report(tools: Tools, id: JobId) -> ReportOutput:
    salt = seal_salt(tools.key, tools.chain.chain_id, id)
    found = await _repeat(tools, id)
    if found is None:
        return ReportOutput(id, None, ZERO_HASH, salt)
    return ReportOutput(id, found.output, found.trail, salt)


async def _repeat(tools: Tools, id: JobId) -> JobRepeated | None:
    """None if the inputs do not fit, so that no honest worker has an output."""
    with tools.chain.state() as state:
        job, audit = read_job(state, id), State(state).get(AUDITS, id)
        dues = State(state).require(AUDIT_INDEX).open
    if job is None or audit is None:
        raise Unavailable("unknown_job", "the job is gone")
    order, size = job.order, await hold_inputs(tools, job.order.inputs)
    request = RepeatJob(order.kind, order.inputs, order.arguments)
    inputs = Inputs(order.inputs, tools.blobs.fetch)
    async with tools.slots.take(job.submitter, BYTE_WORK * size):
        repeated = await ask_if_fit(tools, request, JobRepeated, inputs)
        if repeated is None or repeated.answer.output != audit.output:
            conviction = Conviction(id, request, inputs, JobRepeated, repeated)
            await confirm(tools, conviction, find_deadline(dues, id))
    return None if repeated is None else repeated.answer


async def hold_inputs(tools: Tools, inputs: Iterable[Cid], brought_mib: int = 0) -> int:
    """Fetch the inputs of a job into the store, as `gather_inputs`."""
    return await gather_inputs(
        inputs, lambda cid, room: tools.blobs.hold(cid, room, JOBS_QUARTERS), brought_mib
    )


def _list_audits(reader: StateReader) -> Iterator[tuple[bytes, JobAudit]]:
    state = State(reader)
    for due in state.require(AUDIT_INDEX).open:
        yield due.id, state.require(AUDITS, due.id)
    for dispute in open_disputes(state):
        yield dispute.job, dispute


OPEN_AUDITS: Final = Source(AUDITS, _list_audits)
AUDIT: Final = DutyKind(AuditDuty, "audit", OPEN_AUDITS, _find_audit, _audit, needs_gateway=False)
REPORT: Final = DutyKind(
    ReportDuty, "report", OPEN_AUDITS, _find_report, _report, needs_gateway=False
)
