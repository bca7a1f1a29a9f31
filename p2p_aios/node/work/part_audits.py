"""The duty of a committee member for a delivered part of a batch: check it, and report."""

import logging
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import ClassVar, Final

import trio

from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.audits import AUDITS, JobAudit
from p2p_aios.ledger.compute.parts import envelope_of, part_of
from p2p_aios.ledger.compute.records import JOBS, ComputeJob
from p2p_aios.ledger.compute.windows import CHECK_S_MAX, added_blocks, is_large, panel_blocks
from p2p_aios.ledger.environment import last_block
from p2p_aios.ledger.state import State
from p2p_aios.node.peers.blobs import JOBS_QUARTERS
from p2p_aios.node.work.audits import FREE, OPEN_AUDITS, hold_inputs, is_on_panel
from p2p_aios.node.work.confirming import Conviction, confirm, time_to_confirm_s
from p2p_aios.node.work.fair_queue import HEAVY_WORK
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.kinds import DutyKind, Seen, Tools
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.batches import PART_BYTES_MAX, audited_rows
from p2p_aios.types.compute import JobId
from p2p_aios.types.engines import check_opt_in
from p2p_aios.types.gateway import Answered
from p2p_aios.types.job_work import AuditPart, CheckAccusation, PartChecked
from p2p_aios.types.workload import BYTE_WORK
from p2p_aios.units import Cid, Hash, Height

FETCH_S_MAX: Final = 60.0
"""An output that takes longer counts as withheld."""
LIGHT_FORMAT: Final = "trained"
"""Without a base, a sample of its rows takes a moment. All other engines count as heavy."""
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PartDuty:
    job: JobId
    seed: Hash
    """A job has another one for each delivery."""
    worker: ClassVar[None] = None


def find_unreported(seen: Seen[JobAudit], *, is_confidential: bool = False) -> list[PartDuty]:
    """Find the part on which this validator still has to report."""
    audit = seen.record
    if audit.seed is None or audit.is_decided or audit.finding(seen.validator).has_reported:
        return []
    order = State(seen.state).require(JOBS, audit.job).order
    is_due = (envelope_of(order) is not None) == is_confidential and is_on_panel(seen)
    return [PartDuty(audit.job, audit.seed)] if is_due else []


async def _audit(tools: Tools, duty: PartDuty) -> Hash | None:
    return await report_part(tools, duty, partial(_examine, tools, duty))


async def report_part(
    tools: Tools, duty: PartDuty, examine: Callable[[ComputeJob, JobAudit], Awaitable[PartFinding]]
) -> Hash | None:
    """Examine a part once, and submit the finding if the chain still needs it."""
    if (opened := _read_open(tools, duty)) is None:
        return None
    job, audit = opened
    report = tools.reports.find(duty.seed) or audit.report(await examine(job, audit))
    tools.reports.keep(duty.seed, report)
    if _read_open(tools, duty) is None:
        return None
    return await tools.transactions.submit_own(tools.key, report, FREE)


def _read_open(tools: Tools, duty: PartDuty) -> tuple[ComputeJob, JobAudit] | None:
    """None if the audit needs no report any more."""
    with tools.chain.state() as reader:
        state = State(reader)
        audit = state.get(AUDITS, duty.job)
        if audit is None or audit.is_decided or audit.seed != duty.seed:
            return None
        return state.require(JOBS, duty.job), audit


async def _examine(tools: Tools, duty: PartDuty, job: ComputeJob, audit: JobAudit) -> PartFinding:
    """Raises Unavailable if a later try may find more."""
    tools.calculator.prepare()
    output = None
    with trio.move_on_after(time_to_check_s(tools, last_report(tools, job, audit))) as clock:
        with trio.move_on_after(FETCH_S_MAX), suppress(Invalid, Unavailable):
            output = await tools.blobs.fetch(audit.output, PART_BYTES_MAX, JOBS_QUARTERS)
        if output is None and not tools.blobs.can_tell_absence():
            raise Unavailable("blob_absent", "too few validators are connected to find the output")
        try:
            return await _check(tools, duty, job, audit, output, clock)
        except (Invalid, Unavailable) as fault:
            if output is not None and isinstance(fault, Unavailable) and not fault.has(Trait.UNFIT):
                raise
            log.warning("job %s cannot be audited here: %s", job.id.hex(), fault)
    return PartFinding.WITHHELD if output is None else PartFinding.UNABLE


def last_report(tools: Tools, job: ComputeJob, audit: JobAudit) -> Height:
    """Find until when a report counts. With short epochs, a long audit outlasts its committee."""
    params = tools.chain.params
    if not added_blocks(params, job.order):
        return job.deadline
    return Height(min(job.deadline, last_block(audit.panel, params) + panel_blocks(params)))


def time_to_check_s(tools: Tools, deadline: Height) -> float:
    """How long an audit may take. A third of the time is left for the report."""
    left_ms = (deadline - tools.chain.tip.height) * tools.chain.params.block_interval_ms
    return min(max(left_ms, 1) / 1500, CHECK_S_MAX)


async def _check(
    tools: Tools,
    duty: PartDuty,
    job: ComputeJob,
    audit: JobAudit,
    output: bytes | None,
    clock: trio.CancelScope,
) -> PartFinding:
    part = part_of(job.order)
    check_opt_in(part.spec, tools.bases)
    size = await hold_inputs(tools, job.order.inputs, part.spec.brought_mib)
    # From memory, because the store may be full, and the worker need not serve it again.
    shown = {} if output is None else {cid_of(output): output}

    async def load(cid: Cid) -> bytes:
        return shown[cid] if cid in shown else await tools.blobs.fetch(cid, quarters=JOBS_QUARTERS)

    rows = audited_rows(part.rows) if shown else part.rows
    is_light = part.spec.engine.format == LIGHT_FORMAT and part.spec.base is None
    work = BYTE_WORK * size + (0 if is_light and shown else HEAVY_WORK * rows)
    # A withheld output must not use up the turns and the time of the other parts of its batch.
    account = job.submitter if shown else audit.worker
    async with tools.slots.take(account, work, is_long=is_large(part.spec.base)):
        if _read_open(tools, duty) is None:
            return PartFinding.UNABLE
        left_s = trio.current_effective_deadline() - trio.current_time()
        time_s = int(max(1, left_s if shown else left_s / 2))
        request = AuditPart(part, audit.output, duty.seed if shown else None, tools.bases, time_s)
        inputs = Inputs((*job.order.inputs, *shown), load)
        checked = await check_part(tools, job, audit, request, inputs, clock)
    if not checked.answer.is_right:
        return PartFinding.WRONG
    for restored in checked.blobs:
        await tools.blobs.put(restored)
    return PartFinding.RIGHT


async def check_part(
    tools: Tools,
    job: ComputeJob,
    audit: JobAudit,
    request: AuditPart | CheckAccusation,
    inputs: Inputs,
    clock: trio.CancelScope,
) -> Answered[PartChecked]:
    """Have a part checked, and confirm a result that differs. Raises as `confirm`.

    clock: ends the time of the audit. A confirmation has its own, and so stops it.
    """
    checked = await tools.calculator.ask(request, PartChecked, inputs, request.time_s)
    if not checked.answer.is_right and checked.blobs:
        clock.deadline, deadline = math.inf, last_report(tools, job, audit)
        again = replace(request, time_s=time_to_confirm_s(tools, deadline))
        await confirm(tools, Conviction(job.id, again, inputs, PartChecked, checked), deadline)
    return checked


AUDIT_PART: Final = DutyKind(
    PartDuty, "part", OPEN_AUDITS, find_unreported, _audit, needs_gateway=False
)
