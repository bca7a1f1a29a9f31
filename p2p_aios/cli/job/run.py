"""`aios job run TASK`: a model calculates each row of a file, on the workers of the network."""

import shlex
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import asdict, dataclass
from itertools import takewhile
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer
from typer.core import TyperGroup

from compute.engines import TASKS, TaskEntry, list_tasks
from p2p_aios.cli.job.confidential import ConfidentialFlags, describe_dispute, dispute_fields
from p2p_aios.cli.job.finished import save_finished
from p2p_aios.cli.job.options import MaxCostOption, QuoteOption, check_quoting, parse_coins
from p2p_aios.cli.job.result import describe_quota, quote_fields, tell_notes
from p2p_aios.cli.job.train import train
from p2p_aios.cli.model.options import (
    InputColumnsOption,
    ModelPositiveOption,
    ModelThresholdOption,
    split_columns,
)
from p2p_aios.cli.shell.arguments import KeyOption, PassphraseOption, is_confirmed, unlock
from p2p_aios.cli.shell.bases import DraftOption
from p2p_aios.cli.shell.display import emit_either, emit_fields
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import make_command, new_group
from p2p_aios.cli.shell.progress import open_phases
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import show_amount
from p2p_aios.cli.shell.table_options import FormulasOption, TableReading
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.system.terminal import warn
from p2p_aios.units import Amount, Hash, format_amount

if TYPE_CHECKING:
    from compute.sdk.batches import BatchQuote, BatchSummary, BatchTerms, FileBatch

_ONLY_PUBLIC: Final = ("audited_parts", "unaudited_parts")
_ONLY_CONFIDENTIAL: Final = ("key_file", "checked_rows", "compared_rows", "disputes")
KeptOption = Annotated[
    list[str] | None,
    typer.Option("--keep", metavar="COLUMN", help="Copy this column to the output. Repeatable."),
]


@dataclass(frozen=True, slots=True)
class BatchFlags:
    sources: Annotated[
        list[str],
        typer.Argument(metavar="INPUT...", help="Files, a folder of tables or images, or s3://…."),
    ]
    model: Annotated[
        str,
        typer.Option(
            "--model",
            metavar="MODEL",
            help="A folder, an ONNX file, or OWNER/NAME of Hugging Face. For chats also a GGUF "
            "file, or OWNER/NAME:TYPE.",
        ),
    ]
    out: Annotated[str, typer.Option("--out", "-o", metavar="FILE", help="A file, or s3://….")]
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Replace the output.")] = False
    is_local: Annotated[bool, typer.Option("--local", help="Calculate here, for free.")] = False
    yes: Annotated[bool, typer.Option("--yes", help="Send and pay without asking.")] = False
    is_quote: QuoteOption = False
    max_cost: MaxCostOption = None
    price: Annotated[
        str | None,
        typer.Option(metavar="AMOUNT", help="AIOS for 1,000 rows. Default: by work and fees."),
    ] = None
    part_rows: Annotated[
        int | None, typer.Option(metavar="N", help="Rows of a part. Default: by work.")
    ] = None
    window: Annotated[
        int | None, typer.Option(metavar="BLOCKS", help="Time limit for a part. Default: by work.")
    ] = None
    key: KeyOption = "default"
    passphrase_file: PassphraseOption = None


def _make_command(task: str, entry: TaskEntry) -> Callable[..., None]:
    def on_texts(
        flags: BatchFlags,
        secrecy: ConfidentialFlags,
        reading: TableReading,
        kept: KeptOption = None,
        escapes: FormulasOption = True,
    ) -> None:
        text, *others = reading.text or [""]
        if others:
            raise typer.BadParameter("name one column with --text")
        keep, table = tuple(kept or ()), reading.options()
        _run(task, flags, secrecy, text=text, keep=keep, table=table, escapes_formulas=escapes)

    def with_decision(
        flags: BatchFlags,
        secrecy: ConfidentialFlags,
        reading: TableReading,
        kept: KeptOption = None,
        escapes: FormulasOption = True,
        positive: ModelPositiveOption = None,
        threshold: ModelThresholdOption = None,
        columns: InputColumnsOption = None,
    ) -> None:
        rule = {"positive": positive, "threshold": None if threshold is None else repr(threshold)}
        keep, table = tuple(kept or ()), reading.options()
        _run(
            task,
            flags,
            secrecy,
            keep=keep,
            table=table,
            escapes_formulas=escapes,
            columns=split_columns(columns),
            **rule,
        )

    def with_draft(
        flags: BatchFlags, secrecy: ConfidentialFlags, draft: DraftOption = None
    ) -> None:
        if draft is not None and not flags.is_local:
            raise typer.BadParameter("--draft needs --local; each worker chooses its own")
        _run(task, flags, secrecy, draft)

    def plain(flags: BatchFlags, secrecy: ConfidentialFlags) -> None:
        _run(task, flags, secrecy)

    if task == "chat":
        return spread(with_draft)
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


