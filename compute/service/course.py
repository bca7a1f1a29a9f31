"""One job, from its stored input to its end. After a crash it goes on from its journal."""

import json
import logging
import math
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, ExitStack
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeVar

import trio

from compute.batch.api import ReadingOptions
from compute.fitting.api import FitOptions
from compute.sdk.batches import FileBatch, cancel_batch, open_batch
from compute.sdk.buying.cancelling import cancel_training
from compute.sdk.buying.journal import journal_place, training_journal_place
from compute.sdk.buying.trial_prices import TrainingTerms
from compute.service.book import BookedJob, JobBook
from compute.service.models import ServedModels
from compute.service.readings import JobReadings
from compute.service.rows import check_format, check_input, index_output
from compute.service.trainings import name_options, pack_model
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Corrupt, Invalid, Unavailable
from p2p_aios.progress import ProgressEvent
from p2p_aios.sdk import Client
from p2p_aios.system.refusal import tell_refusal
from p2p_aios.types.node_jobs import (
    INPUT,
    MODEL,
    NOTES_MAX,
    OUTPUT,
    SENTENCE_CHARACTERS_MAX,
    JobFault,
    JobProgress,
    JobTrial,
    NodeJobState,
)
from p2p_aios.units import Amount, Hash, format_amount

if TYPE_CHECKING:
    from compute.sdk.trainings import FileTraining

PATIENCE_S: Final = 600.0
"""How long a job that has begun waits for the network, as after a restart."""
RETRY_S: Final = 2.0
_T = TypeVar("_T")

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class JobMeans:
    """What all jobs share. The one client counts the wallet's nonces."""

    client: Client
    key: KeyPair
    book: JobBook
    models: ServedModels
    turns: trio.CapacityLimiter
    readings: JobReadings


