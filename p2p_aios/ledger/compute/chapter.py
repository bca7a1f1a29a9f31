"""Workers that offer computing power, and single jobs for them."""

from dataclasses import replace
from typing import Final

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
from p2p_aios.ledger.compute.blobs import PART_KEEPER, list_part_uploaders
from p2p_aios.ledger.compute.jobs import (
    check_order,
    check_receipt,
    escrow_of,
    submit_job,
    submit_receipt,
)
from p2p_aios.ledger.compute.queries import QUERIES, get_offers
from p2p_aios.ledger.compute.records import (
    JOB_INDEX,
    JOBS,
    MISSED_BEFORE,
    STANDING_TURN,
    WORKER_INDEX,
    WORKERS,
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
    JobAssigned,
    JobDelivered,
    JobRefunded,
    JobSettled,
    JobSubmitted,
    RegisterWorker,
    RetireWorker,
    SubmitJob,
    SubmitReceipt,
    WorkerLeft,
    WorkerRegistered,
    WorkerRetired,
)
from p2p_aios.units import Address

HOLD_BYTES: Final = 100
"""Bytes in the fee for each block of a job's window. A job can occupy a worker for this time."""


def _first_records(state: State) -> None:
    state.put(WORKER_INDEX, b"", WorkerIndex(()))
    state.put(JOB_INDEX, b"", JobIndex((), ()))
    state.put(AUDIT_INDEX, b"", AuditIndex((), ()))


def _begin_block(env: Environment) -> None:
    advance_audits(env)
    give_standing_work(env)
    advance_jobs(env)


def _stored_bytes(params: Params, job: SubmitJob) -> int:
    """The payment of a job is returned if no worker delivers a result. So the fee pays for the time
    in which the job can occupy a worker."""
    return min(job.window_blocks, params.window_blocks_max) * HOLD_BYTES


def _bond_to_add(here: Situation, sender: Address, offer: RegisterWorker) -> int:
    known = here.state.get(WORKERS, sender)
    return offer.bond if known is None else max(0, offer.bond - known.bond)


def _check_receipt(here: Situation, sender: Address, action: SubmitReceipt) -> None:
    if here.state.get(WORKERS, sender) is None:
        raise Invalid("receipt_wrong_worker", "the sender is not a worker")
    job, receipt = here.state.get(JOBS, action.receipt.job), action.receipt
    if job is None:
        raise Unavailable("unknown_job", "the job does not exist at this height", Trait.EARLY)
    is_open = job.status in (JobStatus.QUEUED, JobStatus.ASSIGNED)
    if is_open and (receipt.nonce > job.nonce or job.status is JobStatus.QUEUED):
        if receipt.nonce < job.nonce:
            raise Invalid("receipt_late", "the deadline of that assignment has passed")
        raise Unavailable(
            "assignment_not_yet", f"assignment {receipt.nonce} does not exist yet", Trait.EARLY
        )
    check_receipt(job, sender, receipt)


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
            check=lambda here, _, job: check_order(here.params, job),
            spends=lambda _, __, job: escrow_of(job),
            stores=_stored_bytes,
            weight=weights.always(3 * weights.INDEX),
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
