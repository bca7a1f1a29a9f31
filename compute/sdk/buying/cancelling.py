"""Ends a batch, a training or a single job, and returns what is not yet earned.

A job that waits is refunded at once. One that a worker holds stays with it until its deadline, and
goes to no other: its receipt shows the output before it is in a block, so a submitter could
otherwise read the result and then cancel.

Cancelling is free, and needs neither the rows nor the model.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import trio

from compute.sdk.buying.core.state import OPEN_MAX
from compute.sdk.buying.journal import (
    BatchCost,
    PartEntry,
    PartJournal,
    cancel_request,
    journal_place,
    open_part_journal,
    training_journal_place,
)
from compute.sdk.buying.outcomes import goes_on
from compute.sdk.buying.prices import JobTariff
from compute.sdk.buying.reading import POLL_S, await_ends, read_again, read_tariff
from compute.sdk.buying.signed import (
    count_fees,
    find_job,
    find_trials,
    is_void,
    send_again,
    submit_again,
)
from p2p_aios.crypto.keys import KeyPair, address_of, format_address
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.queries import GetJob, JobView
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.ledger.compute.trainings.queries import get_training
from p2p_aios.ledger.compute.trainings.records import TrainingJob
from p2p_aios.sdk.chapters import require_newest
from p2p_aios.sdk.client import Client
from p2p_aios.types.compute import CancelJob
from p2p_aios.types.trainings import TRAINING_SEATS
from p2p_aios.units import Address, Amount, Hash

STOPPING_S: Final = 30.0
"""Time for a running batch to stop, and for the orders that it has sent to reach a block."""
_LOCK_POLL_S: Final = 0.1


@dataclass(frozen=True, slots=True)
class Cancellation:
    """Where the coins of cancelled work are."""

    paid: Amount
    """For delivered work."""
    returned: Amount
    locked: Amount
    """For what workers still hold. It is paid if they deliver in time, and else comes back."""
    fees: Amount
    """Of a batch or a training, all so far. 0 for a single job."""


async def cancel_job(
    client: Client, key: KeyPair, id: Hash, timeout_s: float = 600
) -> Cancellation:
    """Cancel one job of the chain, and wait up to `timeout_s` for its end. It may have ended.

    Raises Invalid: `unknown_job`, `not_submitter`, `unknown_action`; and as `Client.send`.
    """
    return await cancel_jobs(client, key, [id], timeout_s)


async def cancel_jobs(
    client: Client, key: KeyPair, ids: Sequence[Hash], timeout_s: float = 600
) -> Cancellation:
    """Cancel several jobs of the chain together, as `cancel_job`."""
    jobs = [await client.job(id) for id in ids]
    await _cancel_work(client, key, jobs)
    return _add_up_jobs(await await_ends(client, jobs, timeout_s), 0, 0, 0)


@dataclass(frozen=True, slots=True)
class StoppedBatch:
    """A batch whose parts are cancelled, but may still be open."""

    jobs: Sequence[JobView]
    cost: BatchCost
    """Without the payments of `jobs`."""
    is_confidential: bool

    async def await_end(self, client: Client, timeout_s: float) -> Cancellation:
        """Wait up to `timeout_s` for its parts."""
        ended, cost = await await_ends(client, self.jobs, timeout_s), self.cost
        return _add_up_jobs(ended, cost.paid, cost.locked, cost.fees)


async def cancel_batch(
    client: Client, key: KeyPair, out: str | Path, timeout_s: float = 600
) -> Cancellation:
    """Cancel as `sdk.batches.cancel_batch`, but check and pay no confidential part.

    So it needs neither the readers of tables nor a model.
    """
    return await (await stop_batch(client, key, out)).await_end(client, timeout_s)


async def stop_batch(client: Client, key: KeyPair, out: str | Path) -> StoppedBatch:
    """Stop the run for this output, and cancel its parts.

    Raises Invalid: `unknown_job`, `not_submitter`, `batch_differs`, `unknown_action`;
    Unavailable(`account_busy`); and as `Client.send`.
    """
    await client.chain()  # Without a node, no run is stopped.
    if not (place := journal_place(out)).is_file():
        raise Invalid("unknown_job", f"no batch or training is ordered for the output {out}")
    async with take_journal(place, key.address) as journal:
        return await _stop_parts(client, key, journal)


async def _stop_parts(client: Client, key: KeyPair, journal: PartJournal) -> StoppedBatch:
    (chain, _), tariff = await client.chain(), await read_tariff(client)
    uncounted = [order.entry for order in journal.read_book().list_open() if order.signed]
    for body in (part.read_signed() for part in uncounted):
        if body.chain_id != chain:
            raise Invalid("batch_differs", "this job runs on another chain; see --rpc")
        require_submitter(key, address_of(body.sender))
    jobs, pending = await _find_jobs(client, tariff, uncounted)
    await _cancel_work(client, key, jobs)
    if not (pending or await _needs_check(client, journal, jobs)):
        journal.note_fact("cancelled", b"1")
    ids = {job.id for job in jobs}
    unspent = sum(part.read_signed().fee for part in uncounted if part.job not in ids)
    cost, locked = journal.cost(), Amount(sum(part.locked for part in pending))
    cost = BatchCost(cost.paid, Amount(cost.fees - unspent), locked)
    return StoppedBatch(jobs, cost, journal.is_confidential)


async def cancel_training(
    client: Client,
    key: KeyPair,
    out: str | Path,
    timeout_s: float = 600,
    *,
    notes: list[str] | None = None,
) -> Cancellation:
    """Stop the run for this output, cancel all trials, and wait up to `timeout_s` for their ends.

    Passed parts stay, so the training can go on later. Delivered confidential parts are checked,
    and paid or disputed. notes: gets sentences about that, for the user.
    Raises Invalid: `unknown_job`, `not_submitter`, `training_differs`; Unavailable: `account_busy`,
    `transaction_pending`.
    """
    chain, _ = await client.chain()
    if not (place := training_journal_place(out)).is_file():
        raise Invalid("unknown_job", f"no training is ordered for the output {out}")
    async with take_journal(place, key.address) as journal:
        if journal.is_confidential:
            tell = (notes if notes is not None else []).append
            return await _cancel_confidential(client, key, journal, timeout_s, tell)
        if journal.has_orders:
            if journal.read("fact", "chain") != chain:
                raise Invalid("training_differs", "this training is on another chain; see --rpc")
            require_submitter(key, Address(journal.read("fact", "submitter")))
        await _await_transactions(client, journal)
        trials = list((await find_trials(client, journal)).values())
        await _cancel_work(client, key, trials)
        fees = journal.cost().fees
    return _add_up_trainings(await await_ends(client, trials, timeout_s), fees)


async def _cancel_confidential(
    client: Client,
    key: KeyPair,
    journal: PartJournal,
    timeout_s: float,
    tell: Callable[[str], None],
) -> Cancellation:
    stopped = await _stop_parts(client, key, journal)
    if stopped.jobs and timeout_s:
        # Imported here: the cancellation must not wait for the learners.
        from compute.sdk.buying.confidential.training import wind_up

        try:
            with trio.move_on_after(timeout_s):
                await wind_up(client, key, journal, tell)
        except AiosError as fault:
            tell(f"delivered parts cannot be settled now, and will be paid: {fault.message}")
        stopped = replace(stopped, cost=replace(stopped.cost, fees=journal.cost().fees))
    return await stopped.await_end(client, 0)


async def cancel_trial(client: Client, key: KeyPair, id: Hash, timeout_s: float) -> Cancellation:
    """Cancel one training of the chain. Raises Invalid(`not_submitter`), and as `Client.send`."""
    training = await client.read(get_training, GetJob(id))
    await _cancel_work(client, key, [training])
    return _add_up_trainings(await await_ends(client, [training], timeout_s), Amount(0))


def require_submitter(key: KeyPair, submitter: Address) -> None:
    """Refuse to cancel the work of another account. Raises Invalid(`not_submitter`)."""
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
    """Find the jobs of parts, and the parts whose order may still become one.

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
                await submit_again(client, part.signed)
        if not pending or trio.current_time() >= deadline_s:
            return jobs, pending
        parts = pending
        await trio.sleep(tariff.params.block_interval_ms / 1000)