class ServedJob:
    def __init__(self, means: JobMeans, id: Hash, *, is_resumed: bool) -> None:
        self.ended = trio.Event()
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

    def cancel(self) -> None:
        if self._job.state.is_open:
            self._book.note(self._id, state=NodeJobState.CANCELLING)
            self._buying.cancel()

    async def run(self) -> None:
        if self._job.state is not NodeJobState.CANCELLING:
            try:
                with self._buying:
                    async with self._means.turns, self._reading:
                        turn = self._means.readings.counted(self._id)
                        await self._reading.enter_async_context(turn)
                        options = self._job.options
                        await (self._run_training(options) if options else self._run_batch())
            except Exception as error:  # noqa: BLE001
                # Boundary: the job fails alone, and gets back what it has locked.
                self._book.note(self._id, state=NodeJobState.CANCELLING, error=self._fault(error))
        if self._job.state is NodeJobState.CANCELLING:
            await self._withdraw()
        self.ended.set()

    async def _run_batch(self) -> None:
        job, source = self._job, self._folder / INPUT
        task, options = job.task.name.lower(), ReadingOptions(text=job.text)
        name, chosen = await self._keep_trying(partial(self._means.models.open, task, job.model))
        if job.state is NodeJobState.PREPARING:
            check = trio.from_thread.check_cancelled
            await trio.to_thread.run_sync(check_input, source, chosen, options, check)
        out = self._folder / OUTPUT
        with ExitStack() as stack:
            opening = open_batch(task, source, name, out, options, overwrite=True, chosen=chosen)
            batch: FileBatch = await trio.to_thread.run_sync(stack.enter_context, opening)
            await self._keep_trying(partial(self._buy_batch, batch))

    async def _run_training(self, options: FitOptions) -> None:
        # Imported here: the planners would delay the first answer for a batch.
        from compute.sdk.trainings import open_training

        source = self._folder / INPUT
        if options.base:
            await self._keep_trying(partial(self._means.models.fetch_base, options.base))
        if self._job.state is NodeJobState.PREPARING:
            await trio.to_thread.run_sync(check_format, source)
        with ExitStack() as stack:
            opening = open_training(source, self._folder / MODEL, options, overwrite=True)
            training: FileTraining = await trio.to_thread.run_sync(stack.enter_context, opening)
            self._tell(*training.notes)
            await self._keep_trying(partial(self._buy_training, training))

    async def _keep_trying(self, step: Callable[[], Awaitable[_T]]) -> _T:
        while True:
            try:
                return await step()
            except Unavailable as fault:
                has_begun = self._is_resumed or self._job.state is NodeJobState.RUNNING
                self._given_up_s = min(self._given_up_s, trio.current_time() + PATIENCE_S)
                if not has_begun or trio.current_time() > self._given_up_s:
                    raise
                self._tell(f"the job had to wait: {fault.message}")
            await trio.sleep(RETRY_S)

    async def _buy_batch(self, batch: FileBatch) -> None:
        client, key = self._means.client, self._means.key

        def approve(payment: Amount, fee: Amount) -> None:
            cost = batch.cost()
            self._book.reserve(self._id, cost.paid + cost.fees + cost.locked + payment + fee)

        def count(done: int, _sent: int) -> None:
            progress = JobProgress(quote.bad_rows + done, quote.rows)
            if progress != self._job.progress:
                self._given_up_s = math.inf
                self._book.note(self._id, progress=progress)
            self._tell(*batch.notes)
            batch.notes.clear()

        quote = await batch.quote(client, key.address)
        await self._reading.aclose()
        # The whole price at once: otherwise two jobs could both run out of coins halfway.
        approve(quote.payment, quote.fees)
        if self._job.state is NodeJobState.PREPARING:
            progress = JobProgress(quote.bad_rows, quote.rows)
            self._book.note(self._id, state=NodeJobState.RUNNING, progress=progress)
        summary = await batch.run(client, key, on_rows=count, approve=approve)
        await trio.to_thread.run_sync(index_output, self._folder)
        self._tell(*batch.notes)
        if summary.unaudited_parts:
            self._tell(
                f"{summary.unaudited_parts:,} of {summary.parts:,} parts were paid without a "
                "verdict of the validators; `aios verify job --all` checks them"
            )
        progress, cost = JobProgress(summary.rows, summary.rows), summary.paid + summary.fees
        self._book.note(self._id, state=NodeJobState.DONE, progress=progress, cost=cost)

    async def _buy_training(self, training: "FileTraining") -> None:
        client, key = self._means.client, self._means.key
        # Two jobs with the same rows must not share a training, which either could cancel.
        terms = TrainingTerms(attempt=int.from_bytes(self._id[:4]))
        quote = await training.quote(client, key, terms)
        self._tell(*training.notes)
        await self._reading.aclose()
        self._book.reserve(self._id, quote.spent + quote.payment + quote.fees)
        if self._job.state is NodeJobState.PREPARING:
            progress, trials = JobProgress(0, quote.parts), tuple(map(JobTrial, quote.trainings))
            self._book.note(self._id, state=NodeJobState.RUNNING, progress=progress, trials=trials)
        summary = await training.run(client, key, terms, self._follow_training)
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
        elif event.event != "ordered":
            self._tell(event.text)

    def _note_trial(self, number: int, **changes: Any) -> None:
        trials = list(self._job.trials)
        trials[number - 1] = replace(trials[number - 1], **changes)
        self._book.note(self._id, trials=tuple(trials))

    async def _withdraw(self) -> None:
        """End the job when the chain has closed all its parts, so that its cost is final."""
        try:
            while (cost := await self._try_to_cancel()) is None:
                await trio.sleep(RETRY_S)
        except Exception as error:  # noqa: BLE001
            # Boundary: nobody knows what it has spent, so all that was set aside counts.
            cost = self._job.cost
            self._book.note(self._id, error=self._job.error or self._fault(error))
        state = NodeJobState.FAILED if self._job.error else NodeJobState.CANCELLED
        self._book.note(self._id, state=state, cost=cost)

    async def _try_to_cancel(self) -> int | None:
        def approve(_payment: Amount, fee: Amount) -> None:
            self._book.reserve(self._id, self._job.cost + fee)

        if not (self._folder / INPUT).exists():
            raise Corrupt("batch_journal_damaged", "the files of this job have been removed")
        client, key = self._means.client, self._means.key
        try:
            if training_journal_place(self._folder / MODEL).exists():
                # Its quote has set these fees aside.
                ended = await cancel_training(client, key, self._folder / MODEL)
            elif journal_place(self._folder / OUTPUT).exists():
                ended = await cancel_batch(client, key, self._folder / OUTPUT, approve=approve)
            else:
                return 0
        except (Invalid, Unavailable) as fault:
            # Such as no room for the fee. Each part still ends by itself.
            self._tell(f"cancelling had to wait: {fault.message}")
            return None
        if ended.paid and not ended.locked:
            paid = f"{format_amount(ended.paid)} AIOS went to workers for parts that they delivered"
            self._tell(f"{paid}; `progress` may lack these, and only a finished job has a result")
        return None if ended.locked else ended.paid + ended.fees

    def _tell(self, *sentences: str) -> None:
        notes = dict.fromkeys((*self._job.notes, *map(self._for_caller, sentences)))
        self._book.note(self._id, notes=tuple(notes)[-NOTES_MAX:])

    def _fault(self, error: Exception) -> JobFault:
        fault = describe_fault(error)
        return replace(fault, message=self._for_caller(fault.message))

    def _for_caller(self, sentence: str) -> str:
        return _fit(name_options(sentence.replace(f"{self._folder}/", "")))


def describe_fault(error: Exception) -> JobFault:
    if not isinstance(error, AiosError | OSError):
        log.error("the job service has a fault", exc_info=error)
        error = Unavailable("internal_error", "the node failed; its log shows the reason")
    kind, code, message = tell_refusal(error)
    return JobFault(kind, code, _fit(message))


def _fit(sentence: str) -> str:
    """It may quote a row, which can be long, or hold half a surrogate pair."""
    return sentence[:SENTENCE_CHARACTERS_MAX].encode(errors="replace").decode()
