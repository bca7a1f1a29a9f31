"""`aios learn`: submits learning tasks and shows their rounds."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from compute.cli.learn.blobs import base, shard
from compute.cli.learn.features import features, rows
from compute.cli.learn.following import follow_task
from compute.cli.learn.plot import plot
from compute.cli.learn.task_features import remember_features
from compute.cli.learn.taskfile import TaskDraft, example_task, read_task
from compute.cli.learn.why import why
from p2p_aios.cli.blob.files import write_file
from p2p_aios.cli.shell.arguments import IdArgument, checked, parse_id
from p2p_aios.cli.shell.display import emit, emit_fields, emit_table, print_table, score_text, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import PluginGroup
from p2p_aios.cli.shell.scales import PARAMETER_ONE, format_scaled
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.cli.shell.streams import ends_with_reader
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.ledger.learning.queries import GetRowOffer, Rounds, RoundView, Tasks, get_row_offer
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import is_exact
from p2p_aios.units import Amount, Hash, format_amount

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

ROWS_FEW: Final = 100
"""With fewer test rows in a round, many honest updates of a usual task seem to do harm."""

app = typer.Typer(
    cls=PluginGroup,
    help="Train a model together with others.",
    no_args_is_help=True,
    add_completion=False,
)


@app.callback()
def group() -> None:
    """Train a model together with others."""


app.command()(features)
app.command()(rows)
app.command()(base)
app.command()(shard)


@app.command()
def example(
    out: Annotated[
        Path | None, typer.Option("--out", "-o", help="File to write. Default: standard output.")
    ] = None,
) -> None:
    """Print an example of a task file, with all fields and their defaults.

    \b
    aios learn example > task.toml
    """
    text = example_task()
    if out is not None:
        write_file(out, text.encode())
        emit_fields({"file": str(out)})
    elif current().is_json:
        emit_fields({"toml": text})
    else:
        print(text, end="")


@app.command("submit")
@spread
def submit_task(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Task file, in TOML or JSON.")],
    signing: Signing,
    is_followed: Annotated[
        bool,
        typer.Option("--follow", "-f", help="Print each round, and save the model at the end."),
    ] = False,
    save: Annotated[
        Path | None,
        typer.Option(
            metavar="FOLDER",
            help="Follow the task, and save its model here. Default: beside the task file.",
        ),
    ] = None,
) -> None:
    """Submit a learning task from a file. Its id is the id of the transaction.

    The base model and the test shard are uploaded first. The chain locks the budget and the price
    of all rounds. The rest of both comes back at the end. `aios learn example` prints an example of
    the file, which explains all fields.

    \b
    aios learn example > digits.toml
    aios learn submit digits.toml --key alice --follow
    """
    draft = read_task(file)
    if save is not None:
        from compute.export.folder import check_place

        check_place(save)
    if not current().is_json:
        ask(lambda client: _tell_escrow(client, draft.task))
        _tell_trust(draft.task)
    id = submit(signing, draft.task, draft.uploads)
    if draft.features is not None:
        remember_features(id, draft.features)
    if is_followed or save is not None:
        finished = ask(lambda client: follow_task(client, id))
        if finished.score is not None:
            # There is no place beside a pipe, or beside a link such as /dev/stdin.
            beside = file.parent if file.is_file() and not file.is_symlink() else Path()
            _save(id, draft, save or beside / f"model-{id.hex()[:8]}", save is not None)
        elif save is not None:
            raise Invalid("model_untrained", "no round of this task is settled, so it has no model")


def _save(id: Hash, draft: TaskDraft, folder: Path, is_required: bool) -> None:
    """Save the model of a finished task. A failure is an error only if the user asked for it."""
    from compute.cli.model.saving import ModelRequest, save_model

    request = ModelRequest(id, draft.features)
    try:
        ask(lambda client: save_model(client, request, folder))
    except AiosError as fault:
        warn(f"the model is not saved: {fault.message}. Try `aios model export {id.hex()}` soon")
        if is_required:
            raise
    else:
        # With --json, each line of the output after the first is a round.
        typer.echo(f"the model is saved in {folder}", err=current().is_json)


async def _tell_escrow(client: "Client", task: SubmitTask) -> None:
    """Print how much a task locks, before it is submitted."""
    from p2p_aios.ledger.learning.pricing import round_price, task_escrow

    params = await client.params()
    offers = [await client.read(get_row_offer, GetRowOffer(id)) for id in task.examiners]
    for_rows, price = sum(each.terms.price for each in offers), round_price(params, task)
    locked = task_escrow(params, task) + task.rounds * for_rows
    examiners = f", {format_amount(Amount(for_rows))} for examiners" if offers else ""
    typer.echo(
        f"this locks {format_amount(Amount(locked))} AIOS: {format_amount(task.budget)} for "
        f"contributors{examiners} and {format_amount(price)} for validators in each of "
        f"{task.rounds} rounds; the rest comes back at the end",
        err=True,
    )


def _tell_trust(task: SubmitTask) -> None:
    """Print what the scores of a task are worth."""
    count = len(task.examiners)
    typer.echo(
        f"examined by {count}: the test rows of a round are secret until the updates are fixed"
        if count
        else "public test rows: everybody can read them, and contributors can train on them",
        err=True,
    )
    if task.test_rows < ROWS_FEW:
        typer.echo(
            f"only {task.test_rows} test rows in a round: chance decides which updates are paid",
            err=True,
        )
    if not is_exact(task.model):
        typer.echo("not replayable: a PyTorch module has no exact scores", err=True)


@app.command()
def show(id: IdArgument) -> None:
    """Show a task, with its latest model and score.

    \b
    aios learn show 3f9c...
    """
    task = ask(lambda client: client.task(Hash(id)))
    emit(task)
    if current().is_json:
        return
    _tell_trust(task.specification)
    if task.score is None:
        typer.echo("no round is settled yet: this is still the base model", err=True)


@app.command()
def offer(id: IdArgument) -> None:
    """Show an offer of secret test rows: their number, their price, and how many are used.

    \b
    aios learn offer 3f9c...
    """
    emit(ask(lambda client: client.read(get_row_offer, GetRowOffer(Hash(id)))))


@app.command("list")
def list_all(
    after: Annotated[
        str | None, typer.Option(help="Start after this id, the last one of the previous page.")
    ] = None,
) -> None:
    """List learning tasks, at most 100 at a time.

    \b
    aios learn list
    """
    last = None if after is None else checked(parse_id)(after)
    tasks = ask(lambda client: client.tasks(last))
    columns = ("id", "round", "specification.rounds", "phase", "is_finished", "remaining")
    emit_table(tasks, Tasks, columns)


@app.command()
def rounds(
    id: IdArgument,
    first: Annotated[int, typer.Option(min=0, help="First round to show.")] = 0,
) -> None:
    """List the rounds of a task, at most 100 at a time.

    \b
    aios learn rounds 3f9c... --json
    """
    found = ask(lambda client: client.rounds(Hash(id), first))
    if current().is_json:
        emit(found, Rounds)
        return
    columns = ("round", "phase", "score", "loss of a row", "paid", "aggregate")
    print_table(columns, [_row(each) for each in found])


def _row(round: RoundView) -> tuple[str, ...]:
    score, paid = round.score, Amount(sum(seat.paid for seat in round.seats))
    return (
        str(round.round),
        round.phase.name.lower(),
        "-" if score is None else score_text(score),
        "-" if score is None else format_scaled(score.loss // max(1, score.rows), PARAMETER_ONE),
        f"{format_amount(paid)} AIOS",
        "-" if round.aggregate is None else format_cid(round.aggregate),
    )


@app.command()
def follow(id: IdArgument) -> None:
    """Print all rounds of a task, also the next ones, until it is finished.

    \b
    aios learn follow 3f9c...
    """
    with ends_with_reader():
        ask(lambda client: follow_task(client, Hash(id)))


app.command()(plot)
app.command()(why)
