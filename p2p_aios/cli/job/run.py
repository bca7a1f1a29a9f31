"""`aios job run TASK`: a model calculates each row of a file, on the workers of the network."""

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass
from itertools import takewhile
from typing import TYPE_CHECKING, Annotated, Any

import typer
from typer.core import TyperGroup

from compute.engines import TASKS, TaskEntry, list_tasks
from p2p_aios.cli.job.result import tell_notes
from p2p_aios.cli.job.train import train
from p2p_aios.cli.model.options import ModelPositiveOption, ModelThresholdOption
from p2p_aios.cli.shell.arguments import KeyOption, PassphraseOption, checked, is_confirmed, unlock
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import make_command, new_group
from p2p_aios.cli.shell.progress import open_row_progress, open_steps
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import show_amount
from p2p_aios.cli.shell.table_options import FormulasOption, TableReading
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.system.terminal import warn
from p2p_aios.units import Amount, format_amount, parse_amount

if TYPE_CHECKING:
    from compute.sdk.batches import BatchQuote, BatchSummary, BatchTerms, FileBatch

KeptOption = Annotated[
    list[str] | None,
    typer.Option("--keep", metavar="COLUMN", help="Copy this column to the output. Repeatable."),
]


@dataclass(frozen=True, slots=True)
class BatchFlags:
    source: Annotated[
        str, typer.Argument(metavar="INPUT", help="A file, images, or s3://BUCKET/KEY.")
    ]
    model: Annotated[
        str,
        typer.Option(
            "--model",
            metavar="MODEL",
            help="A folder, or OWNER/NAME of Hugging Face.",
        ),
    ]
    out: Annotated[str, typer.Option("--out", "-o", metavar="FILE", help="A file, or s3://….")]
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Replace the output.")] = False
    is_local: Annotated[bool, typer.Option("--local", help="Calculate here, for free.")] = False
    yes: Annotated[bool, typer.Option("--yes", help="Send and pay without asking.")] = False
    price: Annotated[
        str | None,
        typer.Option(metavar="AMOUNT", help="AIOS for 1,000 rows. Default: by work and fees."),
    ] = None
    part_rows: Annotated[
        int | None, typer.Option(metavar="N", help="Rows of a part. Default: about 5 s of work.")
    ] = None
    window: Annotated[
        int | None, typer.Option(metavar="BLOCKS", help="Time limit for a part. Default: by work.")
    ] = None
    key: KeyOption = "default"
    passphrase_file: PassphraseOption = None


def _make_command(task: str, entry: TaskEntry) -> Callable[..., None]:
    def on_texts(
        flags: BatchFlags,
        reading: TableReading,
        kept: KeptOption = None,
        escapes: FormulasOption = True,
    ) -> None:
        text, *others = reading.text or [""]
        if others:
            raise typer.BadParameter("name one column with --text")
        keep, table = tuple(kept or ()), reading.options()
        _run(task, flags, text=text, keep=keep, table=table, escapes_formulas=escapes)

    def with_decision(
        flags: BatchFlags,
        reading: TableReading,
        kept: KeptOption = None,
        escapes: FormulasOption = True,
        positive: ModelPositiveOption = None,
        threshold: ModelThresholdOption = None,
    ) -> None:
        rule = {"positive": positive, "threshold": None if threshold is None else repr(threshold)}
        keep, table = tuple(kept or ()), reading.options()
        _run(task, flags, keep=keep, table=table, escapes_formulas=escapes, **rule)

    def plain(flags: BatchFlags) -> None:
        _run(task, flags)

    if entry.options == "text":
        return spread(on_texts)
    return spread(with_decision) if entry.options == "decision" else spread(plain)


class _TaskGroup(TyperGroup):
    """It looks for the tasks of other packages only when they are listed or used."""

    def list_commands(self, ctx: Any) -> list[str]:
        return list(dict.fromkeys([*super().list_commands(ctx), *list_tasks()]))

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        own = super().get_command(ctx, cmd_name)
        if own is not None or (entry := list_tasks().get(cmd_name)) is None:
            return own
        single = typer.Typer(add_completion=False)
        single.command(cmd_name, help=entry.help)(_make_command(cmd_name, entry))
        return make_command(single, cmd_name)