async def _needs_check(client: Client, journal: PartJournal, jobs: Sequence[JobView]) -> bool:
    """Tell whether confidential parts are open. Until they end, no other batch may take their
    journal, which has their keys."""
    if not journal.is_confidential:
        return False
    now = [await read_again(client, job) for job in jobs]
    return any(job.state.is_open for job in now)


async def _find_uncancelled[Work: (JobView, TrainingJob)](
    client: Client, key: KeyPair, ordered: Sequence[Work]
) -> list[Work]:
    """Keep the work that goes on after the account's waiting transactions, which may cancel it."""
    account = await client.account(key.address)
    next_nonce, deadline_s = account.next_nonce, trio.current_time() + STOPPING_S
    while account.nonce < next_nonce and trio.current_time() < deadline_s:
        await trio.sleep(POLL_S)
        account = await client.account(key.address)
    return list(filter(goes_on, [await read_again(client, work) for work in ordered]))


async def _cancel_work[Work: (JobView, TrainingJob)](
    client: Client, key: KeyPair, ordered: Sequence[Work]
) -> None:
    """Cancel the jobs or trainings that go on, and wait until that is final."""
    for work in ordered:
        require_submitter(key, work.submitter)
    if not any(map(goes_on, ordered)):
        return
    await require_newest(client, "cancelling a job", "compute")
    due = await _find_uncancelled(client, key, ordered)
    for start in range(0, len(due), OPEN_MAX):
        sent = []
        for work in due[start : start + OPEN_MAX]:
            try:
                sent.append(await client.send(key, CancelJob(work.id), fee=Amount(0)))
            except Invalid:
                if goes_on(await read_again(client, work)):
                    raise
        for id in sent:
            await client.wait(id)  # It fails in its block only if the work has just ended.


def _add_up_jobs(jobs: Sequence[JobView], paid: int, locked: int, fees: int) -> Cancellation:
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


async def _await_transactions(client: Client, journal: PartJournal) -> None:
    deadline_s = trio.current_time() + STOPPING_S
    while any(entry.signed for entry in journal.parts):
        if trio.current_time() >= deadline_s:
            why = "a transaction of this training is not final yet; cancel it again later"
            raise Unavailable("transaction_pending", why)
        await send_again(client, journal)
        await trio.sleep(POLL_S)
        await count_fees(client, journal)


def _add_up_trainings(trainings: Sequence[TrainingJob], fees: Amount) -> Cancellation:
    paid = sum(training.paid for training in trainings)
    locked = sum(training.escrow for training in trainings)
    returned = sum(
        (training.order.work.parts - training.part) * TRAINING_SEATS * training.order.payment
        for training in trainings
        if not training.status.is_open
    )
    return Cancellation(Amount(paid), Amount(returned), Amount(locked), fees)
