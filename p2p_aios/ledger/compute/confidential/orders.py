"""How a confidential part gets to the worker that it names, and how that worker delivers it."""

from dataclasses import replace

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.confidential.closing import free_place
from p2p_aios.ledger.compute.confidential.contacts import can_hold_part, check_node, keep_parts
from p2p_aios.ledger.compute.confidential.deadlines import begin_stage, set_deadline
from p2p_aios.ledger.compute.confidential.records import (
    CONFIDENTIAL_WORKERS,
    offered_contact,
    open_parts_of,
)
from p2p_aios.ledger.compute.fitting import FittingWorkers
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.presence import absence_of
from p2p_aios.ledger.compute.records import JOB_INDEX, WORKERS, ComputeJob, JobStatus
from p2p_aios.ledger.compute.windows import added_blocks
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import JobAssigned, JobDelivered, JobReceipt, SubmitJob, WorkerCondition
from p2p_aios.types.confidential import CHECK_BLOCKS, UNPAID_MAX, CheckStage, Envelope
from p2p_aios.units import Address


def check_envelope(state: State, order: SubmitJob, envelope: Envelope) -> None:
    """Check that the named worker can get this part, now or when it has room.

    Raises Invalid: `arguments_malformed`, `node_address_malformed`, `worker_unfit`.
    """
    if part_of(order).spec.settings:
        raise Invalid("arguments_malformed", "a confidential part may show no settings")
    check_node(envelope.node)
    if offered_contact(state, envelope.worker) is None:
        raise Invalid("worker_unfit", "the named account offers no confidential work")
    absent = absence_of(state, envelope.worker)
    if absent is not None and absent.condition is WorkerCondition.STOPPED:
        raise Invalid("worker_unfit", "the named worker has stopped")
    if not FittingWorkers(state, [state.require(WORKERS, envelope.worker)]).accept(order):
        why = "the named worker is avoided, or does not take this engine, model or payment"
        raise Invalid("worker_unfit", why)


def can_skip_queue(state: State, address: Address) -> bool:
    """Tell whether the worker has a place for a new part, which no waiting job may want.

    The queue has had its choice of the places that were free before this block. Without that
    condition, an order behind each receipt would keep a worker from all waiting jobs.
    """
    if not state.require(WORKERS, address).has_room or not can_hold_part(state, address):
        return False
    return _had_room(state, address) or not state.require(JOB_INDEX).waiting


def _had_room(state: State, address: Address) -> bool:
    worker, listed = state.before(WORKERS, address), state.before(CONFIDENTIAL_WORKERS, address)
    if worker is None or listed is None:
        return False
    unpaid = CONFIDENTIAL_WORKERS.decode(listed).parts
    return WORKERS.decode(worker).has_room and len(unpaid) < UNPAID_MAX


def assign_part(env: Environment, job: ComputeJob, address: Address) -> None:
    """Give a part that is not in the queue to its worker."""
    state, worker = env.state, env.state.require(WORKERS, address)
    state.put(
        WORKERS, address, replace(worker, held=worker.held + 1, parts=(*worker.parts, job.id))
    )
    keep_parts(state, address, (*open_parts_of(state, address), job.id))
    assigned = replace(job, status=JobStatus.ASSIGNED, worker=address)
    deadline = set_deadline(env, assigned, job.order.window_blocks)
    env.events.append(JobAssigned(job.id, job.nonce, address, deadline))


def deliver_part(env: Environment, job: ComputeJob, worker: Address, receipt: JobReceipt) -> None:
    """Free the worker's place, and begin the time in which the buyer checks."""
    free_place(env.state, worker, job.id)
    delivered = replace(job, status=JobStatus.DELIVERED, receipt=receipt)
    blocks = CHECK_BLOCKS + added_blocks(env.context.params, delivered.order)
    begin_stage(env, delivered, CheckStage.CHECKING, blocks)
    env.events.append(JobDelivered(job.id, worker, receipt.output))
