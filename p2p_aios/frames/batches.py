"""Runs a batch on a caller's table or files, and gives its results back as a table."""

import os
import secrets
import shlex
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from compute.batch.api import ReadingOptions, RowTask, TableTask, choose_model
from compute.export.image_rows import FILE_COLUMN
from compute.sdk.batches import BatchTerms, FileBatch, cancel_batch, open_batch
from compute.sdk.buying.journal import full_name
from compute.sdk.buying.prices import count_spent
from p2p_aios.codec import schema
from p2p_aios.errors import AiosError, Invalid, require
from p2p_aios.frames.chats import ANSWER_COLUMNS, NO_ANSWERS, read_answers
from p2p_aios.frames.columns import find_places
from p2p_aios.frames.copies import ModelRows
from p2p_aios.frames.folders import RETURNED, hold_folder, name_folder, note_use
from p2p_aios.frames.ordering import JobPrice, PythonCall, advise_going_on, in_aios, open_call
from p2p_aios.frames.tables import BLOCK_ROWS, GivenTable, list_files
from p2p_aios.frames.trainings import locate_model
from p2p_aios.frames.wishes import JobWishes, name_columns, wrong_wish
from p2p_aios.tables.names import column_key, quoted
from p2p_aios.types.engines import EngineSpec

ChooseRows = Callable[[GivenTable, RowTask, ReadingOptions], ModelRows]


class UnfinishedJob(AiosError):
    """A batch has failed after some rows were paid. It has the code of its `__cause__`."""

    rows: Any = None
    """The result as usual. A row that is not calculated has the error `row_missing`."""
    missing: Any = None
    """The positions of these rows, from 0, as an array of numpy."""


@dataclass(frozen=True, slots=True)
class BatchRequest:
    """The arguments of a call."""

    task: str
    choose: ChooseRows
    rows: Any
    model: Any
    text: Any
    keep: Any
    wishes: JobWishes
    positive: Any = None
    threshold: float | None = None
    columns: Any = None
    draft: str | None = None


@dataclass(frozen=True, slots=True)
class _Source:
    """The input of a batch: the caller's files, or the copy of its table."""

    files: list[str]
    out: Path
    options: ReadingOptions
    table: GivenTable | None = None
    rows: ModelRows | None = None
    kept: Sequence[int] = ()

    def read(self, output: str | Path) -> Iterator[pa.Table]:
        """Read results in the caller's order."""
        results = _read_output(Path(output))
        return self.rows.reorder(Path(self.files[0]), results) if self.rows else results

    def answer(self, results: Iterator[pa.Table]) -> Any:
        """Make the caller's kind of table."""
        if self.table is None:
            return pa.concat_tables(results)
        return self.table.answer(_ResultQueue(results).take, [*self.kept])


def run_batch(request: BatchRequest) -> Any:
    """Return the results or the quote. Raises UnfinishedJob, and as `FileBatch.run`."""
    wishes = request.wishes
    with open_call(wishes) as call:
        model, options = _read_options(request)
        # Local runs have nothing to go on with, so equal ones need not wait for each other.
        buyer = call.identify_buyer() or secrets.token_bytes()
        task = choose_model(request.task, model, call.show)
        source = _open_source(call, request, task, options, buyer)
        out = source.out
        if wishes.cancel:
            call.cancel(partial(cancel_batch, notes=call.notes), out)
        note_use(Path(model).absolute().parent)
        call.stack.enter_context(hold_folder(out.parent, is_patient=wishes.cancel))
        if source.rows:
            if not (source.rows.identity.rows or isinstance(task, TableTask) or wishes.quote):
                return source.answer(iter([NO_ANSWERS]))  # A file of requests cannot be empty.
            source.rows.save(Path(source.files[0]))
        named = request.task, source.files, model, out, source.options
        opening = open_batch(*named, overwrite=True, on_progress=call.show, chosen=task)
        batch = call.stack.enter_context(opening)
        batch.on_step, call.notes = call.show, batch.notes
        if wishes.cancel and not out.exists():
            finished = call.ask(batch.save_finished)
            return finished and source.answer(source.read(finished.out))
        if wishes.quote:
            return _quote(call, batch, price_only=True)[0]
        if wishes.local:
            bad_rows = batch.run_here(_show_rows(call, batch), request.draft).bad_rows
        else:
            bad_rows = _buy(call, batch, source)
        if bad_rows:
            call.notes.append(f"rows without a result: {bad_rows:,}; see the column `error`")
        call.show("loading the results", 0)
        results = source.answer(source.read(out))
        (out.parent / RETURNED).touch()
        return results


