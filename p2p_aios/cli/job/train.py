"""`aios job run train`: fits a model to the rows of a file, on the workers of the network."""

import shlex
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass
from itertools import takewhile
from typing import TYPE_CHECKING, Annotated, Any, ClassVar

import typer

from p2p_aios.cli.job.confidential import ConfidentialFlags, describe_dispute, dispute_fields
from p2p_aios.cli.job.options import MaxCostOption, QuoteOption, check_quoting, parse_coins
from p2p_aios.cli.job.result import describe_quota, quote_fields, tell_notes
from p2p_aios.cli.shell.arguments import (
    KeyOption,
    PassphraseOption,
    checked,
    is_confirmed,
    parse_id,
    unlock,
)
from p2p_aios.cli.shell.display import emit_either, emit_fields
from p2p_aios.cli.shell.model_options import parse_choice
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.progress import open_phases, print_progress
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import show_amount
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.system.terminal import warn
from p2p_aios.types.datasets import PROMISES, DataUse, Purpose
from p2p_aios.units import Amount, Hash, format_amount

if TYPE_CHECKING:
    from compute.sdk.batches import Secrecy
    from compute.sdk.trainings import (
        FileTraining,
        FitOptions,
        TrainingQuote,
        TrainingSummary,
        TrainingTerms,
    )


def _option(name: str, metavar: str, text: str) -> Any:
    return typer.Option(f"--{name}", metavar=metavar, help=text, show_default=False)


@dataclass(frozen=True, slots=True)
class FitFlags:
    HEADING: ClassVar[str] = "The training (chosen for you, unless you say it)"

    model: Annotated[str | None, _option("model", "KIND", "trees, linear, mlp or lora.")] = None
    base: Annotated[
        str | None,
        _option("base", "MODEL", "Adapt it with LoRA: a folder, or OWNER/NAME of Hugging Face."),
    ] = None
    search: Annotated[int, _option("search", "N", "Try N settings, and keep the best.")] = 1
    goal: Annotated[str | None, _option("goal", "GOAL", "classification or regression.")] = None
    ignore: Annotated[
        list[str] | None, _option("ignore", "COLUMN", "Neither learn nor send it. Repeatable.")
    ] = None
    person: Annotated[
        str | None,
        _option("person", "COLUMN", "No split parts a person's rows. Default: an id that repeats."),
    ] = None
    seed: Annotated[int, _option("seed", "N", "For all random choices. Default: 0.")] = 0
    epochs: Annotated[int | None, _option("epochs", "N", "mlp, lora: passes over the rows.")] = None
    batch: Annotated[int | None, _option("batch", "N", "mlp, lora: rows of a step.")] = None
    rate: Annotated[str | None, _option("rate", "NUMBER", "mlp, lora: the learning rate.")] = None
    hidden: Annotated[str | None, _option("hidden", "N,N,…", "mlp: widths of its layers.")] = None
    max_tokens: Annotated[int | None, _option("max-tokens", "N", "lora: cut longer texts.")] = None
    lora_layers: Annotated[int | None, _option("lora-layers", "N", "Adapt the last N.")] = None
    lora_rank: Annotated[int | None, _option("lora-rank", "N", "The adapter's rank.")] = None

    def options(self, label: str | None, reading: TableReading) -> "FitOptions":
        """Raises Invalid: `wish_malformed`, `table_option_wrong`."""
        from compute.sdk.trainings import FitOptions
        from p2p_aios.cli.learn.options import parse_widths

        texts = reading.texts_besides(label or "")
        if self.base and len(texts) > 1:
            raise typer.BadParameter("a --base reads one column; name it with --text")
        reads_words = self.model not in ("trees", "linear")  # For these, it only keeps codes apart.
        parsed: dict[str, Any] = {
            "text": texts[0] if len(texts) == 1 and reads_words else None,
            "ignore": tuple(self.ignore or ()),
            "hidden": parse_widths(self.hidden),
        }
        return FitOptions(label, reading=reading.options(), **asdict(self) | parsed)


