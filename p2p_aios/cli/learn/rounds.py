"""`aios learn rounds`, `follow` and `plot`: the rounds of a task, with who earned what."""

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from compute.export.descriptions import ending_text, metrics_text, refusal_text, short_address
from p2p_aios.cli.blob.files import write_file
from p2p_aios.cli.shell.arguments import IdArgument
from p2p_aios.cli.shell.display import emit, emit_fields, print_table, score_text
from p2p_aios.cli.shell.pictures import picture_format
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.streams import ends_with_reader
from p2p_aios.codec.cid import format_cid
from p2p_aios.ledger.learning.queries import Rounds, RoundView, TaskView
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.scales import PARAMETER_ONE, format_scaled
from p2p_aios.system.terminal import say
from p2p_aios.types.model import ModelSpec, Objective
from p2p_aios.units import AIOS, Amount, Hash, format_amount

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

NAMED_MAX: Final = 5
"""Contributors that are named on a line."""


def rounds(
    id: IdArgument,
    first: Annotated[int, typer.Option(min=0, help="First round to show.")] = 0,
) -> None:
    """List the rounds of a task, at most 100 at a time.

    \b
    aios learn rounds 3f9c... --json
    """
    views = ask(lambda client: client.rounds(Hash(id), first))
    if current().is_json:
        emit(views, Rounds)
        return
    task = ask(lambda client: client.task(Hash(id)))
    columns = ("round", "phase", "score", "loss of a row", "paid", "aggregate")
    print_table(columns, [_round_row(view, task.specification.model) for view in views])
    for view in views:
        for line in _refusal_lines(view):
            say(f"round {view.round}: {line}")
    if task.best_round is not None:
        say(f"best is round {task.best_round}")


def follow(id: IdArgument) -> None:
    """Print all rounds of a task, also the next ones, until it is finished.

    \b
    aios learn follow 3f9c...
    """
    with ends_with_reader():
        ask(lambda client: tell_rounds(client, Hash(id)))


def plot(
    id: IdArgument,
    out: Annotated[
        Path, typer.Option("--out", "-o", help="File to write: .png, .svg or .pdf.")
    ] = Path("curve.png"),
) -> None:
    """Draw accuracy or RMSE, loss and payments by round, and mark refused updates.

    \b
    aios learn plot 3f9c... -o curve.png
    aios learn plot 3f9c... -o curve.svg
    """
    from compute.sdk.learning import list_rounds, plot_task

    async def read(client: "Client") -> tuple[TaskView, list[RoundView]]:
        return await client.task(Hash(id)), await list_rounds(client, Hash(id))

    file_format = picture_format(out)
    task, closed = ask(read)
    write_file(out, plot_task(task, closed, file_format))
    emit_fields({"file": str(out), "rounds": len(closed)})


async def tell_rounds(client: "Client", id: Hash) -> TaskView:
    """Print all rounds of a task when they are closed. Returns the task when it has ended."""
    from compute.sdk.learning import follow_task

    model, told = (await client.task(id)).specification.model, []

    def tell(round: RoundView) -> None:
        _tell_round(round, model)
        told.append(round.round)

    task = await follow_task(client, id, tell)
    if not current().is_json:
        _tell_end(task, len(told))
    return task


def result_text(round: RoundView, model: ModelSpec) -> str:
    """The score and the metrics of a round."""
    if round.score is None:
        return "-"
    if model.objective is Objective.REGRESSION:
        return metrics_text(round.metrics) or f"scored on {round.score.rows} rows"
    others = metrics_text(tuple(metric for metric in round.metrics if metric.name != "accuracy"))
    return score_text(round.score) + (f", {others}" if others else "")


def _refusal_lines(round: RoundView) -> Iterator[str]:
    for seat in round.seats:
        if seat.refusal is not None:
            yield f"{short_address(seat.worker)} declined: {refusal_text(seat.refusal)}"


def some_of(entries: list[str]) -> str:
    rest = len(entries) - NAMED_MAX
    return ", ".join(entries[:NAMED_MAX]) + (f" and {rest} others" if rest > 0 else "")


def _round_row(round: RoundView, model: ModelSpec) -> tuple[str, ...]:
    score, paid = round.score, Amount(sum(seat.paid for seat in round.seats))
    return (
        str(round.round),
        round.phase.name.lower(),
        result_text(round, model),
        "-" if score is None else format_scaled(score.loss // max(1, score.rows), PARAMETER_ONE),
        f"{format_amount(paid)} AIOS",
        "-" if round.aggregate is None else format_cid(round.aggregate),
    )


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
    below = (" " * 10 + line for line in (*_incomes(round), *_refusal_lines(round)))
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
