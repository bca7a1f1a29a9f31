"""One job, from its stored input to its end. After a crash it goes on from its journal."""

import json
import math
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeVar

import trio

from compute.batch.api import ReadingOptions
from compute.fitting.api import FitOptions
from compute.sdk.batches import BatchCost, BatchTerms, FileBatch, cancel_batch, open_batch
from compute.sdk.buying.cancelling import cancel_training
from compute.sdk.buying.confidential.advice import describe_effort
from compute.sdk.buying.journal import journal_place, open_part_journal, training_journal_place
from compute.sdk.buying.prices import count_spent
from compute.sdk.buying.quotes import BatchQuote
from compute.sdk.buying.trial_prices import TrainingTerms
from compute.service.book import BookedJob, JobBook, SavedRows
from compute.service.confidential import OPERATOR_READS, read_choice
from compute.service.faults import describe_fault, reword
from compute.service.models import ServedModels
from compute.service.phases import JobPhase
from compute.service.readings import JobReadings
from compute.service.rows import (
    SMALL_BYTES_MAX,
    SMALL_ROWS_MAX,
    check_format,
    check_input,
    index_output,
)
from compute.service.trainings import pack_model
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Corrupt, Invalid, Unavailable, require
from p2p_aios.progress import ProgressEvent, describe_ranges
from p2p_aios.sdk import Client
from p2p_aios.system.job_disk import JobDisk
from p2p_aios.types.node_jobs import (
    INPUT,
    JOB_FILES,
    MISSING_RANGES_MAX,
    MODEL,
    NOTES_MAX,
    OUTPUT,
    JobProgress,
    JobQuote,
    JobTrial,
    NodeJobState,
    RowRange,
)
from p2p_aios.units import Amount, Hash, format_amount

if TYPE_CHECKING:
    from compute.sdk.trainings import FileTraining, TrainingQuote

PATIENCE_S: Final = 600.0
"""How long a job that has begun waits for the network, as after a restart."""
RETRY_S: Final = 2.0
SALVAGE_PAUSES_S: Final = (0, 5, 30)
"""Before each attempt to fetch all paid results of a job that has stopped."""
SPOOL_RATIO: Final = 8
"""How many times `jobs.file_mib` the rows of a file may take once they are read."""
RESULT_RATIO: Final = 7
"""Bytes on disk for one of a result: the journal has it, and a float32 takes up to 24 as JSON."""
LINE_BYTES: Final = 64
"""What a row takes beyond that, in the output and its index."""
_UNSAVED: Final = "the finished rows could not be saved yet; ask again later"
UNFETCHED: Final = "the node cannot get some paid results now; job.cancel tries again"
_OUTDATED: Final = (
    _UNSAVED,
    UNFETCHED,
    "rows were not finished",
    "only a finished job has a result",
)
"""Words of the notes that are wrong once the rows are saved. AIOS 0.13.1 wrote the last."""
_UNOFFERED: Final = ("no_worker", "base_not_accepted")
"""A job waits for these after a restart, when workers and validators may be starting too."""
_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class JobMeans:
    """What all jobs share. The one client counts the wallet's nonces."""

    client: Client
    key: KeyPair
    book: JobBook
    disk: JobDisk
    models: ServedModels
    turns: trio.CapacityLimiter
    large_turns: trio.CapacityLimiter
    """A large file needs one of these first, so that turns are left for small ones."""
    readings: JobReadings