@dataclass(frozen=True, slots=True)
class TrainingOrderFlags:
    HEADING: ClassVar[str] = "The order"

    price: Annotated[
        str | None,
        _option("price", "AMOUNT", "AIOS for a part, to each worker. Default: by work and fees."),
    ] = None
    max_cost: MaxCostOption = None
    is_quote: QuoteOption = False
    window: Annotated[
        int | None, _option("window", "BLOCKS", "Time limit for a part. Default: by work.")
    ] = None
    attempt: Annotated[
        int, _option("attempt", "N", "Another number than 0 buys the same training anew.")
    ] = 0
    dataset: Annotated[
        str | None, _option("dataset", "ID", "With --public: the dataset that INPUT comes from.")
    ] = None
    purpose: Annotated[
        str | None,
        _option("purpose", "PURPOSE", "commercial (default), research or health-research."),
    ] = None
    promise: Annotated[
        list[str] | None,
        _option("promise", "TERM", "A condition of the dataset that you keep. Repeatable."),
    ] = None

    def terms(self, confidential: "Secrecy" = None) -> "TrainingTerms":
        from compute.sdk.trainings import TrainingTerms

        price, max_cost = parse_coins(self.price), parse_coins(self.max_cost)
        return TrainingTerms(
            price, self.window, self._data_use(), self.attempt, max_cost, confidential
        )

    def _data_use(self) -> DataUse | None:
        if self.dataset is None:
            if self.purpose or self.promise:
                raise typer.BadParameter("--purpose and --promise need --dataset")
            return None
        known = {use.name.lower().replace("_", "-"): use for use in sorted(PROMISES)}
        promised = {word.replace("_", "-") for word in self.promise or ()}
        if promised - known.keys():
            raise typer.BadParameter(f"--promise must be one of {', '.join(known)}")
        purpose = checked(parse_choice)(Purpose, (self.purpose or "commercial").replace("-", "_"))
        promises = tuple(use for word, use in known.items() if word in promised)
        return DataUse((Hash(checked(parse_id)(self.dataset)),), purpose, promises)


@spread
def train(
    source: Annotated[
        str, typer.Argument(metavar="INPUT", help="A file, a dataset's folder, or s3://BUCKET/KEY.")
    ],
    out: Annotated[str, typer.Option("--out", "-o", metavar="FOLDER", help="For the model.")],
    fit: FitFlags,
    order: TrainingOrderFlags,
    reading: TableReading,
    secrecy: ConfidentialFlags,
    label: Annotated[
        str | None, _option("label", "COLUMN", "What the model predicts. Chats need none.")
    ] = None,
    overwrite: Annotated[
        bool, typer.Option("--overwrite", "--force", help="Replace the model in FOLDER.")
    ] = False,
    is_local: Annotated[bool, typer.Option("--local", help="Train here, for free.")] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Send and pay without asking.")] = False,
    key: KeyOption = "default",
    passphrase_file: PassphraseOption = None,
) -> None:
    """Train a model on a table, texts or chats. Two workers calculate each step.

    \b
    aios job run train houses.csv --label price --search 16 -o model
    aios job run train houses.csv --label price -o model --public
    aios job run train tickets.csv --text text --label topic --base OWNER/NAME -o model
    aios job run train chats.jsonl --base HuggingFaceTB/SmolLM2-135M-Instruct -o model
    """
    from compute.sdk.trainings import open_training

    options, terms = fit.options(label, reading), order.terms(secrecy.terms())
    check_quoting(is_quote=order.is_quote, is_local=is_local)
    if is_local and terms.data:
        raise typer.BadParameter("--dataset is checked by the chain, so it does not fit --local")
    signer = None if is_local else unlock(key, passphrase_file)
    if signer is not None:
        ask(lambda client: client.chain())  # Without a node, no base is downloaded.
    with ExitStack() as stack:
        with open_phases("reading the input") as phases:
            opening = open_training(
                source, out, options, overwrite=overwrite, on_progress=phases.show
            )
            training = stack.enter_context(opening)
        warn(*training.plan.notes)
        tell_notes(training.notes)
        if signer is None:
            with _show_events() as show:
                summary = training.run_here(show)
        elif order.is_quote:
            quote = _quote(training, signer, terms, price_only=True)
            # The ids of a confidential one follow from a key, which only its first order keeps.
            is_lasting = quote.spent or quote.check is None
            ids = {"trainings": [id.hex() for id in quote.trainings if is_lasting]}
            emit_either({"event": "quote"} | quote_fields(quote) | ids, *_describe_quote(quote))
            return
        else:
            summary = _buy(training, signer, terms, out, yes)
    tell_notes(training.notes)
    _tell_summary(summary)


