"""Workers that offer computing power, and single jobs for them."""

from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger import weights
from p2p_aios.ledger.chapter import (
    Chapter,
    Rule,
    Situation,
    free_if,
    keep_state,
    on_chain,
    on_state,
)
from p2p_aios.ledger.compute.assignment import advance_jobs
from p2p_aios.ledger.compute.audits import AUDIT_INDEX, AUDITS, AuditIndex, advance_audits
from p2p_aios.ledger.compute.blobs import PART_KEEPER, TRAINING_KEEPER, list_part_uploaders
from p2p_aios.ledger.compute.cancellations import CANCELLED_ORDERS, cancel_once, check_first_cancel
from p2p_aios.ledger.compute.confidential.rules import (
    CONFIDENTIAL_EVENTS,
    CONFIDENTIAL_RULES,
    CONFIDENTIAL_TABLES,
    advance_parts,
)
from p2p_aios.ledger.compute.declines import check_decline, decline_job, refund_unwanted
from p2p_aios.ledger.compute.engines import VALIDATOR_ENGINES, check_listing, record_listing
from p2p_aios.ledger.compute.jobs import (
    cancel_job,
    check_cancel,
    check_order,
    check_receipt,
    escrow_of,
    submit_job,
    submit_receipt,
)
from p2p_aios.ledger.compute.parts import envelope_of
from p2p_aios.ledger.compute.presence import (
    begin_absences,
    check_reporter,
    forget_misses,
    refund_abandoned,
    report_worker,
)
from p2p_aios.ledger.compute.queries import QUERIES, get_offers
from p2p_aios.ledger.compute.records import (
    ABSENCES,
    DECLINES,
    JOB_INDEX,
    JOBS,
    MISSED_BEFORE,
    STANDING_TURN,
    WORKER_CLAIMS,
    WORKER_INDEX,
    WORKER_TERMS,
    WORKERS,
    AbsentWorkers,
    ComputeJob,
    ComputeParameters,
    JobIndex,
    JobStatus,
    WorkerIndex,
)
from p2p_aios.ledger.compute.reports import (
    check_output_seal,
    check_report,
    report_output,
    seal_output,
)
from p2p_aios.ledger.compute.standing import give_standing_work
from p2p_aios.ledger.compute.trainings.progress import get_training_progress
from p2p_aios.ledger.compute.trainings.queries import TRAINING_QUERIES
from p2p_aios.ledger.compute.trainings.records import TRAININGS
from p2p_aios.ledger.compute.trainings.rules import (
    TRAINING_EVENTS,
    TRAINING_RULES,
    TRAINING_TABLES,
    advance_trainings,
)
from p2p_aios.ledger.compute.trainings.struck import mark_struck_seats
from p2p_aios.ledger.compute.workers import check_offer, register_worker, retire_worker
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.membership.guards import only_members
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.audit import (
    AuditOpened,
    AuditPassed,
    ReportOutput,
    ReportsOpened,
    SealOutput,
    WorkerStruck,
)
from p2p_aios.types.compute import (
    CancelJob,
    DeclineJob,
    JobAssigned,
    JobDeclined,
    JobDelivered,
    JobId,
    JobKind,
    JobRefunded,
    JobSettled,
    JobSubmitted,
    RegisterWorker,
    ReportWorker,
    RetireWorker,
    SubmitJob,
    SubmitReceipt,
    WorkerLeft,
    WorkerRegistered,
    WorkerRetired,
)
from p2p_aios.types.engines import ListEngines
from p2p_aios.units import Address

ORDER_WEIGHT: Final = 3 * weights.INDEX
HOLD_BYTES: Final = 100
"""Bytes in the fee for each block of a job's window. A job can occupy a worker for this time."""
PART_HOLD_BYTES: Final = 10
"""The same for a part of a batch, since version 4. Its window is many times as long as its work."""


def _first_records(state: State) -> None:
    state.put(WORKER_INDEX, b"", WorkerIndex(()))
    state.put(JOB_INDEX, b"", JobIndex((), ()))
    state.put(AUDIT_INDEX, b"", AuditIndex((), ()))


