"""Finds, awaits and cancels a batch by its id, without its journal.

The chain has only parts, each of which names its batch. It does not know whether more will follow.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

import trio

from compute.sdk.buying.cancelling import Cancellation, cancel_jobs, require_submitter
from compute.sdk.buying.outcomes import goes_on
from compute.sdk.buying.reading import POLL_S
from compute.sdk.jobs import read_part
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.records import JOB_CANCELLED
from p2p_aios.sdk.client import Client
from p2p_aios.types.confidential import OUTPUT_DOUBTED, OUTPUT_WITHHELD, OUTPUT_WRONG
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.types.work_history import BatchCourse, JobCourses
from p2p_aios.units import Address, Amount, Hash

__all__: list[str] = []

QUIET_BLOCKS: Final = 10
"""A batch counts as ended when it has had no open part for so long."""
_PAGES_MAX: Final = 100
_CANCELLATIONS_MAX: Final = 3
"""A run may order further parts before it sees that one is cancelled."""


@dataclass(frozen=True, slots=True)
class OrderedBatch:
    id: Hash
    """The one that its parts name."""
    open_parts: int
    course: BatchCourse | None
    """None if the node keeps no history."""

    @property
    def exact_id(self) -> Hash:
        """If possible its first job, which tells it from other runs of the same rows."""
        return self.course.totals.id if self.course else self.id


async def find_batch(client: Client, id: Hash) -> OrderedBatch | None:
    """Read the latest batch with this id, or the batch of this part."""
    try:
        course: BatchCourse = await client.request("batch.get", BatchCourse, id=id.hex())
    except Invalid, Unavailable:
        part = None
        with suppress(Invalid):
            part = read_part(await client.job(id))
        id = part.batch if part else id
        parts = await _list_open_parts(client, id)
        return OrderedBatch(id, len(parts), None) if part or parts else None
    return OrderedBatch(course.totals.batch or id, course.totals.open, course)


async def wait_for_batch(
    client: Client, batch: OrderedBatch, timeout_s: float, on_look: Callable[[OrderedBatch], None]
) -> OrderedBatch:
    """Wait until no part is open, and none has followed for `QUIET_BLOCKS`.

    Raises Unavailable: `job_pending`, `job_refunded`. Raises Invalid(`job_cancelled`).
    """
    quiet_s = QUIET_BLOCKS * (await client.params()).block_interval_ms / 1000
    id = batch.exact_id
    begun_s = busy_s = trio.current_time()
    while trio.current_time() < min(begun_s + timeout_s, busy_s + quiet_s):
        on_look(batch)
        await trio.sleep(POLL_S)
        before, batch = batch, await find_batch(client, id) or OrderedBatch(batch.id, 0, None)
        if before.open_parts or batch.open_parts or _count_orders(batch) != _count_orders(before):
            busy_s = trio.current_time()
    is_between_parts = begun_s < busy_s and trio.current_time() < busy_s + quiet_s
    if batch.open_parts or is_between_parts:
        raise Unavailable("job_pending", f"the batch may still run after {timeout_s:g} s")
    if batch.course and batch.course.totals.refunded:
        await _require_delivered(client, batch.course.totals.id)
    return batch


async def cancel_ordered_batch(
    client: Client, key: KeyPair, batch: OrderedBatch, timeout_s: float
) -> Cancellation:
    """Cancel this key's open parts of a batch, and wait up to `timeout_s` for their ends.

    Raises as `cancel_jobs`.
    """
    parts = await _list_open_parts(client, batch.id)
    totals = batch.course.totals if batch.course else None
    submitters = [job.submitter for job in parts] + ([totals.submitter] if totals else [])
    if submitters and key.address not in submitters:
        require_submitter(key, submitters[0])
    own: set[Hash] = set()
    fees = 0
    for _ in range(_CANCELLATIONS_MAX):
        parts = [job for job in parts if job.submitter == key.address]
        own.update(job.id for job in parts)
        if not any(map(goes_on, parts)):
            break
        fees += (await cancel_jobs(client, key, [job.id for job in parts], 0)).fees
        parts = await _list_open_parts(client, batch.id)
    ended = await cancel_jobs(client, key, sorted(own), timeout_s)
    is_counted = totals is not None and totals.submitter == key.address
    if totals and is_counted and (now := await find_batch(client, totals.id)) and now.course:
        ended, fees = replace(ended, paid=now.course.totals.pay), fees + now.course.totals.fees
    return replace(ended, fees=Amount(ended.fees + fees))


async def list_open_jobs(client: Client) -> list[JobView]:
    """Read all pages of open jobs: the parts of a batch are spread over them."""
    jobs: list[JobView] = []
    for _ in range(_PAGES_MAX):
        jobs += (page := await client.jobs(jobs[-1].id if jobs else None))
        if len(page) < PAGE_MAX:
            break
    return jobs


def group_parts(jobs: Iterable[JobView]) -> dict[tuple[Hash, Address], list[JobView]]:
    """Group parts by the id of their batch and their submitter. Other jobs keep their own ids."""
    groups = defaultdict(list)
    for job in jobs:
        part = read_part(job)
        groups[part.batch if part else job.id, job.submitter].append(job)
    return groups


async def _list_open_parts(client: Client, id: Hash) -> list[JobView]:
    jobs = await list_open_jobs(client)
    return [job for job in jobs if (part := read_part(job)) and part.batch == id]


def _count_orders(batch: OrderedBatch) -> int:
    return batch.course.totals.ordered if batch.course else 0


async def _require_delivered(client: Client, first_job: Hash) -> None:
    """Raise if one of the latest parts was refunded, and not ordered again."""
    latest: JobCourses = await client.request("job.history", JobCourses, batch=first_job.hex())
    jobs = [(job.part.number, job.refund) for job in reversed(latest.jobs) if job.part]
    refunds = dict(jobs)
    if JOB_CANCELLED in refunds.values():
        raise Invalid("job_cancelled", "the batch was cancelled")
    for number, refund in refunds.items():
        is_fault = refund in (OUTPUT_WRONG, OUTPUT_DOUBTED, OUTPUT_WITHHELD)
        # With two copies, the buyer can keep the other one.
        if refund and not (is_fault and (number, None) in jobs):
            lack = "has no right result" if is_fault else "was not delivered"
            why = f"part {number} {lack} ({refund}); repeat `aios job run` to go on"
            raise Unavailable("job_refunded", why)