def _run(
    task: str,
    flags: BatchFlags,
    secrecy: ConfidentialFlags,
    draft: str | None = None,
    **options: Any,
) -> None:
    from compute.sdk.batches import BatchTerms, ReadingOptions, open_batch

    check_quoting(is_quote=flags.is_quote, is_local=flags.is_local)
    price, max_cost = parse_coins(flags.price), parse_coins(flags.max_cost)
    terms = BatchTerms(price, flags.part_rows, flags.window, max_cost, secrecy.terms())
    key = None if flags.is_local else unlock(flags.key, flags.passphrase_file)
    if key is not None:
        ask(lambda client: client.chain())  # Without a node, no model is downloaded.
    named = (task, flags.sources, flags.model, flags.out, ReadingOptions(**options))
    with ExitStack() as stack:
        with open_phases("opening the input and the model") as phases:
            opening = open_batch(*named, overwrite=flags.overwrite, on_progress=phases.show)
            batch = stack.enter_context(opening)
        if key is None:
            with _show_progress(batch, "checking the input") as on_rows:
                summary = batch.run_here(on_rows, draft)
            _tell_summary(summary, None)
        elif flags.is_quote:
            _tell_quote(_quote(batch, key, terms, price_only=True), terms)
        else:
            _tell_summary(_buy(batch, key, terms, flags), batch.id)


def _quote(
    batch: "FileBatch", key: KeyPair, terms: "BatchTerms", *, price_only: bool
) -> "BatchQuote":
    with _show_progress(batch, "asking for the price"):
        return ask(lambda client: batch.quote(client, key.address, terms, price_only=price_only))


def _buy(
    batch: "FileBatch", key: KeyPair, terms: "BatchTerms", flags: BatchFlags
) -> "BatchSummary":
    from compute.sdk.buying.confidential.advice import CHECKING_ADVICE
    from compute.sdk.buying.journal import is_cancel_waiting

    with _saving_rows(batch, key, flags.out):
        quote = _quote(batch, key, terms, price_only=False)
    if quote.done_parts == quote.parts:
        warn("No part is left to calculate, so this run sends and pays nothing.")
    else:
        id = quote.batch if flags.yes else _lasting_id(quote)
        warn(*_describe_quote(quote, terms, id))
        if not flags.yes and not is_confirmed():
            raise Invalid("batch_unconfirmed", "nothing was sent; --yes agrees to this")
        if quote.batch and not id:
            warn(f"Batch: {quote.batch.hex()}")
    try:
        with (
            _saving_rows(batch, key, flags.out),
            _show_progress(batch, "sending the first parts", quote.quota_wait_s) as on_rows,
        ):
            return ask(lambda client: batch.run(client, key, terms, on_rows))
    except BaseException:
        if not is_cancel_waiting(flags.out, key.address):
            warn(
                "Repeat the command to go on: nothing paid is lost. `aios job cancel "
                f"{shlex.quote(flags.out)}` ends the batch, and writes its finished rows."
            )
            if quote.confidential:
                warn(CHECKING_ADVICE)
        raise


@contextmanager
def _saving_rows(batch: "FileBatch", key: KeyPair, out: str) -> Iterator[None]:
    """Write the finished rows after an error, which stays the one that is reported."""
    from compute.sdk.buying.journal import is_cancel_waiting

    try:
        yield
    except (AiosError, OSError) as fault:
        # `aios job cancel` waits for the journal, and writes the rows itself.
        if not is_cancel_waiting(out, key.address):
            finished = save_finished(lambda _: nullcontext(batch))
            if finished and isinstance(fault, AiosError):
                fault.details["finished"] = finished
        raise


