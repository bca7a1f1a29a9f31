"""Runs a training on a caller's table or file, and gives back a model that batches can use."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from pathlib import Path
from typing import Any, Final

import numpy as np

from compute.batch.api import hash_source
from compute.export.api import TrainedModel, load_model
from compute.sdk.buying.journal import full_name
from compute.sdk.buying.prices import count_spent
from compute.sdk.trainings import (
    FileTraining,
    FitOptions,
    TrainingSummary,
    TrainingTerms,
    cancel_training,
    open_training,
)
from p2p_aios.codec import schema
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.frames.access import GivenPath
from p2p_aios.frames.columns import read_examples
from p2p_aios.frames.copies import ModelRows
from p2p_aios.frames.folders import DAY_S, KEPT_S_MAX, ORDERED, hold_folder, name_folder
from p2p_aios.frames.ordering import JobPrice, PythonCall, advise_going_on, in_aios, open_call
from p2p_aios.frames.tables import list_files
from p2p_aios.frames.wishes import JobWishes, name_columns, read_wishes, wrong_wish
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.system.terminal import join_lines

_FITTING: Final = tuple(own.name for own in fields(FitOptions) if own.name != "reading")
_TEXTS: Final = ("label", "text", "person", "base", "model", "goal", "rate")


@dataclass(frozen=True, eq=False, repr=False)
class JobModel(TrainedModel):
    """An estimator, which the functions of `p2p_aios.jobs` also take as their `model`."""

    folder: Path
    """The folder with the model's files."""
    scores: Mapping[str, str]
    """The scores on the test rows, as the model's card shows them."""

    def __repr__(self) -> str:
        scores = (f"{title}: {figure}" for title, figure in self.scores.items())
        return join_lines(f"the model in {self.folder}", *scores)


def run_training(
    rows: Any, out: GivenPath | None, overwrite: bool, options: Mapping[str, Any]
) -> JobModel | JobPrice | None:
    """Return the model or the quote, or None if it cancels. Raises as `FileTraining.run`."""
    wishes = read_wishes(options, _FITTING)
    with open_call(wishes) as call:
        _terms(wishes)  # Unfit ones are refused before the rows are read.
        fit = _read_options(options, wishes)
        buyer = call.identify_buyer()
        folder, source, copied = _open_source(call, rows, fit, buyer)
        named = os.path.expanduser(out or folder / "model")
        place = Path(named).absolute()
        if wishes.cancel:
            call.cancel(cancel_training, place)
            return None
        call.stack.enter_context(hold_folder(folder))
        if copied:
            copied.save(Path(source))
        replaces = overwrite or not out or wishes.quote
        opening = open_training(source, named, fit, overwrite=replaces, on_progress=call.show)
        training = call.stack.enter_context(opening)
        call.notes = training.notes
        call.tell(*training.plan.notes)
        if wishes.quote:
            return _quote(call, training, price_only=True)
        if wishes.local:
            summary = training.run_here(_listen(call))
        else:
            summary = _buy(call, training, folder, place)
        if not out:
            days = KEPT_S_MAX // DAY_S
            call.notes.append(f"{place} is removed after {days} days without a job; `out` keeps it")
        model = load_model(place)
        return JobModel(model.features, model.family, model.parameters, place, summary.scores)


def locate_model(model: Any, positive: Any, threshold: float | None) -> tuple[str, Any, Any]:
    """Name a model for a batch, with the decision that `with_decision` may have given it.

    Raises Invalid(`unknown_model`).
    """
    if isinstance(model, str | os.PathLike):
        return os.path.expanduser(model), positive, threshold
    folder = getattr(getattr(model, "result", model), "folder", None)  # A study's has a result.
    if folder is None or not isinstance(model, TrainedModel):
        why = "`model` must be a folder, a GGUF or ONNX file, OWNER/NAME, or from `jobs.train`"
        raise Invalid("unknown_model", f"{why}; `study.train` needs `out` for this")
    saved = load_model(folder)
    ours, theirs = ((own.features.features, own.features.label) for own in (model, saved))
    if ours != theirs or not np.array_equal(saved.parameters, model.parameters):
        raise Invalid("unknown_model", f"{folder} has another model by now; train this one again")
    if model.features.decision != saved.features.decision:
        model = model.with_decision(positive, threshold)
        positive, threshold = model.features.decision.positive, model.threshold
    return str(folder), positive, threshold


