"""The blobs of batches: which nodes keep, and which they wait for."""

from collections.abc import Iterator
from typing import Final

from p2p_aios.ledger.blobs import Keeper, KeptBlobs, Uploader
from p2p_aios.ledger.compute.audits import AUDIT_INDEX
from p2p_aios.ledger.compute.records import JOB_INDEX, JOBS, ComputeJob
from p2p_aios.ledger.compute.workers import registered_workers
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import JobId


def list_part_uploaders(state: State) -> Iterator[Uploader]:
    for worker in registered_workers(state):
        yield from ((worker.address, (id, worker.address)) for id in worker.parts)


def _latest(state: State) -> list[JobId]:
    jobs = state.require(JOB_INDEX)
    return [due.id for due in (*jobs.waiting, *jobs.assigned, *state.require(AUDIT_INDEX).open)]


def _part_blobs(_: State, job: ComputeJob, __: int) -> KeptBlobs | None:
    if not job.is_part:
        return None
    output = () if job.receipt is None else (job.receipt.output,)
    steps = 1 + 2 * job.nonce + len(output)
    return KeptBlobs((), (*job.order.inputs, *output), steps, not job.status.is_open)


PART_KEEPER: Final = Keeper(JOBS, _part_blobs, _latest)