def _lasting_id(quote: "BatchQuote") -> Hash | None:
    """The id of a confidential batch follows from a key, which only its first order keeps."""
    return None if quote.confidential and not quote.spent else quote.batch


def _tell_quote(quote: "BatchQuote", terms: "BatchTerms") -> None:
    id = _lasting_id(quote)
    told = quote_fields(quote)
    told["batch"] = id.hex() if id else None
    if quote.confidential:
        told["confidential"]["workers"] = [*map(format_address, quote.confidential.workers)]
    emit_either(told, *_describe_quote(quote, terms, id))


def _describe_quote(quote: "BatchQuote", terms: "BatchTerms", id: Hash | None) -> Iterator[str]:
    from compute.sdk.batches import ORDERS_MAX
    from compute.sdk.buying.confidential.advice import describe_effort

    ordered, total = quote.parts - quote.unpaid_parts, Amount(quote.payment + quote.fees)
    if id:
        yield f"Batch: {id.hex()}"
    bad = f" (bad, and not sent: {quote.bad_rows:,})" if quote.bad_rows else ""
    yield f"Rows: {quote.rows:,}{bad}"
    yield f"Parts: {quote.parts:,}" + (f" (ordered earlier: {ordered:,})" if ordered else "")
    if quote.unpaid_parts:
        yield f"Workers: {quote.workers}"
    if own := quote.confidential:
        second = "; two workers calculate each row, and both are paid" if own.copies > 1 else ""
        check = f"this machine repeats {own.checked_rows:,} of the rows{second}"
        is_checked = own.checked_rows or own.copies > 1 or not quote.parts
        yield f"Check: {check if is_checked else 'none, so false results go unnoticed'}"
    yield from describe_effort(quote.check)
    yield from describe_quota(quote)
    price = f"about {format_amount(total)} AIOS, of which {format_amount(quote.fees)} are fees"
    earlier = f" (earlier runs: {format_amount(quote.spent)} AIOS)" if quote.spent else ""
    yield f"Price: {price if total else 'nothing more'}{earlier}"
    if quote.confidential and quote.fees:
        yield "Most of these fees are a reserve for disputes, which you pay only if there are any."
    bound = f"This run orders a part at most {ORDERS_MAX} times."
    if terms.max_cost is not None:
        bound = f"--max-cost allows {format_amount(terms.max_cost)} AIOS in all."
    elif quote.confidential:  # It tries more often while other workers are left.
        bound = "--max-cost bounds that, with all fees."
    yield (
        "If a worker is caught cheating, its parts that had passed are ordered and paid again, and "
        f"so is a lost result. {bound}"
    )
    yield from quote.readers


@contextmanager
def _show_progress(
    batch: "FileBatch", first: str, quota_wait_s: float = 0
) -> Iterator[Callable[[int, int], None]]:
    """Show the phases and the notes of a batch. Gives the listener for its rows."""
    is_calculating = False

    def show_step(step: str, share: float) -> None:
        if not is_calculating:  # The output is written meanwhile.
            phases.show(step, share)

    def show_rows(done: int, rows: int) -> None:
        nonlocal is_calculating
        tell_notes(batch.notes)
        if is_calculating := done < rows:
            phases.show(
                batch.phase,
                done / rows,
                f"{done:,} of {rows:,} rows",
                quota_wait_s,
            )

    with open_phases(first) as phases:
        batch.on_step = show_step
        yield show_rows
    tell_notes(batch.notes)


def _tell_summary(summary: "BatchSummary", id: Hash | None) -> None:
    told = asdict(summary)
    told["batch"] = id.hex() if id else None
    for name in ("workers", "struck"):
        addresses = [*map(format_address, told[name])]
        told[name] = addresses if current().is_json else len(addresses)
    told |= {name: show_amount(told[name]) for name in ("paid", "fees", "repeated_cost")}
    if current().is_json:
        told["disputes"] = [*map(dispute_fields, summary.disputes)]
        emit_fields(told)
    elif id is None:
        emit_fields(dict(takewhile(lambda pair: pair[0] != "parts", told.items())))
    else:
        told["disputes"] = [*map(describe_dispute, summary.disputes)]
        hidden = _ONLY_PUBLIC if summary.key_file else _ONLY_CONFIDENTIAL
        emit_fields({name: value for name, value in told.items() if name not in hidden})
        if summary.key_file:
            warn("Keep the key file as secret as the rows. `aios verify job` needs it.")