app = new_group(
    "Let workers run or train a model on a file. Repeat it after an interruption.", _TaskGroup
)
for _name, _entry in TASKS.items():
    app.command(_name, help=_entry.help)(_make_command(_name, _entry))
app.command()(train)


def _run(task: str, flags: BatchFlags, **options: Any) -> None:
    from compute.sdk.batches import BatchTerms, ReadingOptions, open_batch, require_batches

    price = None if flags.price is None else checked(parse_amount)(flags.price)
    key = None if flags.is_local else unlock(flags.key, flags.passphrase_file)
    if key is not None:
        ask(require_batches)  # before a model is downloaded
    named = (task, flags.source, flags.model, flags.out, ReadingOptions(**options))
    with ExitStack() as stack:
        with open_steps() as show:
            opening = open_batch(*named, overwrite=flags.overwrite, on_progress=show)
            batch = stack.enter_context(opening)
        if key is None:
            with _show_rows(batch) as on_rows:
                summary = batch.run_here(on_rows)
        else:
            summary = _buy(batch, key, BatchTerms(price, flags.part_rows, flags.window), flags.yes)
    tell_notes(batch.notes)
    told = asdict(summary)
    for name in ("workers", "struck"):
        addresses = [*map(format_address, told[name])]
        told[name] = addresses if current().is_json else len(addresses)
    told |= {name: show_amount(told[name]) for name in ("paid", "fees", "repeated_cost")}
    is_short = flags.is_local and not current().is_json
    emit_fields(dict(takewhile(lambda pair: not is_short or pair[0] != "parts", told.items())))


def _buy(batch: "FileBatch", key: KeyPair, terms: "BatchTerms", yes: bool) -> "BatchSummary":
    quote = ask(lambda client: batch.quote(client, key.address, terms))
    tell_notes(batch.notes)
    if quote.done_parts == quote.parts:
        warn("No part is left to calculate, so this run sends and pays nothing.")
    else:
        _tell_quote(quote, bool(batch.task.blobs))
        if not yes and not is_confirmed():
            raise Invalid("batch_unconfirmed", "nothing was sent; --yes agrees to this")
    try:
        with _show_rows(batch) as on_rows:
            return ask(lambda client: batch.run(client, key, terms, on_rows))
    except (AiosError, KeyboardInterrupt):
        warn("Repeat the command to go on: nothing paid is lost. `aios job cancel` ends a batch.")
        raise


def _tell_quote(quote: "BatchQuote", has_weights: bool) -> None:
    from compute.sdk.batches import ORDERS_MAX

    ordered, total = quote.parts - quote.unpaid_parts, Amount(quote.payment + quote.fees)
    readers = "All members of this private network" if quote.is_private else "Everybody"
    warn(
        f"Rows: {quote.rows:,}"
        + (f" (bad, and not sent: {quote.bad_rows:,})" if quote.bad_rows else ""),
        f"Parts: {quote.parts:,}" + (f" (ordered earlier: {ordered:,})" if ordered else ""),
        *([f"Workers: {quote.workers}"] if quote.unpaid_parts else []),
        f"Price: about {format_amount(total)} AIOS, of which {format_amount(quote.fees)} are fees"
        if total
        else "Price: nothing more",
        "If a worker is caught cheating, its parts that had passed are ordered and paid again, and "
        f"so is a lost result. This run orders a part at most {ORDERS_MAX} times.",
        f"{readers} can read and keep the model's inputs and its outputs"
        + (", and the model with its weights" if has_weights else "")
        + ". Other columns stay here.",
    )


@contextmanager
def _show_rows(batch: "FileBatch") -> Iterator[Callable[[int, int], None]]:
    """A bar on a terminal, and a line for each tenth in a log."""
    shown = {0}

    def show(done: int, rows: int) -> None:
        tell_notes(batch.notes)
        bar(done, rows)
        if not (sys.stderr.isatty() or current().is_json or 10 * done // rows in shown):
            shown.add(10 * done // rows)
            warn(f"{done:,} of {rows:,} rows are done")

    with open_row_progress("calculating") as bar:
        yield show