def _buy(
    training: "FileTraining", key: KeyPair, terms: "TrainingTerms", out: str, yes: bool
) -> "TrainingSummary":
    from compute.sdk.buying.confidential.advice import CHECKING_ADVICE
    from compute.sdk.buying.journal import is_cancel_waiting

    quote = _quote(training, key, terms, price_only=False)
    if quote.unordered_parts:
        warn(*_describe_quote(quote))
        if not yes and not is_confirmed():
            raise Invalid("batch_unconfirmed", "nothing was sent; --yes agrees to this")
    else:
        warn("All parts were ordered earlier, so this run costs nothing more.")
    try:
        with _show_events() as show:
            return ask(lambda client: training.run(client, key, terms, show))
    except AiosError, KeyboardInterrupt:
        cost = training.cost()
        warn(f"Paid so far: {format_amount(Amount(cost.paid + cost.fees))} AIOS, with fees.")
        if cost.locked:
            warn(f"Locked for what is still ordered: {format_amount(cost.locked)} AIOS.")
        if not training.has_passed and not is_cancel_waiting(out, key.address):
            warn(
                "Repeat the command to go on: no part is paid twice. What is still ordered is "
                f"trained and paid without you, until `aios job cancel {shlex.quote(out)}` ends it."
            )
            if quote.check:
                warn(CHECKING_ADVICE)
        raise


def _quote(
    training: "FileTraining", key: KeyPair, terms: "TrainingTerms", *, price_only: bool
) -> "TrainingQuote":
    with open_phases("asking for the price"):
        quote = ask(lambda client: training.quote(client, key, terms, price_only=price_only))
    tell_notes(training.notes)
    return quote


def _describe_quote(quote: "TrainingQuote") -> tuple[str, ...]:
    from compute.sdk.buying.confidential.advice import describe_effort

    ordered, total = quote.parts - quote.unordered_parts, Amount(quote.payment + quote.fees)
    price = f"Price: at most {format_amount(total)} AIOS"
    price += f", of which {format_amount(quote.fees)} are fees"
    check: tuple[str, ...] = ()
    if quote.checked_share is not None:
        price += ", unless a part must be ordered again (--max-cost bounds that)"
        check = (
            "Check: this machine orders each part, so it must stay on. It repeats those on which "
            f"the workers differ, and {100 * quote.checked_share:.3g} % of the others.",
        )
    return (
        f"Parts: at most {quote.parts:,}" + (f" (ordered earlier: {ordered:,})" if ordered else ""),
        f"Workers: {quote.workers}. Two calculate each part, and both are paid.",
        *check,
        *describe_effort(quote.check),
        *describe_quota(quote),
        price,
        *quote.readers,
    )


@contextmanager
def _show_events() -> Iterator[ProgressListener]:
    """Show the time left, and print all events. Only programs get steps, one each second."""
    due_s = 0.0

    def show(event: ProgressEvent) -> None:
        nonlocal due_s
        figures = event.figures
        if event.event == "step":
            phases.show("training", figures["share"], event.text)
            if not current().is_json or time.monotonic() < due_s:
                return
            due_s = time.monotonic() + 1
        elif "total" in figures:
            done, total = figures["done"], figures["total"]
            if done < total:
                phases.show("training", done / total, f"{done:,} of at most {total:,} parts")
            else:
                phases.show("writing the model", 0)
        print_progress(event, is_aside=True)

    with open_phases("training the first part") as phases:
        yield show


def _tell_summary(summary: "TrainingSummary") -> None:
    told = asdict(summary) | {
        "state": format_cid(summary.state),
        "trainings": [id.hex() for id in summary.trainings],
        "workers": [*map(format_address, summary.workers)],
        "struck": [*map(format_address, summary.struck)],
        "paid": show_amount(summary.paid),
        "fees": show_amount(summary.fees),
        "disputes": [*map(dispute_fields, summary.disputes)],
    }
    if current().is_json:
        emit_fields({"event": "done", **told})
        return
    told |= {
        "validation_loss": f"{summary.validation_loss:.4g}",
        "scores": "; ".join(f"{title} {figure}" for title, figure in summary.scores.items()),
        "workers": len(summary.workers),
        "struck": len(summary.struck),
    }
    if not summary.audited_parts:
        told["audited_parts"] = "0 (normal: two workers agreed on each part)"
    told["disputes"] = [*map(describe_dispute, summary.disputes)]
    unfitting = ("audited_parts",) if summary.is_confidential else ("checked_parts", "disputes")
    for name in ("is_confidential", *unfitting):
        del told[name]
    del told["warnings"]  # They were printed as notes.
    if not summary.trainings:
        told = dict(takewhile(lambda pair: pair[0] != "trainings", told.items()))
    told.pop("trainings", None)
    emit_fields(told)
    naming = "publish" if summary.trainings and not summary.is_confidential else "import"
    warn(f"Its README.md shows how to use the model. `aios model {naming}` puts it on the chain.")
