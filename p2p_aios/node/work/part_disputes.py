"""The duty of a committee member in the dispute about a confidential part.

Only the worker's own fault counts against it. Whatever is wrong with the buyer's keys and blobs, or
with this node, is UNABLE, or a reason to try again.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

import trio

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.audits import JobAudit
from p2p_aios.ledger.compute.confidential.records import accusation_of
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.records import ComputeJob
from p2p_aios.ledger.compute.reports import panel_of
from p2p_aios.ledger.compute.windows import is_large
from p2p_aios.ledger.state import State
from p2p_aios.node.work.audits import OPEN_AUDITS
from p2p_aios.node.work.fair_queue import HEAVY_WORK
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.kinds import DutyKind, Seen, Tools
from p2p_aios.node.work.part_audits import (
    PartDuty,
    check_part,
    find_unreported,
    last_report,
    report_part,
    time_to_check_s,
)
from p2p_aios.node.work.worker_duties import gather_inputs
from p2p_aios.storage.objects.part_keys import open_disclosure
from p2p_aios.types.audit import OUTPUT_LATE, PartFinding
from p2p_aios.types.compute import JobId
from p2p_aios.types.engines import check_opt_in
from p2p_aios.types.job_work import CheckAccusation
from p2p_aios.types.trainings import is_training_part
from p2p_aios.types.workload import BYTE_WORK
from p2p_aios.units import Cid, Hash

PATIENCE_S: Final = 200.0
"""For so long a blob is asked for again, so that its node can restart, or its worker take another.
That is all the time that a demand leaves beside the report."""
PAUSE_S: Final = 1.0

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PartDisputeDuty(PartDuty):
    """A kind of its own, so that disputes which wait for blobs take no place from audits."""


def _find(seen: Seen[JobAudit]) -> list[PartDisputeDuty]:
    return [PartDisputeDuty(it.job, it.seed) for it in find_unreported(seen, is_confidential=True)]


async def _report(tools: Tools, duty: PartDisputeDuty) -> Hash | None:
    return await report_part(tools, duty, partial(_examine, tools))


async def _examine(tools: Tools, job: ComputeJob, audit: JobAudit) -> PartFinding:
    """Look for a demanded output, or repeat an accused row.

    Raises Unavailable if a later try may find more.
    """
    with tools.chain.state() as reader:
        accusation = accusation_of(State(reader), job.id)
        seat = list(panel_of(State(reader), audit)).index(tools.key.address)
    time_s = time_to_check_s(tools, last_report(tools, job, audit))
    try:
        if accusation is None:
            return await _find_demanded(tools, job, audit, time_s)
        with trio.move_on_after(time_s) as clock:
            keys = open_disclosure(job.id, accusation.keys[seat], tools.key)
            return await _repeat_row(tools, job, audit, accusation.row, keys, clock)
    except (Invalid, Unavailable) as fault:
        if isinstance(fault, Unavailable) and not fault.has(Trait.UNFIT):
            raise
        log.warning("the dispute about job %s cannot be decided here: %s", job.id.hex(), fault)
    return PartFinding.UNABLE


async def _find_demanded(
    tools: Tools, job: ComputeJob, audit: JobAudit, time_s: float
) -> PartFinding:
    """The end of the time is UNABLE only if this node has lacked places for its transfers.
    Otherwise a worker would be paid for sending slowly.

    A state of a training draws no fine: a buyer can make it too large for an honest uplink.
    """
    fetches, begun_s = tools.transit.demanded, trio.current_time()
    with trio.move_on_after(time_s):
        note = partial(fetches.note, audit.worker)
        if await _await_blob(tools, audit.job, audit.output, note) is not None:
            is_held = await tools.transit.has(audit.output)
            return PartFinding.RIGHT if is_held else PartFinding.UNABLE
    if tools.transit.was_crowded(begun_s):
        return PartFinding.UNABLE
    if is_training_part(part_of(job.order)):
        return OUTPUT_LATE
    is_withheld = fetches.have_all_failed(audit.worker, begun_s) and tools.blobs.can_tell_absence()
    return PartFinding.WITHHELD if is_withheld else OUTPUT_LATE


async def _await_blob(
    tools: Tools, job: JobId, cid: Cid, note: Callable[[bool], None] = lambda _has_come: None
) -> int | None:
    """Fetch a blob, and return its size. None if the other node has failed all the time."""
    deadline_s = trio.current_time() + PATIENCE_S
    while True:
        try:
            size = len(await tools.transit.fetch(job, cid))
        except Unavailable as fault:
            if not fault.has(Trait.UNSERVED) or not tools.blobs.can_tell_absence():
                raise
            note(False)
        else:
            note(True)
            return size
        if trio.current_time() >= deadline_s:
            return None
        await trio.sleep(PAUSE_S)


async def _repeat_row(
    tools: Tools, job: ComputeJob, audit: JobAudit, row: int, keys: bytes, clock: trio.CancelScope
) -> PartFinding:
    async def hold(cid: Cid, _bytes_max: int = 0) -> int:
        if (size := await _await_blob(tools, job.id, cid)) is None:
            raise Invalid("blob_absent", "the buyer does not show the inputs and the output")
        return size

    tools.calculator.prepare()
    part, output = part_of(job.order), audit.output
    check_opt_in(part.spec, tools.bases)
    size = await hold(output) + await gather_inputs(job.order.inputs, hold, part.spec.brought_mib)
    is_long = is_training_part(part) or is_large(part.spec.base)
    is_heavy = is_long or part.spec.base is not None or part.spec.brought_mib
    work = BYTE_WORK * size + (HEAVY_WORK if is_heavy else 0)
    # The turns go by worker, because each costs a bond. Accounts of buyers cost nothing.
    async with tools.slots.take(audit.worker, work, is_long=is_long):
        time_s = int(max(1, trio.current_effective_deadline() - trio.current_time()))
        request = CheckAccusation(part, row, keys, tools.bases, time_s)
        inputs = Inputs((*job.order.inputs, output), lambda cid: tools.transit.fetch(job.id, cid))
        checked = await check_part(tools, job, audit, request, inputs, clock)
    return PartFinding.RIGHT if checked.answer.is_right else PartFinding.WRONG


DISPUTE_PART: Final = DutyKind(
    PartDisputeDuty, "dispute", OPEN_AUDITS, _find, _report, needs_gateway=False
)