class ServedJob:
    def __init__(self, means: JobMeans, id: Hash, *, is_resumed: bool) -> None:
        self.ended, self.phase = trio.Event(), JobPhase()
        self.outcome: BookedJob | None = None
        """Its entry at the end, which the book forgets if it is a quote."""
        self._means, self._book, self._id = means, means.book, id
        self._folder = means.book.folder(id)
        self._is_resumed = is_resumed
        self._buying = trio.CancelScope()
        self._reading = AsyncExitStack()
        """Holds its turn of `JobReadings` until it has its price."""
        self._given_up_s = math.inf

    @property
    def _job(self) -> BookedJob:
        return self._book.get(self._id)

    @property
    def _is_large(self) -> bool:
        job, source = self._job, self._folder / INPUT
        size = source.stat().st_size if source.exists() else 0
        return size > SMALL_BYTES_MAX or job.progress.total > SMALL_ROWS_MAX

    @property
    def _terms(self) -> BatchTerms:
        job = self._job
        choices = read_choice(job.confidential) if job.confidential else None
        return BatchTerms(max_cost=job.max_cost, confidential=choices or False)

    def cancel(self) -> None:
        if self._job.state.is_open:
            self._book.note(self._id, state=NodeJobState.CANCELLING)
            self._buying.cancel()

    async def run(self) -> None:
        """Bring an open job to its end. Of one that has ended, save the finished rows."""
        if not self._job.state.is_open:
            await self._salvage()
        elif self._job.state is not NodeJobState.CANCELLING:
            try:
                with self._buying:
                    large_turn = self._means.large_turns if self._is_large else nullcontext()
                    async with large_turn, self._means.turns, self._reading:
                        turn = self._means.readings.counted(self._id)
                        await self._reading.enter_async_context(turn)
                        options = self._job.options
                        await (self._run_training(options) if options else self._run_batch())
            except Exception as error:  # noqa: BLE001
                # Boundary: the job fails alone, and gets back what it has locked.
                self._book.note(
                    self._id,
                    state=NodeJobState.CANCELLING,
                    error=describe_fault(error, self._folder),
                )
        if self._job.state is NodeJobState.CANCELLING:
            await self._withdraw()
        self.outcome = self._job
        self.ended.set()

    async def _run_batch(self) -> None:
        async with self._open_batch() as batch:
            await self._keep_trying(partial(self._buy_batch, batch))

    @asynccontextmanager
    async def _open_batch(self) -> AsyncIterator[FileBatch]:
        job, source, disk = self._job, self._folder / INPUT, self._means.disk
        task, options = job.task.name.lower(), ReadingOptions(text=job.text)
        self.phase.tell("loading the model")
        name, chosen = await self._keep_trying(partial(self._means.models.open, task, job.model))
        self.phase.tell("checking the input")
        spool_bytes_max = None
        if job.state is NodeJobState.PREPARING:
            room = max(SMALL_BYTES_MAX, await trio.to_thread.run_sync(disk.find_room))
            spool_bytes_max = min(room, SPOOL_RATIO * disk.file_bytes_max)
            unpacked_max = min(room, disk.file_bytes_max)
            await trio.to_thread.run_sync(check_input, source, chosen, unpacked_max)
        out, step = self._folder / OUTPUT, self._step
        opening = open_batch(
            task, source, name, out, options, overwrite=True, on_progress=step, chosen=chosen
        )
        with ExitStack() as stack:
            batch: FileBatch = await trio.to_thread.run_sync(stack.enter_context, opening)
            batch.on_step, batch.input_bytes_max = step, spool_bytes_max
            batch.seals_key = True
            batch.may_bring = False  # No caller may have the operator's folders published.
            yield batch

    def _step(self, name: str, share: float) -> None:
        self.phase.tell(reword(name, self._folder), share)
        with suppress(RuntimeError):  # It may be called outside a worker thread.
            trio.from_thread.check_cancelled()

    async def _run_training(self, options: FitOptions) -> None:
        # Imported here: the planners would delay the first answer for a batch.
        from compute.sdk.trainings import open_training

        source = self._folder / INPUT
        if options.base:
            self.phase.tell("loading the model")
            await self._keep_trying(partial(self._means.models.fetch_base, options.base))
        self.phase.tell("reading the input")
        if self._job.state is NodeJobState.PREPARING:
            await trio.to_thread.run_sync(check_format, source)
        with ExitStack() as stack:
            opening = open_training(
                source, self._folder / MODEL, options, overwrite=True, on_progress=self._step
            )
            training: FileTraining = await trio.to_thread.run_sync(stack.enter_context, opening)
            self._tell(*training.notes)
            await self._keep_trying(partial(self._buy_training, training))

    async def _keep_trying(self, step: Callable[[], Awaitable[_T]]) -> _T:
        while True:
            try:
                return await step()
            except (Invalid, Unavailable) as fault:
                is_awaited = self._is_resumed and fault.code in _UNOFFERED
                if isinstance(fault, Invalid) and not is_awaited:
                    raise
                has_begun = self._is_resumed or self._job.state is NodeJobState.RUNNING
                self._given_up_s = min(self._given_up_s, trio.current_time() + PATIENCE_S)
                if not has_begun or trio.current_time() > self._given_up_s:
                    raise
                self._tell(f"the job had to wait: {fault.message}")
            await trio.sleep(RETRY_S)

    async def _buy_batch(self, batch: FileBatch) -> None:
        client, key = self._means.client, self._means.key

        approve = partial(self._reserve, batch.cost)

        def count(done: int, sent: int) -> None:
            progress = JobProgress(quote.bad_rows + done, quote.rows)
            if progress != self._job.progress:
                self._given_up_s = math.inf
            self._book.note(self._id, progress=progress, batch=batch.first_job)
            self.phase.tell(batch.phase, done / max(1, sent))
            self._tell(*batch.notes)
            batch.notes.clear()

        terms = self._terms
        quote = await self._quote_batch(batch, terms)
        await self._reading.aclose()
        if self._job.is_quote:
            return self._end_quote()
        # The whole price at once: otherwise two jobs could both run out of coins halfway.
        approve(quote.payment, quote.fees)
        if self._job.state is NodeJobState.PREPARING:
            progress = JobProgress(quote.bad_rows, quote.rows)
            self._book.note(self._id, state=NodeJobState.RUNNING, progress=progress)
        self.phase.tell("calculating")
        summary = await batch.run(client, key, terms, on_rows=count, approve=approve)
        self._book.note(self._id, batch=batch.first_job)
        self.phase.tell("writing the output")
        await trio.to_thread.run_sync(index_output, self._folder)
        self._tell(*batch.notes)
        if summary.unaudited_parts and not terms.confidential:
            self._tell(
                f"{summary.unaudited_parts:,} of {summary.parts:,} parts were paid without a "
                "verdict of the validators; `aios verify job --all` checks them"
            )
        progress, cost = JobProgress(summary.rows, summary.rows), summary.paid + summary.fees
        self._book.note(self._id, state=NodeJobState.DONE, progress=progress, cost=cost)

    def _reserve(self, cost: Callable[[], BatchCost], payment: Amount, fee: Amount) -> None:
        self._book.reserve(self._id, count_spent(cost()) + payment + fee)

    async def _quote_batch(self, batch: FileBatch, terms: BatchTerms) -> BatchQuote:
        """Price it, and keep room on the disk for its results."""
        means, job = self._means, self._job
        quote = await batch.quote(means.client, means.key.address, terms, price_only=job.is_quote)
        self._tell(*batch.notes)
        if job.state is NodeJobState.PREPARING:
            self._note_quote(quote)
            more = batch.sent_bytes + RESULT_RATIO * batch.result_bytes + LINE_BYTES * quote.rows
            is_large = quote.rows > SMALL_ROWS_MAX or batch.sent_bytes > SMALL_BYTES_MAX
            claim = partial(means.disk.claim, self._folder, more, is_certain=is_large)
            await trio.to_thread.run_sync(claim)
        return quote

    def _note_quote(self, quote: "BatchQuote | TrainingQuote") -> None:
        self._book.note(self._id, quote=self._show_quote(quote))
        if self._job.is_quote:
            self._tell(*describe_effort(quote.check))

    def _show_quote(self, quote: "BatchQuote | TrainingQuote") -> JobQuote:
        price = Amount(quote.payment + quote.fees), quote.payment, quote.fees
        shown = JobQuote(*price, quote.parts, quote.workers, quote.is_private)
        readers = tuple(reword(sentence, self._folder) for sentence in quote.readers)
        if not isinstance(quote, BatchQuote):
            if self._job.confidential:
                return replace(shown, confidential=True, readers=(OPERATOR_READS, *readers))
            return replace(shown, readers=self._job.notes[:1])
        return replace(
            shown,
            rows=quote.rows,
            bad_rows=quote.bad_rows,
            upload_bytes=quote.upload_bytes,
            confidential=quote.confidential is not None,
            readers=(OPERATOR_READS, *readers) if quote.confidential else readers,
        )

    def _end_quote(self) -> None:
        try:
            self._book.require_room(require(self._job.quote, "it is priced").cost, "")
        except Invalid as fault:
            self._tell(fault.message)
        self._book.note(self._id, state=NodeJobState.DONE)

    async def _buy_training(self, training: "FileTraining") -> None:
        client, key = self._means.client, self._means.key
        # Two jobs with the same rows must not share a training, which either could cancel.
        attempt, own = int.from_bytes(self._id[:4]), self._terms
        terms = TrainingTerms(attempt=attempt, max_cost=own.max_cost, confidential=own.confidential)
        quote = await training.quote(client, key, terms, price_only=self._job.is_quote)
        self._tell(*training.notes)
        await self._reading.aclose()
        if self._job.state is NodeJobState.PREPARING:
            self._note_quote(quote)
        if self._job.is_quote:
            return self._end_quote()
        self._book.reserve(self._id, quote.spent + quote.payment + quote.fees)
        if self._job.state is NodeJobState.PREPARING:
            progress, trials = JobProgress(0, quote.parts), tuple(map(JobTrial, quote.trainings))
            self._book.note(self._id, state=NodeJobState.RUNNING, progress=progress, trials=trials)
        self.phase.tell("training", self._job.progress.done / max(1, quote.parts))
        approve = partial(self._reserve, training.cost)
        summary = await training.run(client, key, terms, self._follow_training, approve)
        self.phase.tell("writing the model")
        await trio.to_thread.run_sync(pack_model, self._folder)
        self._tell(*training.notes)
        self._note_trial(summary.best_trial, validation_loss=json.dumps(summary.validation_loss))
        progress, cost = JobProgress(summary.parts, summary.parts), summary.paid + summary.fees
        self._book.note(self._id, state=NodeJobState.DONE, progress=progress, cost=cost)

    def _follow_training(self, event: ProgressEvent) -> None:
        figures = event.figures
        if event.event == "part":
            self._note_trial(
                figures["trial"], step=figures["step"], loss=json.dumps(figures["loss"])
            )
            if figures["done"] > self._job.progress.done:  # A new run tells old parts again.
                self._given_up_s = math.inf
                self._book.note(self._id, progress=JobProgress(figures["done"], figures["total"]))
                self.phase.tell("training", figures["done"] / figures["total"])
        elif event.event == "ordered":  # A confidential trial keeps its id only from now on.
            self._note_trial(figures["trial"], id=bytes.fromhex(figures["id"]))
        else:
            self._tell(event.text)

    def _note_trial(self, number: int, **changes: Any) -> None:
        trials = list(self._job.trials)
        trials[number - 1] = replace(trials[number - 1], **changes)
        self._book.note(self._id, trials=tuple(trials))

    async def _withdraw(self) -> None:
        """End the job when the chain has closed all its parts, so that its cost is final."""
        self.phase.tell("waiting for the parts that workers hold")
        try:
            while (cost := await self._try_to_cancel()) is None:
                await trio.sleep(RETRY_S)
        except Exception as error:  # noqa: BLE001
            # Boundary: nobody knows what it has spent, so all that was set aside counts.
            cost = self._job.cost
            self._book.note(self._id, error=self._job.error or describe_fault(error, self._folder))
        if needs_salvage(self._book, self._job):
            await self._salvage()
        state = NodeJobState.FAILED if self._job.error else NodeJobState.CANCELLED
        self._book.note(self._id, state=state, cost=cost)

    async def _try_to_cancel(self) -> int | None:
        def approve(_payment: Amount, fee: Amount) -> None:
            self._book.reserve(self._id, self._job.cost + fee)

        if not (self._folder / INPUT).exists():
            raise Corrupt("batch_journal_damaged", "the files of this job have been removed")
        client, key, notes = self._means.client, self._means.key, list[str]()
        try:
            if training_journal_place(self._folder / MODEL).exists():
                # Its quote has set the fees for its confidential parts aside.
                ended = await cancel_training(client, key, self._folder / MODEL, notes=notes)
            elif journal_place(self._folder / OUTPUT).exists():
                out = self._folder / OUTPUT
                ended = await cancel_batch(client, key, out, approve=approve, notes=notes)
            else:
                return 0
            self._tell(*notes)
        except (Invalid, Unavailable) as fault:
            # Such as no room for a fee. Each part still ends by itself.
            self._tell(f"cancelling had to wait: {fault.message}")
            return None
        if ended.paid and not ended.locked:
            paid = format_amount(ended.paid)
            self._tell(f"{paid} AIOS went to workers for parts that they delivered")
        return None if ended.locked else ended.paid + ended.fees

    async def _salvage(self) -> None:
        """Write the rows that were paid for."""
        self._given_up_s = math.inf
        try:
            for pause_s in SALVAGE_PAUSES_S:
                await trio.sleep(pause_s)
                async with self._means.readings.counted(self._id), self._open_batch() as batch:
                    saved, first_job = await self._save_rows(batch), batch.first_job
                lacks_parts = await trio.to_thread.run_sync(self._has_unfetched_parts)
                if not lacks_parts:
                    break
        except Exception as error:  # noqa: BLE001
            # Boundary: the journal keeps them, and a later call tries again.
            return self._tell(f"{_UNSAVED}: {describe_fault(error, self._folder).message}")
        job = self._job
        total = job.progress.total
        progress = JobProgress(total - saved.missing_rows, total) if saved else job.progress
        notes = tuple(note for note in job.notes if not any(words in note for words in _OUTDATED))
        self._book.note(
            self._id, is_salvaged=True, saved=saved, progress=progress, notes=notes, batch=first_job
        )
        if lacks_parts:
            self._tell(UNFETCHED)
        if saved and saved.missing_rows:
            ranges = describe_ranges([(gap.first, gap.last) for gap in saved.missing])
            self._tell(
                f"{saved.missing_rows:,} of {total:,} rows were not finished, and have the error "
                f"row_missing: {ranges}"
            )

    def _has_unfetched_parts(self) -> bool:
        if (self._folder / OUTPUT).exists():
            return False
        with open_part_journal(journal_place(self._folder / OUTPUT)) as journal:
            return any(part.job and not part.is_fetched for part in journal.parts)

    async def _save_rows(self, batch: FileBatch) -> SavedRows | None:
        client, missing_rows, ranges = self._means.client, 0, list[RowRange]()
        if not all((self._folder / name).exists() for name in JOB_FILES):
            if (finished := await batch.save_finished(client)) is None:
                return None
            missing_rows = finished.missing_rows
            ranges = [RowRange(*ends) for ends in finished.missing[:MISSING_RANGES_MAX]]
            if not missing_rows:
                with suppress(Invalid):  # With a record, it can be verified.
                    terms = replace(self._terms, max_cost=None)
                    await batch.run(client, self._means.key, terms, approve=_refuse_orders)
        await trio.to_thread.run_sync(index_output, self._folder)
        return SavedRows(missing_rows, tuple(ranges), batch.task.version, batch.task.request_reader)

    def _tell(self, *sentences: str) -> None:
        told = (reword(sentence, self._folder) for sentence in sentences)
        notes = list(dict.fromkeys((*self._job.notes, *told)))
        del notes[1 : 1 - NOTES_MAX]  # The first says who can read the rows.
        self._book.note(self._id, notes=tuple(notes))


def needs_salvage(book: JobBook, job: BookedJob) -> bool:
    """Tell whether the journal of a job that orders no more may hold rows that no output has."""
    if job.has_rows or job.is_salvaged:
        return False
    return journal_place(book.folder(job.id) / OUTPUT).exists()


def _refuse_orders(_payment: Amount, _fee: Amount) -> None:
    raise Invalid("job_cancelled", "the job has ended, and orders nothing more")
