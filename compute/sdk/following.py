"""Reads a task and its closed rounds, now or as they come. `learning` offers them to programs."""

from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from typing import Any, Final

import trio

from compute.features.document import FeaturesDocument
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.ledger.learning.approvals import TaskSites, list_task_sites
from p2p_aios.ledger.learning.queries import GetTask, RoundView, TaskView
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.sdk import Client
from p2p_aios.types.aggregation import MEANS, AggregationRule
from p2p_aios.types.learning import SubmitTask, TaskId
from p2p_aios.types.learning_events import RoundSettled, RoundVoided, TaskFinished
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, ModelSpec
from p2p_aios.types.transaction import transaction_id
from p2p_aios.types.views import PAGE_MAX, TransactionStatus
from p2p_aios.types.workload import is_screened
from p2p_aios.units import Address

__all__: list[str] = []

LOOK_S: Final = 5.0
"""Longest wait for an event. After that, the task is requested again."""
CLOSED: Final = (RoundPhase.SETTLED, RoundPhase.VOIDED)


async def list_rounds(client: Client, id: TaskId, first: int = 0) -> list[RoundView]:
    """All rounds of a task that are closed now, from this number on."""
    rounds: list[RoundView] = []
    while True:
        page = await client.rounds(id, first + len(rounds))
        closed = [round for round in page if round.phase in CLOSED]
        rounds += closed
        if len(closed) < PAGE_MAX:
            return rounds


async def list_sites(client: Client, task: TaskView) -> TaskSites:
    """Who could take part, who has decided, and for whom the task waits. Empty before version 3."""
    return await client.read(list_task_sites, GetTask(task.id)) if task.version >= 3 else ()


@asynccontextmanager
async def closed_rounds(
    client: Client,
    id: TaskId,
    on_wait: Callable[[TaskView], None] = lambda _: None,
    on_sites: Callable[[TaskSites], None] = lambda _: None,
) -> AsyncIterator[AsyncIterator[RoundView]]:
    """All rounds of a task, each when it is settled or voided, until the task has ended."""
    kinds = [kind.__name__ for kind in (RoundSettled, RoundVoided, TaskFinished)]
    # Subscribe before the first request, so that the end of a round is never missed.
    async with client.subscribe_events(kinds, id.hex()) as events:
        rounds = _watch(client, id, events, on_wait, on_sites)
        try:
            yield rounds
        finally:
            await rounds.aclose()


async def _watch(
    client: Client,
    id: TaskId,
    events: AsyncIterator[Any],
    on_wait: Callable[[TaskView], None],
    on_sites: Callable[[TaskSites], None],
) -> AsyncGenerator[RoundView]:
    first, announced, quiet_round = 0, None, None
    while True:
        task = await client.task(id)
        for round in await list_rounds(client, id, first):
            yield round
            first = round.round + 1
        # Every round is open for a moment. That is no news.
        is_waiting = task.phase is RoundPhase.OPEN and task.round == quiet_round
        if is_waiting or task.is_finished or not task.round:
            on_sites(sites := await list_sites(client, task))
            announced = task.round if any(site.is_awaited for site in sites) else announced
        if task.is_finished:
            return
        if is_waiting and task.round != announced:
            announced = task.round
            on_wait(task)
        with trio.move_on_after(LOOK_S) as look:
            await anext(events)
        quiet_round = task.round if look.cancelled_caught else None


async def read_signed(client: Client, id: TaskId) -> TaskView:
    """Read a task with purpose and table, if the node has the transaction. Its id proves them."""
    task = await client.task(id)
    with suppress(Invalid, Unavailable):
        body = (await client.request("tx.get", TransactionStatus, id=id.hex())).transaction.body
        if transaction_id(body) == id and isinstance(body.action, SubmitTask):
            return replace(task, specification=body.action)
    return task


async def find_described(client: Client, spec: SubmitTask) -> FeaturesDocument | ModelSpec:
    """The features, which name the classes. If they are gone or broken, only the model."""
    if spec.features is not None:
        from compute.features.api import decode_features

        with suppress(AiosError):
            return decode_features(await client.get_blob(spec.features, DOCUMENT_BYTES_MAX))
    return spec.model


async def explain_no_change(
    client: Client, task: TaskView, round_: RoundView, worker: Address
) -> str:
    """The chain has one code for all causes. The update and the task's terms tell them apart."""
    from compute.exact.parameters import read_model

    spec, doubt = task.specification, " (unless it was zero)"
    update = next(seat.update for seat in round_.seats if seat.worker == worker)
    if update is not None and spec.masking is None:
        with suppress(AiosError):
            if not read_model(await client.get_blob(update), spec.model).any():
                return "its update was zero"
            doubt = ""
    if spec.guarantee and round_.previous is None and round_.aggregate == round_.base:
        return "the round kept the start of the task, because its result was no better"
    by_rule = f"the rule {spec.aggregation.rule.name.lower()} gave its update no part"
    if not is_screened(spec.aggregation, spec.model):
        return by_rule + doubt
    may_select = spec.aggregation.rule not in (*MEANS, AggregationRule.CENTERED_CLIPPING)
    has_majority = any(2 * s.weight >= sum(o.weight for o in round_.seats) for s in round_.seats)
    other = f"{by_rule}, or " if may_select or (has_majority and task.version < 3) else ""
    return other + (
        f"screening left its update out{doubt}: the model was better without it, but by so little "
        "that it may be chance. That often happens to honest updates, and costs nothing"
    )
