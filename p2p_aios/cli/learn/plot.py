"""`aios learn plot`: the course of a task as a picture."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.blob.files import write_file
from p2p_aios.cli.shell.arguments import IdArgument
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.pictures import picture_format
from p2p_aios.cli.shell.session import ask
from p2p_aios.errors import Invalid
from p2p_aios.types.model import Objective
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from p2p_aios.ledger.learning.queries import RoundView, TaskView
    from p2p_aios.sdk import Client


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
    file_format = picture_format(out)
    task, rounds = ask(lambda client: _read(client, Hash(id)))
    if not rounds:
        raise Invalid("round_unsettled", "no round of this task is closed yet")
    # Importing matplotlib takes about a second.
    from p2p_aios.cli.learn.figure import draw_task

    spec = task.specification
    shape = "–".join(map(str, spec.model.layers))
    title = f"{spec.model.kind.name} {shape}: {len(rounds)} of {spec.rounds} rounds"
    is_regression = spec.model.objective is Objective.REGRESSION
    write_file(out, draw_task(title, rounds, file_format, is_regression, task.best_round))
    emit_fields({"file": str(out), "rounds": len(rounds)})


async def _read(client: "Client", id: Hash) -> "tuple[TaskView, list[RoundView]]":
    """The task, and all its closed rounds."""
    task = await client.task(id)
    rounds: list[RoundView] = []
    while True:
        page = await client.rounds(id, len(rounds))
        rounds += [each for each in page if each.closed is not None]
        if len(page) < PAGE_MAX:
            return task, rounds
