"""Reads trainings from the chain, sends their transactions, and cancels them.

The chain refuses a second order of a training, so no part is paid twice even without the journal.
The journal has an entry for each trial. It lets `cancel_training` find the trials of an output,
also those whose order is still on its way, and it counts the fees.
"""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from compute.sdk.buying.cancelling import STOPPING_S, Cancellation, require_submitter, take_journal
from compute.sdk.buying.journal import PartJournal
from compute.sdk.jobs import POLL_S
from p2p_aios.crypto.keys import KeyPair, address_of
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.queries import GetJob, ListJobs
from p2p_aios.ledger.compute.records import JOB_CANCELLED
from p2p_aios.ledger.compute.trainings.queries import get_training, list_trainings
from p2p_aios.ledger.compute.trainings.records import TrainingJob, TrainingStatus
from p2p_aios.params import Params
from p2p_aios.sdk.chapters import follows_chapter
from p2p_aios.sdk.client import Client
from p2p_aios.types.action import Action
from p2p_aios.types.compute import CancelJob
from p2p_aios.types.trainings import TRAINING_SEATS
from p2p_aios.types.transaction import CheckedTransaction, transaction_id
from p2p_aios.types.views import TransactionState, TransactionStatus
from p2p_aios.units import Address, Amount, Hash

TRAINING_SUFFIX: Final = ".training"
_REMEDIES: Final = {
    "no_worker": "it found no two workers; see `aios worker list`",
    "deadline_missed": "too many of its workers were late or wrong; see `aios worker list`",
    "audit_undecided": (
        "the validators could not repeat a part, and their logs say why; if that happens again, "
        "begin anew with another --attempt, or use --local"
    ),
}


def training_journal_place(out: str | Path) -> Path:
    return Path(f"{Path(out).resolve()}{TRAINING_SUFFIX}")


async def find_training(client: Client, id: Hash) -> TrainingJob | None:
    """Read a training, or None if the chain has none with this id."""
    try:
        return await client.read(get_training, GetJob(id))
    except Invalid as fault:
        if fault.has(Trait.ABSENT) or not await follows_chapter(client, "compute", 4):
            return None
        raise


async def find_open_trainings(client: Client, after: Hash | None) -> Sequence[TrainingJob]:
    """Read a page of them, by id."""
    if not await follows_chapter(client, "compute", 4):
        return ()
    return await client.read(list_trainings, ListJobs(after))


async def find_trials(client: Client, journal: PartJournal) -> dict[int, TrainingJob]:
    """Read the trials of a journal that the chain has, by their places."""
    trials = {}
    for number, entry in enumerate(journal.parts):
        if entry.job and (training := await find_training(client, entry.job)):
            trials[number] = training
    return trials


def goes_on(training: TrainingJob) -> bool:
    """Whether it is open, and not cancelled."""
    return training.status.is_open and training.code != JOB_CANCELLED


async def send_noted(
    client: Client, key: KeyPair, journal: PartJournal, number: int, id: Hash, action: Action
) -> None:
    """Send the order or the cancellation of a trial, after the journal has it on disk."""

    def record(signed: CheckedTransaction) -> None:
        journal.note(number, job=id, signed=signed.raw)

    try:
        await client.sender(key).send_recorded(action, record)
    except Invalid:
        journal.note(number, signed=b"")
        raise


async def count_fees(client: Client, journal: PartJournal) -> dict[int, TransactionStatus | None]:
    """Enter the fees of transactions that are decided. Returns these, with None if one is void."""
    decided: dict[int, TransactionStatus | None] = {}
    for number, entry in enumerate(journal.parts):
        if not (entry.job and entry.signed):
            continue
        body = entry.read_signed()
        account = await client.account(address_of(body.sender))
        if account.nonce <= body.nonce and account.height < body.expires:
            continue
        try:
            status = await client.transaction(transaction_id(body))
            if status.state is TransactionState.PENDING:
                continue
            is_included = status.state is TransactionState.FINALIZED
            decided[number] = status if is_included else None
        except Invalid:  # It has reached no block, or the node has dropped that block.
            training, decided[number] = await find_training(client, entry.job), None
            is_included = training is not None and account.nonce > body.nonce
        journal.note(number, signed=b"", fees=entry.fees + (body.fee if is_included else 0))
    return decided


async def send_again(client: Client, journal: PartJournal) -> None:
    """Repeat the undecided transactions, which the node may have lost or never got."""
    for entry in journal.parts:
        if entry.signed:
            with suppress(Invalid):  # A refusal decides nothing: another node may have it.
                await client.submit(entry.signed)


