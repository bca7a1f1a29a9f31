"""The duty of a committee member for a part of a training: fetch or repeat it, and report."""

import logging
import math
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import ClassVar, Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.reports import weights_of
from p2p_aios.ledger.compute.trainings.records import (
    TRAINING_AUDITS,
    TRAININGS,
    TrainingAudit,
    TrainingJob,
    TrainingStatus,
    open_trainings,
)
from p2p_aios.ledger.compute.trainings.seals import sealers_of
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.node.peers.blobs import JOBS_QUARTERS
from p2p_aios.node.work.audits import FREE, hold_inputs
from p2p_aios.node.work.confirming import Conviction, confirm, time_to_confirm_s
from p2p_aios.node.work.fair_queue import HEAVY_WORK
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.kinds import DutyKind, Seen, Source, Tools
from p2p_aios.node.work.part_audits import FETCH_S_MAX, time_to_check_s
from p2p_aios.node.work.worker_duties import current_part
from p2p_aios.types.compute import JobId
from p2p_aios.types.job_work import PartRepeated, RepeatPart
from p2p_aios.types.trainings import STATE_BYTES_MAX, PartOutcome, ReportPart
from p2p_aios.units import Hash

REPEAT_S_MAX: Final = 900.0
"""Time for one calculation. Clients plan parts of a minute, but a submitter can make slow ones."""
TRIES_MAX: Final = 3
RETRY_S: Final = 5.0
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class TrainingAuditDuty:
    training: JobId
    audit: int
    worker: ClassVar[None] = None


def _find(seen: Seen[TrainingAudit]) -> list[TrainingAuditDuty]:
    audit, state = seen.record, State(seen.state)
    training = state.require(TRAININGS, seen.key)
    if training.status is not TrainingStatus.AUDITING or audit.has_report(seen.validator):
        return []
    is_member = seen.validator in weights_of(state, audit.panel)
    return [TrainingAuditDuty(training.id, audit.number)] if is_member else []


async def _audit(tools: Tools, duty: TrainingAuditDuty) -> Hash | None:
    if (opened := _read_open(tools, duty)) is None:
        # A last audit that runs out of time leaves its record as it is. A report ends this duty.
        late = ReportPart(duty.training, duty.audit, None, is_repeated=False)
        return await tools.transactions.submit_own(tools.key, late, FREE)
    training, audit = opened
    outcome, is_repeated = None, False
    with trio.move_on_after(time_to_check_s(tools, audit.deadline)) as clock:
        fetched = await _fetch_agreed(tools, training)
        if audit.must_repeat or fetched is None:
            # Never fall back on the workers' state. They can make a repetition too slow, as with
            # subnormal weights in the state before, and version 4 would count that vote.
            outcome = await _try_to_repeat(tools, duty, training, clock)
            is_repeated = outcome is not None
        else:
            outcome = fetched
    if _read_open(tools, duty) is None:
        return None
    if outcome is None:
        log.warning("training %s: no result here, so no state is confirmed", training.id.hex())
    report = ReportPart(duty.training, duty.audit, outcome, is_repeated)
    return await tools.transactions.submit_own(tools.key, report, FREE)


def _read_open(tools: Tools, duty: TrainingAuditDuty) -> tuple[TrainingJob, TrainingAudit] | None:
    """None if the audit needs no report of this validator any more."""
    with tools.chain.state() as reader:
        state = State(reader)
        training = state.require(TRAININGS, duty.training)
        audit = state.require(TRAINING_AUDITS, duty.training)
    is_open = training.status is TrainingStatus.AUDITING and audit.number == duty.audit
    return (training, audit) if is_open and not audit.has_report(tools.key.address) else None