def _read_options(request: BatchRequest) -> tuple[str, ReadingOptions]:
    if isinstance(request.text, list | set):
        raise wrong_wish("name one column with `text`")
    model, positive, threshold = locate_model(request.model, request.positive, request.threshold)
    return model, ReadingOptions(
        text="" if request.text is None else str(request.text),
        keep=name_columns(request.keep),
        table=request.wishes.reading,
        positive=None if positive is None else str(positive),
        threshold=None if threshold is None else str(threshold),
        columns=name_columns(request.columns),
    )


def _open_source(
    call: PythonCall, request: BatchRequest, task: RowTask, options: ReadingOptions, buyer: bytes
) -> _Source:
    suffix, find_folder = task.suffixes[0], partial(_find_folder, buyer, task, options)
    are_images = task.model.image is not None and isinstance(request.rows, list | tuple)
    if not are_images and (files := [*map(full_name, list_files(request.rows))]):
        out = find_folder(*map(os.fsencode, (options.text, *files))) / f"output{suffix}"
        return _Source(files, out, options)
    table = call.open_table(request.rows)
    keeps_all = table.is_dataset and request.keep is None
    kept = [*range(len(table.labels))] if keeps_all else find_places(table, options.keep)
    kept = [*dict.fromkeys(kept)]
    _check_kept(task, options, [str(table.labels[place]) for place in kept])
    rows = request.choose(table, task, options)
    needed = {*map(column_key, rows.needed)}
    if request.wishes.local:
        rows = replace(rows, needed=())  # Digests would take as long as a cheap model.
    folder = find_folder(rows.identity.columns, rows.identity.unordered)
    call.copy = copy = folder / f"input{suffix}"
    find_places(table, options.table.text)
    texts = tuple(name for name in options.table.text if column_key(name) in needed)
    options = replace(options, text="", keep=(), table=replace(options.table, text=texts))
    return _Source([str(copy)], folder / f"output{suffix}", options, table, rows, kept)


def _find_folder(buyer: bytes, task: RowTask, options: ReadingOptions, *rows: bytes) -> Path:
    """Name a batch's folder. One that an earlier release has begun with its form of the model goes
    on there, until its results are returned."""

    def name(spec: EngineSpec) -> Path:
        # Without the versions of the engine, so that a batch goes on after an upgrade.
        base = schema.encode(spec.base) if spec.base else b""
        model = buyer, task.name.encode(), base, spec.settings, *spec.blobs
        reading = schema.encode(options.table), *map(str.encode, options.columns)
        return name_folder(*model, *reading, *rows)

    if former := task.model.find_former():
        folder = name(replace(task, model=former).spec)
        if any(folder.glob("*.parts")) and not (folder / RETURNED).exists():
            return folder
    return name(task.spec)


def _check_kept(task: RowTask, options: ReadingOptions, kept: list[str]) -> None:
    """Refuse, before anything is paid, a column that has the name of a result."""
    taken = {*ANSWER_COLUMNS}
    if isinstance(task, TableTask):
        own = task.columns(options)
        taken = {*own.names, "error", *(["is_cut"] if task.has_cut_column else [])}
    for name in kept:
        if name in taken:
            why = f"the results have a column {quoted(name)} too; rename yours, or `keep` others"
            raise Invalid("column_ambiguous", why)


def _terms(wishes: JobWishes) -> BatchTerms:
    price, max_cost = wishes.amount("price"), wishes.amount("max_cost")
    return BatchTerms(price, wishes.part_rows, wishes.window, max_cost, wishes.confidentiality())


