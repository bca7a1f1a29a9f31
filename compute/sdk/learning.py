"""Learning tasks: plan one, see what it costs, submit it, follow it, and ask who earned what.

draft = draft_task("sample.csv", "income", TaskWishes(rounds=20), test="test.csv")
task = await follow_task(client, await submit_task(client, alice, draft), print)
"""

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import Any, Final

import trio

from compute.planning.taskfile import TaskDraft
from compute.planning.wishes import TaskWishes
from compute.sdk.drafts import draft_task, load_task, require_version_2, write_task
from p2p_aios.codec.versions import FIRST_SCHEMA, version_of
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import WorkerView
from p2p_aios.ledger.learning.income import RoundIncome, income_of_round, unseated
from p2p_aios.ledger.learning.pricing import round_price, task_escrow
from p2p_aios.ledger.learning.queries import GetRowOffer, RoundView, TaskView, get_row_offer
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.learning.seating import obstacle_of
from p2p_aios.sdk import Client
from p2p_aios.sdk.inputs import count_test_rows
from p2p_aios.types.learning import CancelTask, TaskId
from p2p_aios.types.learning_events import RoundSettled, RoundVoided, TaskFinished
from p2p_aios.types.model import Objective
from p2p_aios.types.views import PAGE_MAX, TransactionStatus
from p2p_aios.units import Address, Amount

__all__ = [
    "TaskDraft", "TaskWishes", "cancel_task", "draft_task", "explain_round", "follow_task",
    "list_rounds", "load_task", "plot_task", "preview_task", "submit_task", "write_task",
]  # fmt: skip

LOOK_S: Final = 5.0
"""Longest wait for an event. After that, the task is requested again."""
CLOSED: Final = (RoundPhase.SETTLED, RoundPhase.VOIDED)


@dataclass(frozen=True, slots=True)
class TaskPreview:
    """What a task would cost, and who could take part now."""

    locked: Amount
    """The budget, and the prices of all rounds. The rest comes back at the end."""
    validators_price: Amount
    """For one round."""
    examiners_price: Amount
    """For one round."""
    willing: tuple[Address, ...]
    obstacles: Mapping[Address, str]
    """Why the others cannot: a code of `obstacle_of`, `examiner` or `unknown_worker`."""
    workers: Mapping[Address, WorkerView]


@dataclass(frozen=True, slots=True)
class RoundExplanation:
    task: TaskView
    round: RoundView
    income: RoundIncome
    """For each seat its impact, its payment and the reason."""


async def preview_task(client: Client, submitter: Address, draft: TaskDraft) -> TaskPreview:
    """Nothing is sent. Raises as `check_draft`."""
    task, params = (await check_draft(client, draft)).task, await client.params()
    offers = [await client.read(get_row_offer, GetRowOffer(id)) for id in task.examiners]
    for_rows = Amount(sum(offer.terms.price for offer in offers))
    examiners = {offer.owner for offer in offers}
    workers = {worker.address: worker for worker in await client.workers()}
    codes = {
        address: "examiner" if address in examiners else obstacle_of(worker, submitter, task)
        for address, worker in workers.items()
    }
    for named in task.contributors:
        codes.setdefault(named.address, "unknown_worker")
    return TaskPreview(
        locked=Amount(task_escrow(params, task) + task.rounds * for_rows),
        validators_price=round_price(params, task),
        examiners_price=for_rows,
        willing=tuple(address for address, code in codes.items() if code is None),
        obstacles={address: code for address, code in codes.items() if code is not None},
        workers=workers,
    )


async def submit_task(
    client: Client,
    key: KeyPair,
    draft: TaskDraft,
    *,
    fee: Amount | None = None,
    timeout_s: float = 30,
) -> TaskId:
    """Publish the base model, the test rows and the features, and wait until the task is final.

    Raises as `check_draft` and `Client.send_and_wait`.
    """
    task = (await check_draft(client, draft)).task
    await client.blobs.put_missing(draft.uploads)
    return (await client.send_and_wait(key, task, fee=fee, timeout_s=timeout_s)).id