def _read_options(options: Mapping[str, Any], wishes: JobWishes) -> FitOptions:
    if wishes.part_rows is not None:
        raise wrong_wish("`part_rows` is not for trainings")
    given = {name: options[name] for name in _FITTING if options.get(name) is not None}
    for name, value in given.items():
        if name in _TEXTS:
            given[name] = np.format_float_positional(value) if type(value) is float else str(value)
        elif name == "ignore":
            given[name] = name_columns(value)
        elif (numbers := np.ravel(value)).dtype.kind not in "iu":
            raise wrong_wish(f"`{name}` takes whole numbers")
        elif name != "hidden" and len(numbers) != 1:
            raise wrong_wish(f"`{name}` takes one number")
        else:
            given[name] = tuple(numbers.tolist()) if name == "hidden" else numbers.item()
    texts = tuple(dict.fromkeys([*wishes.reading.text, *name_columns(given.get("text"))]))
    if given.get("model") in ("trees", "linear"):  # They read no words, so it keeps codes apart.
        given.pop("text", None)
    return FitOptions(**given, reading=replace(wishes.reading, text=texts))


def _open_source(
    call: PythonCall, rows: Any, fit: FitOptions, buyer: bytes
) -> tuple[Path, str, ModelRows | None]:
    """The job's folder, the file that it reads, and the rows that are to be copied there."""
    job = buyer, schema.encode(fit)
    if files := [*map(full_name, list_files(rows))]:
        if len(files) > 1:
            raise wrong_wish("a training reads one file; join these in a table")
        # By content, so that the model of a changed file does not replace the earlier one.
        own = hash_source(Path(files[0])) if os.path.isfile(files[0]) else os.fsencode(files[0])
        return name_folder(*job, own), files[0], None
    table = call.open_table(rows)
    copied = read_examples(table, fit.ignore)
    # A model depends on the order of its rows. Ray has none, so that of the first call holds.
    identity = copied.identity
    order = identity.unordered if table.is_dataset else identity.ordered
    call.copy = name_folder(*job, identity.columns, order) / "input.parquet"
    return call.copy.parent, str(call.copy), copied


def _terms(wishes: JobWishes) -> TrainingTerms:
    price, max_cost = wishes.amount("price"), wishes.amount("max_cost")
    secrecy = wishes.confidentiality()
    return TrainingTerms(price, wishes.window, max_cost=max_cost, confidential=secrecy)


def _quote(call: PythonCall, training: FileTraining, *, price_only: bool) -> JobPrice:
    key, terms = call.access.key, _terms(call.wishes)
    own = call.ask(lambda client: training.quote(client, key, terms, price_only=price_only))
    return JobPrice(
        cost=in_aios(own.spent + own.payment + own.fees),
        spent=in_aios(own.spent),
        parts=own.parts,
        workers=own.workers,
        quota_wait_s=own.quota_wait_s,
        is_private=own.is_private,
        readers=tuple(map(call.reword, own.readers)),
        check=own.check,
    )


def _buy(call: PythonCall, training: FileTraining, folder: Path, out: Path) -> TrainingSummary:
    terms = _terms(call.wishes)
    quote = _quote(call, training, price_only=terms.max_cost is None)
    if quote.cost > quote.spent:
        call.agree(quote)
    if terms.max_cost is None:
        terms = replace(terms, max_cost=count_spent(training.cost()))
    (folder / ORDERED).touch()
    try:
        summary = call.ask(lambda node: training.run(node, call.access.key, terms, _listen(call)))
    except AiosError, KeyboardInterrupt:
        advise_going_on(call, out, is_confidential=quote.check is not None)
        raise
    call.tell(f"The model is trained for {in_aios(summary.paid + summary.fees):f} AIOS in all.")
    return summary


def _listen(call: PythonCall) -> ProgressListener:
    def show(event: ProgressEvent) -> None:
        if "share" in event.figures:
            call.show("training", event.figures["share"])
        elif event.figures.get("total"):
            call.show("training", event.figures["done"] / event.figures["total"])
        if event.text and event.event != "step":
            call.tell(event.text)

    call.show("waiting for the first step", 0)
    return show
