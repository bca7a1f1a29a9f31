"""One opened batch: it reads its rows, and then quotes and buys them, or calculates them here."""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

import trio

from compute.batch.api import (
    RECORD_SUFFIX,
    JobRecord,
    RecordedPart,
    RowTask,
    WrittenOutput,
    answer_own,
    following_passes,
    hash_source,
    identify_batch,
    name_key,
    read_blocks,
    seal_key,
    write_record,
)
from compute.batch.parts import RowResult
from compute.sdk.buying.confidential import secrecy
from compute.sdk.buying.confidential.batch import ConfidentialBatch
from compute.sdk.buying.confidential.summary import add_orders, record_parts
from compute.sdk.buying.confidential.terms import Confidentiality
from compute.sdk.buying.core.pricing import list_affordable, list_present
from compute.sdk.buying.core.state import Goal
from compute.sdk.buying.core.step import CALCULATING, describe_phase
from compute.sdk.buying.division import divide_rows
from compute.sdk.buying.driver import Driver
from compute.sdk.buying.journal import (
    BatchCost,
    PartJournal,
    full_name,
)
from compute.sdk.buying.output import BatchOutput, BatchSummary, FinishedRows, summarize
from compute.sdk.buying.parts import PartOrders
from compute.sdk.buying.prices import BatchTerms, OnOrder, approve_all
from compute.sdk.buying.quotes import BatchOrders, BatchQuote, quote_batch
from compute.sdk.buying.reading import read_tariff
from compute.sdk.buying.rows import RowSpool
from compute.sdk.buying.versions import (
    bring_folder,
    describe_kept_rules,
    find_offered,
    list_begun,
    note_rules,
)
from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Unavailable, require
from p2p_aios.ledger.compute.windows import is_large
from p2p_aios.progress import OnStep, quietly
from p2p_aios.sdk.chapters import require_newest
from p2p_aios.sdk.client import Client
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.system.files import flush_path, sync_folder
from p2p_aios.tables.s3 import exists, local_copy
from p2p_aios.units import Address, Hash

LOCAL_STEP_S: Final = 5
"""The work between two signs of progress."""
_USUAL_TERMS: Final = BatchTerms()
OnBatchRows = Callable[[int, int], None]
"""Gets the number of rows that are done, and of all that can be calculated."""