def _first_records_4(state: State) -> None:
    _first_records(state)
    state.put(ABSENCES, b"", AbsentWorkers())


def _begin_block(env: Environment) -> None:
    advance_audits(env)
    give_standing_work(env)
    advance_jobs(env)


def _begin_block_4(env: Environment) -> None:
    _begin_block(env)
    advance_trainings(env)


def _begin_block_5(env: Environment) -> None:
    advance_parts(env)
    refund_abandoned(env)
    refund_unwanted(env)
    _begin_block_4(env)


def _stored_bytes(params: Params, job: SubmitJob) -> int:
    """The payment of a job is returned if no worker delivers a result. So the fee pays for the time
    in which the job can occupy a worker."""
    return min(job.window_blocks, params.window_blocks_max) * HOLD_BYTES


def _stored_bytes_4(params: Params, job: SubmitJob) -> int:
    if job.kind is not JobKind.BATCH:
        return _stored_bytes(params, job)
    return min(job.window_blocks, params.window_blocks_max) * PART_HOLD_BYTES


def _bond_to_add(here: Situation, sender: Address, offer: RegisterWorker) -> int:
    known = here.state.get(WORKERS, sender)
    return offer.bond if known is None else max(0, offer.bond - known.bond)


def _check_receipt(here: Situation, sender: Address, action: SubmitReceipt) -> None:
    receipt = action.receipt
    check_receipt(
        _await_assignment(here.state, sender, receipt.job, receipt.nonce), sender, receipt
    )


def _check_decline(here: Situation, sender: Address, action: DeclineJob) -> None:
    if here.state.get(TRAININGS, action.job) is None:
        _await_assignment(here.state, sender, action.job, action.assignment)
    check_decline(here.state, sender, action)


def _await_assignment(state: State, sender: Address, id: JobId, nonce: int) -> ComputeJob:
    """Raises Unavailable if this node may just be behind the one that the worker has asked."""
    if state.get(WORKERS, sender) is None:
        raise Invalid("receipt_wrong_worker", "the sender is not a worker")
    job = state.get(JOBS, id)
    if job is None:
        raise Unavailable("unknown_job", "the job does not exist at this height", Trait.EARLY)
    is_open = job.status in (JobStatus.QUEUED, JobStatus.ASSIGNED)
    if is_open and (nonce > job.nonce or job.status is JobStatus.QUEUED):
        if nonce < job.nonce:
            raise Invalid("receipt_late", "the deadline of that assignment has passed")
        raise Unavailable(
            "assignment_not_yet", f"assignment {nonce} does not exist yet", Trait.EARLY
        )
    return job


def _weigh_order_5(order: SubmitJob) -> int:
    """A confidential part needs no draw, no second worker and no audit. But it may queue."""
    with suppress(Invalid):
        if envelope_of(order) is not None:
            return 2 * weights.INDEX
    return ORDER_WEIGHT


def _rule_5(rule: Rule[Any]) -> Rule[Any]:
    if rule.action is SubmitJob:
        return replace(rule, weight=_weigh_order_5)
    if rule.action is not CancelJob:
        return rule
    check = on_state(check_first_cancel)
    return replace(rule, apply=cancel_once, check=check, is_free=free_if(check), is_prepaid=True)