def _quote(call: PythonCall, batch: FileBatch, *, price_only: bool) -> tuple[JobPrice, bool]:
    """The price, and whether any part is left."""
    account, terms = call.access.key.address, _terms(call.wishes)
    own = call.ask(lambda client: batch.quote(client, account, terms, price_only=price_only))
    quote = JobPrice(
        cost=in_aios(own.spent + own.payment + own.fees),
        spent=in_aios(own.spent),
        parts=own.parts,
        workers=own.workers,
        quota_wait_s=own.quota_wait_s,
        is_private=own.is_private,
        readers=tuple(map(call.reword, own.readers)),
        check=own.check,
    )
    return quote, own.done_parts < own.parts


def _buy(call: PythonCall, batch: FileBatch, source: _Source) -> int:
    """Returns the number of bad rows."""
    terms = _terms(call.wishes)
    try:
        quote, is_open = _quote(call, batch, price_only=terms.max_cost is None)
        if is_open:
            call.agree(quote)
            call.tell(f"Its id is {batch.id.hex()}.")
            for outdated in source.out, source.out.parent / RETURNED:
                outdated.unlink(missing_ok=True)
        if terms.max_cost is None:  # Even a part that has to be repeated is then not bought.
            terms = replace(terms, max_cost=count_spent(batch.cost()))
        show = _show_rows(call, batch, quote.quota_wait_s)
        summary = call.ask(lambda client: batch.run(client, call.access.key, terms, show))
    except (AiosError, KeyboardInterrupt) as fault:
        if count_spent(batch.cost()) and not source.out.exists():
            advise_going_on(call, source.out, is_confidential=batch.is_confidential)
            if isinstance(fault, AiosError) and (unfinished := _rescue(call, batch, source, fault)):
                raise unfinished from fault
        raise
    cost = f"{in_aios(summary.paid + summary.fees):f} AIOS{'' if is_open else ', paid earlier'}"
    if summary.parts:
        check = f"`aios verify job {shlex.quote(summary.out)}` checks it"
        check += ", with the secret key file in that folder" if summary.key_file else ""
        call.tell(f"The job is done for {cost}. {check}.")
    return summary.bad_rows


def _rescue(
    call: PythonCall, batch: FileBatch, source: _Source, fault: AiosError
) -> UnfinishedJob | None:
    """Add the finished rows to an error. If that fails too, they stay in the journal."""
    with suppress(AiosError, OSError):
        if (finished := call.ask(batch.save_finished)) is None:
            return None
        errors = (block["error"].fill_null("") for block in source.read(finished.out))
        marks = [pc.starts_with(own, "row_missing:").to_numpy() for own in errors]
        missing = np.flatnonzero(np.concatenate(marks))
        why = f"{fault.message}. This error has the finished `rows`; {len(missing):,} are `missing`"
        unfinished = UnfinishedJob(fault.code, why, *fault.traits, **fault.details)
        unfinished.rows, unfinished.missing = source.answer(source.read(finished.out)), missing
        return unfinished
    return None


def _show_rows(call: PythonCall, batch: FileBatch, least_s: int = 0) -> Callable[[int, int], None]:
    def show(done: int, rows: int) -> None:
        call.tell()
        call.progress.show(
            batch.phase,
            done / max(1, rows),
            f"{done:,} of {rows:,} rows",
            least_s,
        )

    return show


def _read_output(output: Path) -> Iterator[pa.Table]:
    """The first block is empty."""
    if output.suffix != ".parquet":
        yield from read_answers(output)
        return
    with pq.ParquetFile(output, pre_buffer=False) as parquet:
        yield parquet.schema_arrow.empty_table()
        for batch in parquet.iter_batches(BLOCK_ROWS):
            yield pa.Table.from_batches([batch])


class _ResultQueue:
    """Hands out results in the portions of the caller's blocks, without what names the copy."""

    def __init__(self, blocks: Iterator[pa.Table]) -> None:
        self._blocks, self._rest = blocks, next(blocks)
        self._names = [n for n in self._rest.column_names if n not in (FILE_COLUMN, "custom_id")]

    def take(self, count: int) -> pa.Table:
        pieces, rows = [self._rest], len(self._rest)
        while rows < count:
            pieces.append(require(next(self._blocks, None), "each row has a result"))
            rows += len(pieces[-1])
        joined = pa.concat_tables(pieces)
        self._rest = joined.slice(count)
        return joined.slice(0, count).select(self._names)