@dataclass
class FileBatch:
    """A file, a model and an output, from `open_batch`."""

    task: RowTask
    _record: JobRecord
    _file: Path
    _out: str
    _may_overwrite: bool
    _spool: RowSpool
    _journal: PartJournal

    def __post_init__(self) -> None:
        self.notes: list[str] = []
        """What the user should know about the input, the workers and the output."""
        self.on_step: OnStep = quietly
        """Is told each pass over the input or the output, perhaps in another thread."""
        self.may_bring = True
        """Whether a Hugging Face folder travels with the job if the network lacks it."""
        self.seals_key = False
        """Whether the record of a confidential batch also gets its key: see `seal_key`."""
        self.phase = CALCULATING
        """What `run` is doing when it calls `on_rows`."""
        self.input_bytes_max: int | None = None
        """How much of the disk the copy of the rows may take."""
        self._digest, self._is_written = b"", False
        self._on_disk = self._journal
        """If it has another batch's paid results, `_journal` is a draft until `run` orders."""
        self._wanted = self.task
        """As a local run has it. `task` differs if it is brought, or has begun with other rules."""
        self._new_key = JobKey.generate()
        """For a confidential batch that has not begun."""
        self._quoted = _USUAL_TERMS
        self._reading_notes: list[str] = []
        self._warned: set[str] = set()

    @property
    def id(self) -> Hash:
        """What its parts name on the chain. It is known after `quote`."""
        return Hash(self._journal.read("fact", "identity"))

    @property
    def is_confidential(self) -> bool:
        """Whether its parts are encrypted. That is known after `quote`."""
        return self._journal.is_confidential

    @property
    def first_job(self) -> Hash | None:
        """The job of a part, if possible of a paid one."""
        jobs = (part.job for part in self._journal.parts if part.job)
        return next((part.job for part in self._journal.parts if part.worker), next(jobs, None))

    @property
    def sent_bytes(self) -> int:
        """Of its rows as JSON. They are known after `quote`."""
        return self._spool.sent_bytes(in_columns=False)

    @property
    def result_bytes(self) -> int:
        """The most that its results will have."""
        return self._spool.result_bytes

    def cost(self) -> BatchCost:
        """Add up what all its runs have paid and locked."""
        return self._journal.cost()

    def run_here(
        self, on_rows: OnBatchRows = lambda *_: None, draft: str | None = None
    ) -> BatchSummary:
        """Calculate on this machine. The output has the same bytes as that of `run`.

        draft: the name of a draft model for chats. Raises as `RowTask.check_draft`.
        """

        def calculate() -> Iterator[Sequence[RowResult]]:
            done, spool = 0, self._spool
            for block, (_, work_s) in zip(spool.blocks(), spool.estimates(), strict=True):
                rows = block.questions
                steps = 1 + int(work_s.sum() / LOCAL_STEP_S)
                step = max(self.task.rows_together, -(-len(rows) // steps))
                for start in range(0, len(rows), step):
                    on_rows(done + start, spool.count)
                    yield answer_own(self.task, rows[start : start + step], draft)
                done += len(rows)

        output = self._open_output()
        output.require_place()
        if draft is not None:
            self.task.check_draft(draft, self.on_step)
        self._read(is_sent=False)
        self._warn(*self._reading_notes)
        if self._spool.count and is_large(self.task.spec.base):
            from compute.pretrained.api import watching_loads  # Tables start sooner without it.

            with watching_loads(self.on_step):
                answer_own(self.task, (), draft)
        written = output.write(calculate())
        self._close_output(self._record, written)
        return summarize(self._out, written, None)

    async def quote(
        self,
        client: Client,
        account: Address,
        terms: BatchTerms = _USUAL_TERMS,
        *,
        price_only: bool = False,
    ) -> BatchQuote:
        """Say what `run` would cost. It sends neither rows nor orders.

        price_only: neither the balance nor `terms.max_cost` must allow it.
        Raises Invalid: `unknown_action`, `no_worker`, `base_not_accepted`, `funds_insufficient`,
        `max_cost_exceeded`, `batch_differs`, `confidentiality_differs`, `file_exists`,
        `model_not_accepted`.
        """
        self._quoted = terms = await self._choose_secrecy(client, terms)
        orders = await self._plan(client, terms)
        with secrecy.naming_open_parts(self._journal):
            return await quote_batch(
                orders, account, is_written=self._is_written, warn=self._warn, price_only=price_only
            )

    async def run(
        self,
        client: Client,
        key: KeyPair,
        terms: BatchTerms = _USUAL_TERMS,
        on_rows: OnBatchRows = lambda *_: None,
        approve: OnOrder = approve_all,
    ) -> BatchSummary:
        """Send the rows, pay and write the output, without asking. It continues an earlier run.

        Batches of one key can run at the same time, with one `client`.
        Raises Invalid: `job_refunded`, `job_cancelled`; and as `quote` and `approve`.
        """
        terms = await self._choose_secrecy(client, terms)
        secrecy.require_quoted_secrecy(self._quoted.confidential, terms.confidential)
        await self.quote(client, key.address, terms)
        job_key = secrecy.read_job_key(self._journal)
        if (journal := self._on_disk) is not self._journal:
            journal.begin(self.id, self._journal.parts)
            note_rules(journal, self.task)
            self._journal = journal
        if not self._is_written:
            if job_key and terms.confidential:
                secrecy.note_secrecy(journal, job_key, terms.confidential)
            for ending in ("written", "cancelled"):
                if journal.read("fact", ending):
                    journal.note_fact(ending, b"")
            await self._buy(client, key, terms, on_rows, approve)
        elif job_key:
            self._warn(*await trio.to_thread.run_sync(secrecy.keep_key, self._out, job_key))
        rows, failed, cut = map(int, journal.read("fact", "counts").split())
        summary = summarize(self._out, WrittenOutput(rows, failed, cut), journal)
        return add_orders(summary, journal) if job_key else summary

    async def wind_up(self, client: Client, key: KeyPair, approve: OnOrder = approve_all) -> None:
        """Check and settle the open parts of a cancelled confidential batch. Raises as `run`."""
        await self._require_begun((await client.chain())[0])
        if (terms := self._last_terms()).confidential:
            await (await self._open_driver(client, terms, self.task)).wind_up(key, approve)

    async def save_finished(
        self, client: Client | None, out: str | Path | None = None
    ) -> FinishedRows | None:
        """Write the paid rows of a cancelled or failed batch. None if it has none.

        It orders nothing. Without a client, or an answer from it, only fetched results count.
        out: by default NAME.partial.SUFFIX. Raises Invalid: `batch_differs`, `file_exists`.
        """
        journal = self._journal
        if not journal.has_orders or journal.read("fact", "written"):
            return None
        if client and not journal.read("fact", "record"):
            chain, _ = await client.chain()
        else:
            chain = require(read_last_run(journal).chain, "it has orders")
        await self._require_begun(chain)
        try:
            if client and (await client.chain())[0] == chain:
                driver = await self._open_driver(client, self._last_terms(), self.task)
                await driver.look(Goal.COLLECT)
        except Unavailable as fault:
            self._warn(f"more parts may be finished, but cannot be fetched now: {fault.message}")
        if not any(part.is_fetched for part in journal.parts):
            return None
        name = None if out is None else full_name(out)
        return await trio.to_thread.run_sync(self._open_output().write_finished, name)

    async def _choose_secrecy(self, client: Client, terms: BatchTerms) -> BatchTerms:
        """Fill in an unstated choice. Only the very rows that were ordered in public go on so."""
        if terms.confidential is not None:
            return terms
        journal = self._journal
        is_public = journal.has_orders and not journal.is_confidential
        if not (is_public and await self._resume((await client.chain())[0])):
            return replace(terms, confidential=Confidentiality())
        secrecy.require_uncancelled(journal)
        self._warn(secrecy.GOES_ON_IN_PUBLIC)
        return replace(terms, confidential=False)

    async def _require_begun(self, chain: Hash) -> None:
        if not await self._resume(chain):
            why = "the input or the model has changed; restore it to get the finished rows"
            raise Invalid("batch_differs", why)

    def _last_terms(self) -> BatchTerms:
        choices = secrecy.read_choices(self._journal)
        return BatchTerms(max_cost=self._journal.read_bound(), confidential=choices or False)

    async def _buy(
        self,
        client: Client,
        key: KeyPair,
        terms: BatchTerms,
        on_rows: OnBatchRows,
        approve: OnOrder,
    ) -> None:
        def tell_progress() -> None:
            output.wake()
            self.phase = describe_phase(driver.buyer)
            on_rows(journal.fetched_rows, journal.first_row(len(journal.parts)))

        journal, output = self._journal, self._open_output()
        record = replace(self._record, chain=(await client.chain())[0])
        journal.note_fact("record", schema.encode(record))
        driver = await self._open_driver(client, terms, self.task)
        written = await output.write_during(partial(driver.run, key, approve, tell_progress))
        await trio.to_thread.run_sync(self._finish, record, written)

    async def _open_orders(self, client: Client, terms: BatchTerms, task: RowTask) -> BatchOrders:
        tariff = await read_tariff(client)
        terms.check(tariff.params, tariff.longest_window(task.spec.base))
        batch = client, tariff, task, self._journal, terms
        if terms.confidential:
            return ConfidentialBatch(*batch, self._warn, self._spool, self.on_step)
        return PartOrders(*batch, self.notes.append, self._spool, self.on_step)

    async def _open_driver(self, client: Client, terms: BatchTerms, task: RowTask) -> Driver:
        return (await self._open_orders(client, terms, task)).driver

    async def _plan(self, client: Client, terms: BatchTerms) -> BatchOrders:
        """Divide the rows, or find out how far an earlier run has come."""
        secrecy.require_same_secrecy(self._on_disk, terms.confidential)
        self._warn(*secrecy.describe_change(self._on_disk, terms.confidential))
        chain, _ = await client.chain()
        if not (is_begun := await self._can_go_on(chain, terms)):
            await require_newest(client, "a batch", "compute")
            if self._journal.has_orders:
                self._journal = self._journal.make_draft()
            await self._check_network(client, terms)  # before a large file is read
            await trio.to_thread.run_sync(self._read, trio.from_thread.check_cancelled)
            await self._find_written(chain, terms)  # A batch without questions has no orders.
        self._warn(*self._reading_notes)
        if not self._is_written:
            self._open_output().require_place()
            if not is_begun:
                await self._begin(chain, await self._open_driver(client, terms, self.task), terms)
        orders = await self._open_orders(client, terms, self.task)
        if not self._is_written:
            await orders.driver.look()
        return orders

    async def _can_go_on(self, chain: Hash, terms: BatchTerms) -> bool:
        """Tell whether the orders in the journal serve this run. Raises as `_resume`."""
        journal = self._journal
        is_alike = journal.is_confidential == bool(terms.confidential)
        if not (journal.has_orders and is_alike and await self._resume(chain)):
            return False
        await self._find_written(chain, terms)
        if terms.confidential and journal.read("fact", "written") and not self._is_written:
            self._warn(secrecy.PAID_ANEW)
            return False
        return True

    async def _find_written(self, chain: Hash, terms: BatchTerms) -> None:
        written = self._journal.read("fact", "written")
        is_alike = self._journal.is_confidential == bool(terms.confidential)
        if not (written and is_alike and self._is_in_journal(chain)):
            self._is_written = False
        elif not self._is_written:
            self._is_written = written == await trio.to_thread.run_sync(self._fingerprint)

    async def _resume(self, chain: Hash) -> bool:
        """Take the version in which parts were paid for. False if those were of another batch,
        which has ended. Raises Invalid(`batch_differs`)."""
        journal = self._journal
        brought = await bring_folder(self._wanted) if journal.read("fact", "brought") else None
        wanted = brought or self._wanted
        for task in list_begun(wanted, journal):
            self._use(task)
            await trio.to_thread.run_sync(self._read, trio.from_thread.check_cancelled)
            if self._is_in_journal(chain):
                self._warn(*describe_kept_rules(wanted, task, journal))
                return True
        if journal.has_ended:
            return False
        raise Invalid(
            "batch_differs",
            "the unfinished batch for this output has other rows, another model or another "
            f"chain; restore them, end it with `aios job cancel`, or delete {journal.path}",
        )

    async def _begin(self, chain: Hash, driver: Driver, terms: BatchTerms) -> None:
        """Raises as `find_workers`."""
        fitting = await driver.find_workers()
        workers = list_affordable(driver.buyer, list_present(driver.buyer, fitting) or fitting)
        parts = divide_rows(self._spool, workers, terms, self.task.spec.brought_mib)
        key = self._new_key if terms.confidential else None
        self._journal.begin(self._identify(chain, key), parts)
        note_rules(self._journal, self.task)
        if terms.confidential:
            secrecy.note_secrecy(self._journal, self._new_key, terms.confidential)

    def _identify(self, chain: Hash, key: JobKey | None) -> Hash:
        plain = identify_batch(chain, self.task.spec, self._spool.hasher.digest())
        return key.identify(plain) if key else plain

    def _is_in_journal(self, chain: Hash) -> bool:
        return self.id == self._identify(chain, secrecy.read_job_key(self._journal))

    async def _check_network(self, client: Client, terms: BatchTerms) -> None:
        opening = partial(self._open_driver, client, terms)
        task = await find_offered(self._wanted, opening, may_bring=self.may_bring)
        self._use(task)
        if task is not self._wanted:
            self._warn(f"the network lacks {self._wanted.title}, so its weights are sent")
        # A run must not publish weights of which its quote has said nothing.
        self.may_bring &= bool(task.spec.brought_mib)

    def _use(self, task: RowTask) -> None:
        was = self.task.version, self.task.model.base, self.task.model.notes
        if (task.version, task.model.base, task.model.notes) != was:
            self._digest = b""  # The same lines give other questions or notes, so read them again.
        self.task, self._record = task, replace(self._record, spec=task.spec)

    def _warn(self, *notes: str) -> None:
        self.notes += [note for note in notes if note not in self._warned]
        self._warned.update(notes)

    def _open_output(self) -> BatchOutput:
        return BatchOutput(
            *(self._out, self._may_overwrite, self.task, self._record.options),
            *(self._spool, self._journal, self.on_step),
        )

    def _read(self, check: Callable[[], None] = lambda: None, *, is_sent: bool = True) -> None:
        def tell(step: str, share: float) -> None:
            check()
            self.on_step(step, share)

        if self._digest:
            return
        self._spool.clear()
        self._reading_notes = []
        options = self._record.options
        with following_passes(tell):
            digest = hash_source(self._file) if is_sent else b""
            for block in read_blocks(self._file, self.task, options, self._reading_notes.append):
                check()
                self._spool.add(block, is_sent=is_sent)
                if (most := self.input_bytes_max) is not None and self._spool.file_bytes > most:
                    why = f"its rows need more than the {most >> 20:,} MiB that are free for them"
                    raise Invalid("job_too_large", why)
        self._digest = digest

    def _finish(self, record: JobRecord, written: WrittenOutput) -> None:
        if key := secrecy.read_job_key(self._journal):
            record = name_key(replace(record, parts=record_parts(self._journal)), key)
            if self.seals_key:
                record = seal_key(record, key, self._spool.hasher.digest())
            self._warn(*secrecy.keep_key(self._out, key))
        else:
            parts = (RecordedPart(require(it.job, "paid"), it.rows) for it in self._journal.parts)
            record = replace(record, parts=tuple(parts))
        self._close_output(record, written)
        if os.path.isfile(self._out):
            flush_path(Path(self._out))
            sync_folder(Path(self._out).parent)
        counts = b"%d %d %d" % (written.rows, written.failed, written.cut)
        self._journal.finish(self._fingerprint(), counts)
        with suppress(OSError, AiosError):
            if hash_source(self._file) == self._digest:
                return
        self._warn("the input has changed meanwhile; the output has its rows from before")

    def _close_output(self, record: JobRecord, written: WrittenOutput) -> None:
        write_record(self._out, record)
        self._open_output().remove_partial()
        self.notes += written.notes

    def _fingerprint(self) -> bytes:
        """Differs if the input, the options or the output do."""
        if not (exists(self._out) and exists(self._out + RECORD_SUFFIX)):
            return b""
        with local_copy(self._out) as out:
            return sha256(self._digest + hash_source(out) + schema.encode(self._record.options))


def read_last_run(journal: PartJournal) -> JobRecord:
    """Read what a batch was last run with. Raises Invalid(`job_record_unfit`)."""
    if not (stored := journal.read("fact", "record")):
        why = f"{journal.path} does not name its input; repeat `aios job run` to get its results"
        raise Invalid("job_record_unfit", why)
    return schema.decode(JobRecord, stored)
