"""Batch inference: embeds, predicts, reranks or answers each row of a file, on workers or here.

with open_batch("embed", "texts.csv", MODEL, "vectors.parquet") as batch:
    quote = await batch.quote(client, key.address)
    summary = await batch.run(client, key)
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryFile

import trio

from compute.batch.api import (
    KEY_SUFFIX,
    RECORD_SUFFIX,
    BatchSources,
    JobRecord,
    ReadingOptions,
    RowTask,
    check_output,
    choose_model,
    counting_passes,
    has_shards,
    name_sources,
    open_sources,
)
from compute.export.api import own_paths
from compute.planning.api import refuse_overwriting
from compute.sdk.buying.batch import FileBatch as FileBatch
from compute.sdk.buying.batch import OnBatchRows as OnBatchRows
from compute.sdk.buying.batch import read_last_run
from compute.sdk.buying.cancelling import Cancellation, cancel_job, stop_batch
from compute.sdk.buying.confidential.terms import CheckEffort as CheckEffort
from compute.sdk.buying.confidential.terms import Confidentiality
from compute.sdk.buying.confidential.terms import ConfidentialQuote as ConfidentialQuote
from compute.sdk.buying.confidential.terms import DisputeOutcome as DisputeOutcome
from compute.sdk.buying.confidential.terms import PartDispute as PartDispute
from compute.sdk.buying.confidential.terms import Secrecy as Secrecy
from compute.sdk.buying.core.state import ORDERS_MAX as ORDERS_MAX
from compute.sdk.buying.journal import (
    JOURNAL_SUFFIX,
    BatchCost,
    full_name,
    journal_place,
    open_part_journal,
)
from compute.sdk.buying.output import BatchSummary as BatchSummary
from compute.sdk.buying.output import FinishedRows as FinishedRows
from compute.sdk.buying.output import name_taken
from compute.sdk.buying.prices import BatchTerms, OnOrder, approve_all
from compute.sdk.buying.quotes import BatchQuote as BatchQuote
from compute.sdk.buying.rows import RowSpool
from compute.sdk.buying.versions import choose_readers
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.progress import OnStep, quietly
from p2p_aios.sdk.client import Client
from p2p_aios.system.paths import with_folders
from p2p_aios.tables.s3 import exists
from p2p_aios.types.batches import BatchTask

__all__ = [
    "BatchCost",
    "BatchTask",
    "BatchTerms",
    "Cancellation",
    "Confidentiality",
    "ReadingOptions",
    "cancel_batch",
    "cancel_job",
    "open_batch",
]


@contextmanager
def open_batch(
    task: str | BatchTask,
    source: BatchSources,
    model: str | Path,
    out: str | Path,
    options: ReadingOptions | None = None,
    *,
    overwrite: bool = False,
    on_progress: OnStep = quietly,
    chosen: RowTask | None = None,
) -> Iterator[FileBatch]:
    """Get the model, and lock the output. source, out: files, or s3://BUCKET/KEY.

    task: as `aios job run` names it. source: also a folder, or several files, as one table.
    chosen: this task with its model, from `choose_model`, which is then not read again.
    Raises Invalid: `output_is_input`, `file_exists`; and as `choose_model` and `check_output`.
    """

    @cache
    def open_task() -> RowTask:
        if chosen is not None:
            return chosen
        name = task.name.lower() if isinstance(task, BatchTask) else task
        return choose_model(name, model, on_progress)

    if not isinstance(source, str | os.PathLike | Sequence):
        why = "open_batch takes files; for a table in memory, use p2p_aios.jobs"
        raise Invalid("rows_unfit", why)
    sources, out, given = name_sources(source), full_name(out), options or ReadingOptions()
    for suffix in ("", RECORD_SUFFIX, KEY_SUFFIX, JOURNAL_SUFFIX):
        refuse_overwriting(Path(out + suffix), *own_paths(Path(model)))
    refuse_overwriting(Path(out + JOURNAL_SUFFIX), *filter(Path.is_file, map(Path, sources)))
    if os.path.isdir(out):
        raise Invalid("file_exists", f"{out} is a folder; name a file with --out")
    place = journal_place(out)
    with ExitStack() as stack:
        journal = stack.enter_context(open_part_journal(place))
        if exists(out) and not (overwrite or journal.has_orders):
            raise name_taken(out)
        opening = open_sources(sources, out, on_progress, lambda: bool(open_task().model.image))
        file, own = stack.enter_context(opening), open_task()
        refuse_overwriting(Path(out), *own.model.files)
        if file.is_dir() and not (own.model.image or has_shards(file)):
            why = f"{sources[0]} has images, and this model takes none"
            hint = "a model for images has a preprocessor_config.json beside it"
            raise Invalid("pretrained_misfit", f"{why}; {hint}")
        with counting_passes("checking the input", on_progress):
            own = choose_readers(own, journal).fitted_to(file, given)
            options = own.complete_options(file, given)
        check_output(out, own, options)
        record = JobRecord(
            own.spec,
            with_folders([str(model)], Path())[0],
            sources[0],
            options,
            image_reader=own.image_reader,
            request_reader=own.request_reader,
            more_inputs=sources[1:],
        )
        spool = RowSpool(stack.enter_context(TemporaryFile(dir=place.parent)), own, place.parent)
        yield FileBatch(own, record, file, out, overwrite, spool, journal)


async def cancel_batch(
    client: Client,
    key: KeyPair,
    out: str | Path,
    timeout_s: float = 600,
    approve: OnOrder = approve_all,
    *,
    notes: list[str] | None = None,
) -> Cancellation:
    """Stop the batch of this output, cancel its parts, and wait up to `timeout_s` for their ends.

    Paid results stay, so the batch can be run again. Delivered confidential parts are checked, and
    paid or disputed. If input or model are gone, they stay locked until the chain pays them.
    notes: gets sentences about that, for the user.
    Raises Invalid: `unknown_job`, `not_submitter`, `batch_differs`; Unavailable(`account_busy`);
    and as `Client.send`.
    """
    stopped = await stop_batch(client, key, out)
    if not (stopped.is_confidential and stopped.jobs and timeout_s):
        return await stopped.await_end(client, timeout_s)
    notes = [] if notes is None else notes
    try:
        with ExitStack() as stack, trio.move_on_after(timeout_s):
            batch = await trio.to_thread.run_sync(lambda: stack.enter_context(reopen_batch(out)))
            batch.notes = notes
            try:
                await batch.wind_up(client, key, approve)
            finally:
                stopped = replace(stopped, cost=replace(stopped.cost, fees=batch.cost().fees))
    except AiosError as fault:
        notes.append(f"delivered parts cannot be settled now, and will be paid: {fault.message}")
    return await stopped.await_end(client, 0)


def reopen_batch(
    out: str | Path, on_progress: OnStep = quietly
) -> AbstractContextManager[FileBatch]:
    """Open the batch of this output as its last run did.

    Raises Invalid(`job_record_unfit`), and as `open_batch`.
    """
    with open_part_journal(journal_place(out)) as journal:
        record = read_last_run(journal)
    task, sources = record.spec.engine.task, (record.input, *record.more_inputs)
    return open_batch(
        task, sources, record.model_name, out, record.options, on_progress=on_progress
    )