COMPUTE: Final = Chapter(
    "compute",
    version=1,
    rules=(
        Rule(
            RegisterWorker,
            register_worker,
            members=only_members("contribute"),
            check=lambda here, sender, offer: check_offer(here.state, here.params, sender, offer),
            spends=_bond_to_add,
            weight=weights.always(weights.INDEX),
        ),
        Rule(RetireWorker, retire_worker, weight=weights.always(weights.INDEX)),
        Rule(
            SubmitJob,
            submit_job,
            check=lambda here, _, job: check_order(here.state, here.params, job),
            spends=lambda _, __, job: escrow_of(job),
            stores=_stored_bytes,
            weight=weights.always(ORDER_WEIGHT),
        ),
        Rule(
            SubmitReceipt,
            submit_receipt,
            check=_check_receipt,
            priority=16,
            weight=weights.always(weights.INDEX),
        ),
        Rule(
            SealOutput,
            seal_output,
            check=on_state(check_output_seal),
            is_free=free_if(on_state(check_output_seal)),
            weight=weights.always(weights.RECORD),
        ),
        Rule(
            ReportOutput,
            report_output,
            check=on_chain(check_report),
            is_free=free_if(on_chain(check_report)),
            weight=weights.always(weights.RECORD),
        ),
    ),
    events=(
        WorkerRegistered,
        WorkerRetired,
        WorkerLeft,
        JobSubmitted,
        JobAssigned,
        JobSettled,
        JobRefunded,
        AuditOpened,
        ReportsOpened,
        AuditPassed,
        WorkerStruck,
    ),
    tables=(
        WORKERS,
        WORKER_INDEX,
        MISSED_BEFORE,
        JOBS,
        JOB_INDEX,
        STANDING_TURN,
        AUDITS,
        AUDIT_INDEX,
    ),
    first_records=_first_records,
    begin_block=_begin_block,
    parameters=ComputeParameters,
    adjusts_genesis=True,
    queries=QUERIES,
)
COMPUTE_2: Final = replace(COMPUTE, version=2, schema=2, upgrade=keep_state)
"""A worker can state the least protection that it accepts."""
COMPUTE_3: Final = replace(
    COMPUTE_2,
    version=3,
    schema=3,
    events=(*COMPUTE_2.events, JobDelivered),
    queries=(*QUERIES, get_offers),
    keepers=(PART_KEEPER,),
    uploaders=list_part_uploaders,
)
"""Batches. The rules are shared, because the schema keeps BATCH out of older versions."""
COMPUTE_4: Final = replace(
    COMPUTE_3,
    version=4,
    schema=4,
    rules=(
        *(
            replace(rule, stores=_stored_bytes_4) if rule.action is SubmitJob else rule
            for rule in COMPUTE_3.rules
        ),
        Rule(
            CancelJob,
            cancel_job,
            check=on_state(check_cancel),
            weight=weights.always(2 * weights.INDEX),
            senders=("researcher",),
        ),
        Rule(
            ReportWorker,
            report_worker,
            check=on_state(check_reporter),
            weight=weights.always(2 * weights.INDEX),
            senders=("site",),
            priority=2,
        ),
        *TRAINING_RULES,
    ),
    events=(*COMPUTE_3.events, *TRAINING_EVENTS),
    tables=(*COMPUTE_3.tables, ABSENCES, WORKER_CLAIMS, *TRAINING_TABLES),
    queries=(*COMPUTE_3.queries, *TRAINING_QUERIES),
    keepers=(*COMPUTE_3.keepers, TRAINING_KEEPER),
    begin_block=_begin_block_4,
    first_records=_first_records_4,
    upgrade=begin_absences,
    end_epoch=forget_misses,
)
"""Trainings, cancelling, absent workers, the names of their models, and lower fees for parts."""
COMPUTE_5: Final = replace(
    COMPUTE_4,
    version=5,
    schema=5,
    rules=(
        *map(_rule_5, COMPUTE_4.rules),
        Rule(
            DeclineJob,
            decline_job,
            check=_check_decline,
            is_free=free_if(on_state(check_decline)),
            is_prepaid=True,
            priority=16,
            weight=weights.always(2 * weights.INDEX),
            senders=("site",),
        ),
        Rule(
            ListEngines,
            record_listing,
            check=on_state(check_listing),
            is_free=free_if(on_state(check_listing)),
            senders=("validator",),
        ),
        *CONFIDENTIAL_RULES,
    ),
    events=(*COMPUTE_4.events, JobDeclined, *CONFIDENTIAL_EVENTS),
    tables=(
        *COMPUTE_4.tables,
        WORKER_TERMS,
        DECLINES,
        VALIDATOR_ENGINES,
        CANCELLED_ORDERS,
        *CONFIDENTIAL_TABLES,
    ),
    queries=(*COMPUTE_4.queries, get_training_progress),
    begin_block=_begin_block_5,
    upgrade=mark_struck_seats,
)
"""Engines, lowest prices, handing back, free cancelling, stricter rules for training seats, and
confidential parts."""
