"""How a task goes: its rounds as they close, and what to say about them."""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any, Final

from p2p_aios.ledger.learning.queries import RoundView, TaskView
from p2p_aios.ledger.learning.records import Ending, RoundPhase
from p2p_aios.system.terminal import escape
from p2p_aios.types.learning import METRIC_ONE, ModelMetrics, SeatRefusal
from p2p_aios.types.learning_events import RoundSettled, RoundVoided, TaskFinished
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

LOOK_S: Final = 5.0
"""Longest wait for an event. After that, the task is requested again."""
CLOSED: Final = (RoundPhase.SETTLED, RoundPhase.VOIDED)
_METRIC_FORMS: Final = {"auc": "AUC {:.3f}", "f1": "F1 {:.3f}", "r2": "R² {:.3f}"}
_ENDINGS: Final[dict[str, str]] = {
    Ending.CANCELLED: "its submitter has cancelled it",
    Ending.STOPPED_EARLY: "the last rounds brought no better model",
    Ending.NO_WORKERS: "too few contributors took part",
    "task_unfit": "the validators cannot use its model or its test rows",
    "task_displaced": "another task took its place",
}
REASONS: Final = {
    "earned": "The model became better by the update.",
    "harmful": "Without the update, the model would be better.",
    "left_out": "The model is better without the update, so the update is not in it.",
    "no_gain": "The update neither helped nor harmed.",
    "no_change": "Nothing of the update is in the model: it was zero, the aggregation left it "
    "out, or it did a little harm that may be chance.",
    "repeats_earlier_work": "The update can be made from published updates and models, without any "
    "data.",
    "model_not_better": "The new model is not better than the best earlier one, so nobody earned "
    "anything.",
    "repays_earlier_harm": "The update was good, but the contributor has harmed the model before. "
    "Its payment is used for this first.",
    "not_seated": "The account was not drawn for this round.",
    "seat_declined": "The contributor has said that it does not train in this round.",
    "update_uncommitted": "The contributor did not commit to an update in time.",
    "update_unrevealed": "The contributor committed to an update, but did not reveal it.",
    "blocks_full": "The contributor could not reveal its update, because the blocks were full.",
    "update_unavailable": "The validators could not fetch the update.",
    "update_malformed": "The file is not an update.",
    "update_misshapen": "The update has another number of parameters than the model.",
    "update_non_finite": "The update contains NaN or infinity.",
    "update_out_of_range": "A value in the update is beyond the limit of the task.",
    "update_oversized": "The file is larger than any update of this model.",
    "update_duplicate": "The update is equal to that of an earlier seat.",
    "too_few_updates": "There were too few updates for a new model. Accepted ones are paid "
    "equally.",
    "no_test_rows": "None of the secret test rows could be used. Accepted updates are paid "
    "equally.",
    "no_quorum": "The validators did not agree in time, so the round has no result.",
    "task_unfit": "The model or the test data of the task cannot be used. Accepted updates are "
    "paid equally.",
    "task_cancelled": "The submitter ended the task before any update was public.",
    "task_displaced": "Another task took the place of this one. Updates that were already public "
    "are paid equally.",
}
"""What the reason codes of seats mean (`ledger.learning.reasons`)."""


@asynccontextmanager
async def closed_rounds(client: "Client", id: Hash) -> AsyncIterator[AsyncIterator[RoundView]]:
    """All rounds of a task, each when it is settled or voided, until the task has ended.

    async with closed_rounds(client, id) as rounds:
        async for round in rounds: ...
    """
    kinds = [kind.__name__ for kind in (RoundSettled, RoundVoided, TaskFinished)]
    # Subscribe before the first request, so that the end of a round is never missed.
    async with client.subscribe_events(kinds, id.hex()) as events:
        rounds = _watch(client, id, events)
        try:
            yield rounds
        finally:
            await rounds.aclose()


async def _watch(
    client: "Client", id: Hash, events: AsyncIterator[Any]
) -> AsyncGenerator[RoundView, None]:
    # Imported here, because help and completion do not need trio.
    import trio

    first = 0
    while True:
        is_finished = (await client.task(id)).is_finished
        closed = [round for round in await client.rounds(id, first) if round.phase in CLOSED]
        for round in closed:
            yield round
            first = round.round + 1
        if len(closed) == PAGE_MAX:
            continue
        if is_finished:
            return
        with trio.move_on_after(LOOK_S):
            await anext(events)


def metrics_text(metrics: ModelMetrics) -> str:
    """Such as `accuracy 85.3 %, AUC 0.907, F1 0.662`. Empty for a task of version 1."""
    return ", ".join(_metric_text(metric.name, metric.value / METRIC_ONE) for metric in metrics)


def refusal_text(refusal: SeatRefusal) -> str:
    """The cause that a contributor gave. Its words cannot steer a terminal."""
    return escape(refusal.code + (f": {refusal.detail}" if refusal.detail else ""))


def ending_text(task: TaskView) -> str:
    """Why a task ends before its last round. Empty if it does not, or if the chain has no cause."""
    return "" if task.ending is None else _ENDINGS.get(task.ending, task.ending)


def _metric_text(name: str, value: float) -> str:
    if name == "accuracy":
        return f"accuracy {100 * value:.1f} %"
    if name == "rmse":
        return f"RMSE {value:,.0f}" if value >= 1000 else f"RMSE {value:.4g}"
    return (
        _METRIC_FORMS[name].format(value)
        if name in _METRIC_FORMS
        else f"{escape(name)} {value:.4g}"
    )
