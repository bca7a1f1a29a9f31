"""Prints one line for each part that a worker was given: delivered or missed, as the chain proves.

A worker in an operator's cluster cannot tell that from its own work. The node submits its receipts,
and may never ask it for a part. A hand-back has its own line (`contributor.declining`).
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio

from compute.contributor.orders import ProvenOrders
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.records import DECLINES, JOBS, WORKERS, ComputeJob, JobStatus
from p2p_aios.types.compute import JobId
from p2p_aios.types.trainings import is_training_part
from p2p_aios.units import Address

LOOK_S: Final = 1.0
"""Time between two looks at the parts that it has."""
SEARCH_S: Final = 10.0
"""Time between two searches for parts for which nobody has asked."""
LOOK_S_MAX: Final = 10.0
AWAITED_MAX: Final = 1024
"""A worker that checks no orders never learns an outcome, so it forgets its oldest parts."""
TOLD_MAX: Final = 256

log = logging.getLogger(__name__)


class PartOutcomes:
    def __init__(self, worker: Address) -> None:
        self._worker = worker
        self._awaited: dict[JobId, ComputeJob] = {}
        self._told: dict[tuple[JobId, int], None] = {}

    def expect(self, job: ComputeJob) -> None:
        """job: a part, as it was when the worker had it."""
        if (job.id, job.nonce) not in self._told:
            self._awaited.setdefault(job.id, job)
        if len(self._awaited) > AWAITED_MAX:
            del self._awaited[next(iter(self._awaited))]

    async def follow(
        self, orders: ProvenOrders, is_held: Callable[[ComputeJob], bool] = lambda _: False
    ) -> None:
        """Until cancelled. A node that fails only delays the lines.

        is_held: whether another task keeps proving that the worker has this part.
        """
        searched_s = trio.current_time()
        while True:
            await trio.sleep(LOOK_S)
            with trio.move_on_after(LOOK_S_MAX), suppress(Invalid, Unavailable):
                for given in list(self._awaited.values()):
                    if not is_held(given):
                        await self._tell(given, orders)
                if trio.current_time() >= searched_s + SEARCH_S:
                    searched_s = trio.current_time()
                    await self._search(orders)

    async def _search(self, orders: ProvenOrders) -> None:
        await orders.connect()
        worker = (await orders.prove(WORKERS, self._worker)).record
        for id in set(worker.parts if worker else ()) - self._awaited.keys():
            job = (await orders.prove(JOBS, id)).record
            if job is not None and (job.status, job.worker) == (JobStatus.ASSIGNED, self._worker):
                self.expect(job)

    async def _has_declined(self, job: ComputeJob, orders: ProvenOrders) -> bool:
        declines = (await orders.prove(DECLINES, job.id)).record
        return declines is not None and self._worker in (it.worker for it in declines.declined)

    async def _tell(self, given: ComputeJob, orders: ProvenOrders) -> None:
        proven = await orders.prove(JOBS, given.id)
        job, height = proven.record, proven.header.height
        if job is None and height > given.deadline:
            self._awaited.pop(given.id, None)  # The chain has forgotten it.
        if job is None or height < given.deadline - given.order.window_blocks:
            return
        if job.nonce == given.nonce and job.status is JobStatus.ASSIGNED:
            return
        part = part_of(given.order)
        whole, delivered = "batch", f"{part.rows} {'row' if part.rows == 1 else 'rows'}"
        if is_training_part(part):
            whole, delivered = "training", "its state"
        name = f"part {part.part} of {whole} {part.batch.hex()[:16]} (job {job.id.hex()[:16]})"
        if job.nonce == given.nonce and job.receipt is not None:
            log.info("%s: delivered, %s", name, delivered)
        elif self._worker in job.struck:
            log.warning("%s: taken back, because this worker has lost its bond", name)
        elif await self._has_declined(job, orders):
            log.debug("%s: the chain has its hand-back", name)
        elif height >= given.deadline:
            log.warning("%s: missed its window of %d blocks", name, job.order.window_blocks)
        else:
            log.info("%s: taken back before the end of its window", name)
        self._awaited.pop(job.id, None)
        self._told[job.id, given.nonce] = None
        if len(self._told) > TOLD_MAX:
            del self._told[next(iter(self._told))]