async def cancel_task(
    client: Client, key: KeyPair, id: TaskId, *, fee: Amount | None = None, timeout_s: float = 30
) -> Amount | None:
    """End a task. Returns the refund, or None if the current round must be judged first.

    Raises as `require_version_2` and `Client.send_and_wait`.
    """
    await require_version_2(client, "cancelling")
    return refund_of(await client.send_and_wait(key, CancelTask(id), fee=fee, timeout_s=timeout_s))


async def follow_task(
    client: Client, id: TaskId, on_round: Callable[[RoundView], None] = lambda _: None
) -> TaskView:
    """Wait until a task has ended. on_round: gets each round when it is closed, from the first."""
    async with closed_rounds(client, id) as rounds:
        async for round in rounds:
            on_round(round)
    return await client.task(id)


async def list_rounds(client: Client, id: TaskId, first: int = 0) -> list[RoundView]:
    """All rounds of a task that are closed now, from this number on."""
    rounds: list[RoundView] = []
    while True:
        page = await client.rounds(id, first + len(rounds))
        closed = [round for round in page if round.phase in CLOSED]
        rounds += closed
        if len(closed) < PAGE_MAX:
            return rounds


async def explain_round(
    client: Client, id: TaskId, number: int | None = None, *, worker: Address | None = None
) -> RoundExplanation:
    """What each contributor, or only `worker`, has earned. Default: in the last closed round."""
    task = await client.task(id)
    if number is None:
        number = task.round if task.phase in CLOSED else max(0, task.round - 1)
    round = await client.round(id, number)
    income = income_of_round(task.specification, round)
    if worker is not None:
        seats = tuple(seat for seat in income.seats if seat.worker == worker)
        income = replace(income, seats=seats or (unseated(worker),))
    return RoundExplanation(task, round, income)


def plot_task(task: TaskView, rounds: Sequence[RoundView], file_format: str = "png") -> bytes:
    """Closed rounds as a `png`, `svg` or `pdf` file. Raises Invalid(`round_unsettled`)."""
    if not rounds:
        raise Invalid("round_unsettled", "no round of this task is closed yet")
    # Importing matplotlib takes about a second.
    from compute.export.figures import draw_task

    model, asked = task.specification.model, task.specification.rounds
    title = f"{model.kind.name} {'–'.join(map(str, model.layers))}: {len(rounds)} of {asked} rounds"
    is_regression = model.objective is Objective.REGRESSION
    return draw_task(title, rounds, file_format, is_regression, task.best_round)


async def check_draft(client: Client, draft: TaskDraft) -> TaskDraft:
    """The draft with its number of test rows. Raises as `check_shard` and `require_version_2`."""
    task = await count_test_rows(client.blobs, draft.task)
    if version_of(task) > FIRST_SCHEMA:
        await require_version_2(client, "this task")
    return replace(draft, task=task)


def refund_of(status: TransactionStatus) -> Amount | None:
    """None if this transaction has not ended a task."""
    events = status.receipt.events if status.receipt else ()
    return next((event.refunded for event in events if isinstance(event, TaskFinished)), None)


@asynccontextmanager
async def closed_rounds(client: Client, id: TaskId) -> AsyncIterator[AsyncIterator[RoundView]]:
    """All rounds of a task, each when it is settled or voided, until the task has ended."""
    kinds = [kind.__name__ for kind in (RoundSettled, RoundVoided, TaskFinished)]
    # Subscribe before the first request, so that the end of a round is never missed.
    async with client.subscribe_events(kinds, id.hex()) as events:
        rounds = _watch(client, id, events)
        try:
            yield rounds
        finally:
            await rounds.aclose()


async def _watch(
    client: Client, id: TaskId, events: AsyncIterator[Any]
) -> AsyncGenerator[RoundView, None]:
    first = 0
    while True:
        is_finished = (await client.task(id)).is_finished
        for round in await list_rounds(client, id, first):
            yield round
            first = round.round + 1
        if is_finished:
            return
        with trio.move_on_after(LOOK_S):
            await anext(events)