async def _fetch_agreed(tools: Tools, training: TrainingJob) -> PartOutcome | None:
    """The outcome that both workers have sealed, if its state can be fetched and kept.

    The rows are kept too, because a later dispute must not depend on the submitter's node.
    """
    with trio.move_on_after(FETCH_S_MAX), suppress(Invalid, Unavailable):
        await hold_inputs(tools, training.order.work.blobs)
    if training.agreed is None:
        return None
    with trio.move_on_after(FETCH_S_MAX), suppress(Invalid, Unavailable):
        await tools.blobs.hold(training.agreed.state, STATE_BYTES_MAX)
        return training.agreed if tools.blobs.store.has(training.agreed.state) else None
    if not tools.blobs.can_tell_absence():
        raise Unavailable("blob_absent", "too few validators are connected to find the state")
    return None


async def _try_to_repeat(
    tools: Tools, duty: TrainingAuditDuty, training: TrainingJob, clock: trio.CancelScope
) -> PartOutcome | None:
    """None if this machine cannot calculate the part. Its next audit needs no new calculation."""
    key = _name_part(training)
    known = tools.findings.find(key)
    if isinstance(known, PartOutcome) and tools.blobs.store.has(known.state):
        return known
    for attempt in range(TRIES_MAX):
        await trio.sleep(RETRY_S * attempt**2)
        begun_s = trio.current_time()
        try:
            outcome = await _repeat(tools, duty, training, clock)
        except (Invalid, Unavailable) as fault:
            log.warning("training %s cannot be repeated here: %s", training.id.hex(), fault)
            if isinstance(fault, Invalid) or trio.current_time() >= begun_s + REPEAT_S_MAX:
                break
        else:
            tools.findings.keep(key, outcome)
            return outcome
    return None


async def _repeat(
    tools: Tools, duty: TrainingAuditDuty, training: TrainingJob, clock: trio.CancelScope
) -> PartOutcome | None:
    """Calculate the part, and store its state. None if others have decided meanwhile.

    clock: ends the time of the audit. A confirmation has its own.
    """
    part = current_part(training)
    tools.calculator.prepare()
    await hold_inputs(tools, part.work.blobs)
    if part.state is not None:
        await tools.blobs.hold(part.state, STATE_BYTES_MAX, JOBS_QUARTERS)
    inputs = Inputs(part.blobs, partial(tools.blobs.fetch, quarters=JOBS_QUARTERS))
    async with tools.slots.take(training.submitter, HEAVY_WORK, is_long=True):
        if (opened := _read_open(tools, duty)) is None:
            return None
        if not tools.blobs.has_room(STATE_BYTES_MAX):
            raise Unavailable("storage_full", "no room for its state; raise store.blob_quota_bytes")
        left_s = trio.current_effective_deadline() - trio.current_time()
        time_s = int(max(1, min(left_s, REPEAT_S_MAX)))
        request = RepeatPart(part, tools.bases, time_s)
        repeated = await tools.calculator.ask(request, PartRepeated, inputs, time_s)
        (state,) = repeated.blobs
        outcome = PartOutcome(await trio.to_thread.run_sync(cid_of, state), repeated.answer.is_last)
        if len(sealers_of(tools.chain.chain_id, training, outcome)) < len(training.seats):
            clock.deadline, deadline = math.inf, opened[1].deadline
            again = RepeatPart(part, tools.bases, time_to_confirm_s(tools, deadline))
            conviction = Conviction(_name_part(training), again, inputs, PartRepeated, repeated)
            await confirm(tools, conviction, deadline)
    await tools.blobs.put(state)
    return outcome


def _name_part(training: TrainingJob) -> Hash:
    return sha256(schema.encode(current_part(training)))


def _list_audits(reader: StateReader) -> Iterator[tuple[bytes, TrainingAudit]]:
    state = State(reader)
    for id in open_trainings(state):
        if (audit := state.get(TRAINING_AUDITS, id)) is not None:
            yield id, audit


AUDIT_TRAINING: Final = DutyKind(
    TrainingAuditDuty,
    "training",
    Source(TRAINING_AUDITS, _list_audits),
    _find,
    _audit,
    needs_gateway=False,
)
