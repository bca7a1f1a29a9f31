"""Ends a batch or a single job, and returns what is not yet earned.

A job that waits is refunded at once. One that a worker holds stays with it until its deadline, and
goes to no other: its receipt shows the output before it is in a block, so a submitter could
otherwise read the result and then cancel.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from compute.sdk.buying.journal import (
    PartEntry,
    PartJournal,
    cancel_request,
    journal_place,
    open_part_journal,
)
from compute.sdk.buying.prices import JobTariff, OnOrder, approve_all, read_tariff
from compute.sdk.buying.signed import find_job, is_void
from p2p_aios.crypto.keys import KeyPair, address_of, format_address
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.records import JOB_CANCELLED, JobStatus
from p2p_aios.sdk.chapters import require_chapter
from p2p_aios.sdk.client import Client
from p2p_aios.types.compute import CancelJob
from p2p_aios.units import Address, Amount, Hash

STOPPING_S: Final = 30.0
"""Time for a running batch to stop, and for the orders that it has sent to reach a block."""
_LOCK_POLL_S: Final = 0.1


@dataclass(frozen=True, slots=True)
class Cancellation:
    paid: Amount
    """For delivered work."""
    returned: Amount
    locked: Amount
    """For what workers still hold. It is paid if they deliver in time, and else comes back."""
    fees: Amount
    """Of a batch, all so far. Of a single job, that of this cancellation."""


async def cancel_job(
    client: Client, key: KeyPair, id: Hash, timeout_s: float = 600
) -> Cancellation:
    """Cancel one job of the chain, and wait up to `timeout_s` for its end. It may have ended.

    Raises Invalid: `unknown_job`, `not_submitter`, `unknown_action`; and as `Client.send`.
    """
    job, tariff = await client.job(id), await read_tariff(client)
    require_submitter(key, job.submitter)
    if job.state.is_open:
        await require_chapter(client, "compute", 4, "cancelling a job")
    fees: list[int] = []
    await _send_cancellations(client, key, tariff, [job], approve_all, fees.append)
    return _add_up(await _await_ends(client, tariff, [job], timeout_s), 0, 0, sum(fees))


async def cancel_batch(
    client: Client,
    key: KeyPair,
    out: str | Path,
    timeout_s: float = 600,
    approve: OnOrder = approve_all,
) -> Cancellation:
    """Stop the batch of this output, cancel its parts, and wait up to `timeout_s` for their ends.

    Paid results stay, so the batch can be run again. Before version 4 of `compute`, the parts that
    are ordered take their course. Raises Invalid: `unknown_job`, `not_submitter`, `batch_differs`;
    Unavailable(`account_busy`); and as `Client.send`.
    """
    (chain, _), tariff = await client.chain(), await read_tariff(client)
    if not (place := journal_place(out)).is_file():
        raise Invalid("unknown_job", f"no batch or training is ordered for the output {out}")
    async with take_journal(place, key.address) as journal:
        uncounted = [part for part in journal.parts if part.signed]
        for body in (part.read_signed() for part in uncounted):
            if body.chain_id != chain:
                raise Invalid("batch_differs", "this batch runs on another chain; see --rpc")
            require_submitter(key, address_of(body.sender))
        jobs, pending = await _find_jobs(client, tariff, uncounted)
        if tariff.version >= 4:
            await _send_cancellations(client, key, tariff, jobs, approve, journal.add_fee)
        if not pending:
            journal.note_fact("cancelled", b"1")
        ids = {job.id for job in jobs}
        unspent = sum(part.read_signed().fee for part in uncounted if part.job not in ids)
        cost = journal.cost()
    ended = await _await_ends(client, tariff, jobs, timeout_s)
    return _add_up(ended, cost.paid, sum(part.locked for part in pending), cost.fees - unspent)


def require_submitter(key: KeyPair, submitter: Address) -> None:
    if submitter != key.address:
        why = f"only its submitter {format_address(submitter)} can cancel it; use that --key"
        raise Invalid("not_submitter", why)


@asynccontextmanager
async def take_journal(place: Path, account: Address) -> AsyncIterator[PartJournal]:
    """Lock a journal. If a run holds it, ask that run to stop."""
    deadline_s = trio.current_time() + STOPPING_S
    request = cancel_request(place, account)
    with ExitStack() as stack:
        stack.callback(request.unlink, missing_ok=True)
        while True:
            try:
                journal = stack.enter_context(open_part_journal(place))
                break
            except Unavailable as fault:
                if not fault.has(Trait.LATER):
                    raise
            if trio.current_time() >= deadline_s:
                raise Unavailable(
                    "account_busy",
                    "the program that runs this job does not stop, or has another --key; "
                    "end it, and repeat this",
                )
            request.touch()
            await trio.sleep(_LOCK_POLL_S)
        yield journal


async def _find_jobs(
    client: Client, tariff: JobTariff, parts: Sequence[PartEntry]
) -> tuple[list[JobView], list[PartEntry]]:
    """Their jobs, and the parts whose order may still become one.

    Some node may have an order that the chain lacks. It is sent again, so that it can be cancelled.
    """
    jobs, deadline_s = [], trio.current_time() + STOPPING_S
    while True:
        pending = []
        for part in parts:
            if (job := await find_job(client, part)) is not None:
                jobs.append(job)
            elif not await is_void(client, part):
                pending.append(part)
                with suppress(Invalid):
                    await client.submit(part.signed)
        if not pending or trio.current_time() >= deadline_s:
            return jobs, pending
        parts = pending
        await trio.sleep(tariff.params.block_interval_ms / 1000)


async def _send_cancellations(
    client: Client,
    key: KeyPair,
    tariff: JobTariff,
    jobs: Sequence[JobView],
    approve: OnOrder,
    add_fee: Callable[[int], None],
) -> None:
    """Until they are final. Each fee is counted in advance, and corrected when it is known."""
    sent: dict[Hash, Amount] = {}
    for job in filter(_needs_cancelling, jobs):
        fee = tariff.fee(CancelJob(job.id))
        approve(Amount(0), fee)
        add_fee(fee)
        try:
            sent[await client.send(key, CancelJob(job.id))] = fee
        except Invalid:
            add_fee(-fee)
            if _needs_cancelling(await client.job(job.id)):
                raise
    for id, fee in sent.items():
        # It fails in its block only if the job has just ended.
        add_fee((await client.wait(id)).transaction.body.fee - fee)


def _needs_cancelling(job: JobView) -> bool:
    return job.state.is_open and job.code != JOB_CANCELLED


async def _await_ends(
    client: Client, tariff: JobTariff, jobs: Sequence[JobView], timeout_s: float
) -> Sequence[JobView]:
    deadline_s = trio.current_time() + timeout_s
    while True:
        jobs = [await client.job(job.id) if job.state.is_open else job for job in jobs]
        if not any(job.state.is_open for job in jobs) or trio.current_time() >= deadline_s:
            return jobs
        await trio.sleep(tariff.params.block_interval_ms / 1000)


def _add_up(jobs: Sequence[JobView], paid: int, locked: int, fees: int) -> Cancellation:
    returned = 0
    for job in jobs:
        escrow = job.specification.payment + job.specification.surcharge
        if job.state is JobStatus.SETTLED:
            paid += escrow
        elif job.state is JobStatus.REFUNDED:
            returned += escrow
        else:
            locked += escrow
    return Cancellation(Amount(paid), Amount(returned), Amount(locked), Amount(fees))