async def cancel_training(
    client: Client, key: KeyPair, out: str | Path, timeout_s: float = 600
) -> Cancellation:
    """Stop the run for this output, cancel all trials, and wait up to `timeout_s` for their ends.

    Passed parts stay, so the training can go on later. Raises Invalid: `unknown_job`,
    `not_submitter`, `training_differs`; Unavailable: `account_busy`, `transaction_pending`.
    """
    chain, _ = await client.chain()
    if not (place := training_journal_place(out)).is_file():
        raise Invalid("unknown_job", f"no training is ordered for the output {out}")
    async with take_journal(place, key.address) as journal:
        if journal.has_orders:
            if journal.read("fact", "chain") != chain:
                raise Invalid("training_differs", "this training is on another chain; see --rpc")
            require_submitter(key, Address(journal.read("fact", "submitter")))
        await _await_transactions(client, journal)
        trials = await find_trials(client, journal)
        for number, training in trials.items():
            try:
                if goes_on(training):
                    action = CancelJob(training.id)
                    await send_noted(client, key, journal, number, training.id, action)
            except Invalid:
                if goes_on(await client.read(get_training, GetJob(training.id))):
                    raise
        await _await_transactions(client, journal)
        fees = journal.cost().fees
    return _add_up(await _await_ends(client, [*trials.values()], timeout_s), fees)


async def cancel_trial(client: Client, key: KeyPair, id: Hash, timeout_s: float) -> Cancellation:
    """Cancel one training of the chain. Raises Invalid(`not_submitter`), and as `Client.send`."""
    training = await client.read(get_training, GetJob(id))
    require_submitter(key, training.submitter)
    fee = Amount(0)
    if goes_on(training):
        sent = await client.send(key, CancelJob(training.id))
        fee = (await client.wait(sent)).transaction.body.fee
    return _add_up(await _await_ends(client, [training], timeout_s), fee)


async def wait_for_training(client: Client, training: TrainingJob, timeout_s: float) -> TrainingJob:
    """Wait until it has passed. Raises Unavailable(`job_pending`), and as `explain_refund`."""
    (training,) = await _await_ends(client, [training], timeout_s)
    if training.status.is_open:
        raise Unavailable("job_pending", f"the training still runs after {timeout_s:g} s")
    if training.status is TrainingStatus.REFUNDED:
        raise explain_refund(training, "the training", await client.params())
    return training


def explain_refund(training: TrainingJob, name: str, params: Params) -> Invalid:
    """Say why it has ended early, and what helps: `job_cancelled` or `job_refunded`."""
    if training.code == JOB_CANCELLED:
        return Invalid("job_cancelled", f"{name} was cancelled")
    remedy = _REMEDIES.get(training.code or "", f"{training.code}")
    longest = params.window_blocks_max
    if training.code == "deadline_missed" and training.order.window_blocks < longest:
        remedy += f", or use a longer --window, up to {longest}"
    return Invalid(
        "job_refunded",
        f"{name} ended after {training.part} of {training.order.work.parts} parts, and the payment "
        f"for the others came back: {remedy}",
    )


async def _await_ends(
    client: Client, trainings: Sequence[TrainingJob], timeout_s: float
) -> Sequence[TrainingJob]:
    """Read them again until all have ended, or the time is over."""
    deadline_s = trio.current_time() + timeout_s
    while True:
        trainings = [await client.read(get_training, GetJob(old.id)) for old in trainings]
        is_open = any(training.status.is_open for training in trainings)
        if not is_open or trio.current_time() >= deadline_s:
            return trainings
        await trio.sleep(POLL_S)


async def _await_transactions(client: Client, journal: PartJournal) -> None:
    deadline_s = trio.current_time() + STOPPING_S
    while any(entry.signed for entry in journal.parts):
        if trio.current_time() >= deadline_s:
            why = "a transaction of this training is not final yet; cancel it again later"
            raise Unavailable("transaction_pending", why)
        await send_again(client, journal)
        await trio.sleep(POLL_S)
        await count_fees(client, journal)


def _add_up(trainings: Sequence[TrainingJob], fees: Amount) -> Cancellation:
    paid = sum(training.paid for training in trainings)
    locked = sum(training.escrow for training in trainings)
    returned = sum(
        (training.order.work.parts - training.part) * TRAINING_SEATS * training.order.payment
        for training in trainings
        if not training.status.is_open
    )
    return Cancellation(Amount(paid), Amount(returned), Amount(locked), fees)
