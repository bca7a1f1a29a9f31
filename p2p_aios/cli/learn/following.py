"""`aios learn follow`: prints the rounds of a task, with who earned what, and why."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from compute.planning.progress import closed_rounds, ending_text, metrics_text, refusal_text
from p2p_aios.cli.shell.display import emit, score_text, short_address
from p2p_aios.cli.shell.session import current
from p2p_aios.ledger.learning.queries import RoundView, TaskView
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.system.terminal import say
from p2p_aios.types.model import ModelSpec, Objective
from p2p_aios.units import AIOS, Amount, Hash, format_amount

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

NAMED_MAX: Final = 5
"""Contributors that are named on a line."""


async def follow_task(client: "Client", id: Hash) -> TaskView:
    """Print all rounds of a task when they are closed. Returns the task when it has ended."""
    model, told = (await client.task(id)).specification.model, 0
    async with closed_rounds(client, id) as rounds:
        async for round in rounds:
            _tell_round(round, model)
            told = round.round + 1
    task = await client.task(id)
    if not current().is_json:
        _tell_end(task, told)
    return task


def result_text(round: RoundView, model: ModelSpec) -> str:
    """The score and the metrics of a round."""
    if round.score is None:
        return "-"
    if model.objective is Objective.REGRESSION:
        return metrics_text(round.metrics) or f"scored on {round.score.rows} rows"
    others = metrics_text(tuple(metric for metric in round.metrics if metric.name != "accuracy"))
    return score_text(round.score) + (f", {others}" if others else "")


def refusal_lines(round: RoundView) -> Iterator[str]:
    for seat in round.seats:
        if seat.refusal is not None:
            yield f"{short_address(seat.worker)} declined: {refusal_text(seat.refusal)}"


def some_of(entries: list[str]) -> str:
    rest = len(entries) - NAMED_MAX
    return ", ".join(entries[:NAMED_MAX]) + (f" and {rest} others" if rest > 0 else "")


def _tell_round(round: RoundView, model: ModelSpec) -> None:
    if current().is_json:
        emit(round)
        return
    if round.score is None or round.phase is RoundPhase.VOIDED:
        result = f"no new model: {round.code}"
    else:
        result = result_text(round, model)
    paid = [seat.paid for seat in round.seats if seat.paid]
    if paid:
        total = format_amount(Amount(sum(paid)))
        result += f", {total} AIOS for {len(paid)} of {len(round.seats)} contributors"
    below = (" " * 10 + line for line in (*_incomes(round), *refusal_lines(round)))
    say(f"{round.closed:>8}  round {round.round}: {result}", *below)


def _incomes(round: RoundView) -> list[str]:
    """A line for each reason, with the contributors and their payments."""
    groups: dict[str, list[str]] = {}
    for seat in sorted(round.seats, key=lambda seat: -seat.paid):
        if seat.refusal is None:
            paid = f" {seat.paid / AIOS:,.2f}" if seat.paid else ""
            groups.setdefault(seat.reason or "", []).append(short_address(seat.worker) + paid)
    return [f"{code}: {some_of(entries)}" for code, entries in groups.items()]


def _tell_end(task: TaskView, told: int) -> None:
    asked = task.specification.rounds
    early = "" if told == asked else f" after {told} of {asked} rounds"
    early += f" ({ending_text(task)})" if task.ending else ""
    if task.score is None:
        # Its model is still the base model.
        say(f"finished{early}: no round was settled, so there is no trained model")
        return
    if task.best_metrics:
        say(f"best is round {task.best_round}: {metrics_text(task.best_metrics)}")
    say(f"finished{early}; `aios model export {task.id.hex()} -o FOLDER` saves the model")
