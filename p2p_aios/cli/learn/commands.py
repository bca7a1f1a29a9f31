"""`aios learn`: submits learning tasks and shows their rounds."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from compute.planning.progress import ending_text, metrics_text
from p2p_aios.cli.blob.files import write_file
from p2p_aios.cli.learn.blobs import base, shard
from p2p_aios.cli.learn.features import features, rows
from p2p_aios.cli.learn.following import follow_task, refusal_lines, result_text
from p2p_aios.cli.learn.new import new
from p2p_aios.cli.learn.plot import plot
from p2p_aios.cli.learn.preview import (
    PUBLIC_ROWS,
    check_version,
    require_version_2,
    tell_terms,
    tell_trust,
)
from p2p_aios.cli.learn.taskfile import read_task
from p2p_aios.cli.learn.tasktext import example_task
from p2p_aios.cli.learn.why import why
from p2p_aios.cli.shell.arguments import IdArgument, checked, parse_id, signing_name
from p2p_aios.cli.shell.display import emit, emit_fields, print_table, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import PluginGroup
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.cli.shell.streams import ends_with_reader
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.ledger.learning.queries import (
    GetRowOffer,
    Rounds,
    RoundView,
    Tasks,
    TaskView,
    get_row_offer,
)
from p2p_aios.scales import PARAMETER_ONE, format_scaled
from p2p_aios.system.terminal import say
from p2p_aios.types.learning import CancelTask
from p2p_aios.types.learning_events import TaskFinished
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, ModelSpec, Objective
from p2p_aios.types.model_records import ModelRecord
from p2p_aios.units import Address, Amount, Hash, format_amount

if TYPE_CHECKING:
    from compute.features.document import FeaturesDocument
    from p2p_aios.sdk.client import Client

app = typer.Typer(
    cls=PluginGroup,
    help="Train a model together with others.",
    no_args_is_help=True,
    add_completion=False,
)


@app.callback()
def group() -> None:
    """Train a model together with others."""


app.command()(new)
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
        say(*text.splitlines())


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

    The base model, the test rows and the features are uploaded first, and become public. The chain
    locks the budget and the price of all rounds. The rest of both comes back at the end.
    `aios learn new` writes the file for a table, and `aios learn example` explains all fields.

    \b
    aios learn example > digits.toml
    aios learn submit digits.toml --key alice --follow
    """
    draft = read_task(file, lambda text: ask(lambda client: _find_parent(client, text, signing)))
    if save is not None:
        from compute.export.folder import check_place

        check_place(save)
    from p2p_aios.sdk.inputs import count_test_rows

    task = ask(lambda client: count_test_rows(client.blobs, draft.task))
    ask(lambda client: check_version(client, task))
    if not current().is_json:
        ask(lambda client: tell_terms(client, task, _address_of(signing)))
    elif task.test_shard is not None:
        warn(PUBLIC_ROWS)
    id = submit(signing, task, draft.uploads)
    if is_followed or save is not None:
        finished = ask(lambda client: follow_task(client, id))
        if finished.score is not None:
            # There is no place beside a pipe, or beside a link such as /dev/stdin.
            beside = file.parent if file.is_file() and not file.is_symlink() else Path()
            _save(id, save or beside / f"model-{id.hex()[:8]}", save is not None)
        elif save is not None:
            raise Invalid("model_untrained", "no round of this task is settled, so it has no model")


def _address_of(signing: Signing) -> Address:
    """It needs no passphrase, so the terms are printed before that is asked for."""
    from p2p_aios.cli.key.keyring import key_address

    return key_address(signing_name(signing.key))


async def _find_parent(
    client: "Client", text: str, signing: Signing
) -> tuple[ModelRecord, "FeaturesDocument | None"]:
    from compute.features.document import decode_features
    from p2p_aios.cli.model.naming import find_record

    await require_version_2(client, "start_from")
    record = await find_record(client, text, _address_of(signing))
    if record.features is None:
        return record, None
    return record, decode_features(await client.get_blob(record.features, DOCUMENT_BYTES_MAX))


def _save(id: Hash, folder: Path, is_required: bool) -> None:
    """Save the model of a finished task. A failure is an error only if the user asked for it."""
    from compute.sdk.models import ModelRequest, save_model

    request = ModelRequest(id)
    try:
        ask(lambda client: save_model(client, request, folder))
    except AiosError as fault:
        warn(f"the model is not saved: {fault.message}. Try `aios model export {id.hex()}` soon")
        if is_required:
            raise
    else:
        # With --json, each line of the output after the first is a round.
        say(f"the model is saved in {folder}", is_aside=current().is_json)


@app.command()
@spread
def cancel(id: IdArgument, signing: Signing) -> None:
    """End your task, and get the rest of its coins back. Its best model so far stays.

    If updates of the current round can be public, that round is still judged and paid.

    \b
    aios learn cancel 3f9c... --key alice
    """
    ask(lambda client: require_version_2(client, "cancelling"))
    sent = submit(signing, CancelTask(Hash(id)))
    if signing.no_wait or current().is_json:
        return
    receipt = ask(lambda client: client.transaction(sent)).receipt
    for event in receipt.events if receipt else ():
        if isinstance(event, TaskFinished):
            say(f"the task has ended, and {format_amount(event.refunded)} AIOS are back")
            return
    locked = format_amount(ask(lambda client: client.task(Hash(id))).remaining)
    say(f"the task ends with its current round. It holds {locked} AIOS; what is left comes back")


@app.command()
def show(id: IdArgument) -> None:
    """Show a task, with its latest model and score, and its best round.

    \b
    aios learn show 3f9c...
    """
    task = ask(lambda client: client.task(Hash(id)))
    is_regression = task.specification.model.objective is Objective.REGRESSION
    emit(task, apart=("best_metrics", "ending", *(("score",) if is_regression else ())))
    if current().is_json:
        return
    more = {"best_metrics": metrics_text(task.best_metrics), "ending": ending_text(task)}
    emit_fields({name: text for name, text in more.items() if text})
    tell_trust(task.specification)
    if task.score is None:
        warn("no round is settled yet: this is still the base model")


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
    if current().is_json:
        emit(tasks, Tasks)
        return
    columns = ("id", "name", "round", "rounds", "phase", "finished", "remaining", "best")
    print_table(columns, [_task_row(task) for task in tasks])


def _task_row(task: TaskView) -> tuple[str, ...]:
    finished = "yes" + (f": {task.ending}" if task.ending else "") if task.is_finished else "no"
    return (
        task.id.hex(),
        task.specification.name or "-",
        str(task.round),
        str(task.specification.rounds),
        task.phase.name.lower(),
        finished,
        f"{format_amount(task.remaining)} AIOS",
        metrics_text(task.best_metrics) or "-",
    )


@app.command()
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
        for line in refusal_lines(view):
            say(f"round {view.round}: {line}")
    if task.best_round is not None:
        say(f"best is round {task.best_round}")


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
