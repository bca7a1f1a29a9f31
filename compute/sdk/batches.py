"""Batch inference: embeds, predicts, reranks or answers each row of a file, on workers or here.

with open_batch("embed", "texts.csv", MODEL, "vectors.parquet") as batch:
    quote = await batch.quote(client, key.address)
    summary = await batch.run(client, key)
"""

import hashlib
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile
from typing import Final

import trio

from compute.batch.api import (
    RECORD_SUFFIX,
    ChosenModel,
    InputRow,
    JobRecord,
    ReadingOptions,
    RecordedPart,
    RowTask,
    WrittenOutput,
    check_output,
    choose_model,
    identify_batch,
    read_rows,
    write_output,
    write_record,
)
from compute.batch.calculating import answer_rows
from compute.batch.parts import PartCodec, RowResult
from compute.export.api import own_paths
from compute.images.folders import endangered, is_image_folder, list_images
from compute.planning.api import refuse_overwriting
from compute.pretrained.api import OnStep, quietly
from compute.sdk.buying.cancelling import Cancellation, cancel_batch, cancel_job
from compute.sdk.buying.journal import (
    JOURNAL_SUFFIX,
    BatchCost,
    PartEntry,
    PartJournal,
    full_name,
    journal_place,
    open_part_journal,
)
from compute.sdk.buying.offers import explain_engine, find_takers
from compute.sdk.buying.parts import ORDERS_MAX as ORDERS_MAX
from compute.sdk.buying.parts import PartOrders
from compute.sdk.buying.prices import BatchTerms, OnOrder, approve_all, read_tariff, require_funds
from compute.sdk.buying.rows import RowSpool, usual_part_s
from compute.sdk.buying.versions import (
    choose_offered,
    choose_rules,
    describe_fallback,
    has_ended,
    list_begun,
    note_rules,
)
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.compute.queries import GetOffers, get_offers
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk.chapters import require_chapter
from p2p_aios.sdk.client import Client
from p2p_aios.system.files import flush_path, sync_folder
from p2p_aios.system.paths import with_folders
from p2p_aios.system.steady import changed
from p2p_aios.tables.s3 import exists, local_copy
from p2p_aios.types.batches import BatchTask
from p2p_aios.types.engines import EnginePart
from p2p_aios.units import Address, Amount, Hash

__all__ = [
    "BatchCost",
    "BatchTask",
    "BatchTerms",
    "Cancellation",
    "ReadingOptions",
    "cancel_batch",
    "cancel_job",
    "open_batch",
]

_USUAL_TERMS: Final = BatchTerms()
_TOO_DEAR: Final = "the workers with the newer one ask for more than the usual price"
OnBatchRows = Callable[[int, int], None]
"""Gets the number of rows that are done, and of all that can be calculated."""


@dataclass(frozen=True, slots=True)
class BatchQuote:
    rows: int
    bad_rows: int
    """Those that are not sent."""
    parts: int
    done_parts: int
    unpaid_parts: int
    """The following fields are about these."""
    workers: int
    """Without those that are off, or have just missed."""
    payment: Amount
    fees: Amount
    """An estimate."""
    is_private: bool
    """Whether only members can read the network."""


@dataclass(frozen=True, slots=True)
class BatchSummary:
    """Of all runs that the batch took."""

    out: str
    record: str
    rows: int
    bad_rows: int
    cut_texts: int
    parts: int
    audited_parts: int
    unaudited_parts: int
    repeated_parts: int
    """Those that were paid again, because a result was distrusted or lost."""
    workers: tuple[Address, ...]
    struck: tuple[Address, ...]
    paid: Amount
    fees: Amount
    repeated_cost: Amount
    """It is a part of `paid`."""


@contextmanager
def open_batch(
    task: str | BatchTask,
    source: str | Path,
    model: str | Path,
    out: str | Path,
    options: ReadingOptions | None = None,
    *,
    overwrite: bool = False,
    on_progress: OnStep = quietly,
    chosen: ChosenModel | RowTask | None = None,
) -> Iterator["FileBatch"]:
    """Get the model, and lock the output. source, out: files, or s3://BUCKET/KEY.

    task: as `aios job run` names it.
    chosen: that of an earlier batch with this task and model, which is then not read again.
    Raises Invalid: `output_is_input`, `file_exists`; and as `choose_model` and `check_output`.
    """
    source, out, options = full_name(source), full_name(out), options or ReadingOptions()
    if source == out:
        raise Invalid("output_is_input", f"this command reads {out}; choose another name for --out")
    for suffix in ("", RECORD_SUFFIX, JOURNAL_SUFFIX):
        place = Path(out + suffix)
        refuse_overwriting(place, endangered(Path(source), place), *own_paths(Path(model)))
    if os.path.isdir(out):
        raise Invalid("file_exists", f"{out} is a folder; name a file with --out")
    place = journal_place(out)
    with ExitStack() as stack:
        journal = stack.enter_context(open_part_journal(place))
        if exists(out) and not (overwrite or journal.has_orders):
            raise _taken(out)
        file = stack.enter_context(local_copy(source))
        if not (file.is_file() or is_image_folder(file)):
            why = "is no regular file; a batch reads it twice" if file.exists() else "is missing"
            raise Invalid("data_file_missing", f"{source} {why}")
        if chosen is None:
            name = task.name.lower() if isinstance(task, BatchTask) else task
            chosen = choose_model(name, model, on_progress)
        own = chosen.task if isinstance(chosen, ChosenModel) else chosen
        if file.is_dir() and not own.model.image:
            raise Invalid("pretrained_misfit", f"{source} has images, and this model takes none")
        own = choose_rules(own, journal, file, options)
        options = own.complete_options(file, options)
        check_output(out, own, options)
        name = with_folders([str(model)], Path())[0]
        record = JobRecord(
            own.spec,
            name,
            source,
            options,
            image_reader=own.image_reader,
            request_reader=own.request_reader,
        )
        spool = RowSpool(stack.enter_context(TemporaryFile(dir=place.parent)), own)
        yield FileBatch(own, record, file, out, overwrite, spool, journal)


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
        self._rows, self._digest, self._is_written = 0, b"", False
        self._wanted = self.task
        """As a local run has it. For a network with older programs, `task` falls back."""
        self._too_new_rows, self._why_older = 0, ""
        self._reading_notes: list[str] = []
        self._warned: set[str] = set()

    @property
    def chosen(self) -> ChosenModel:
        """Its model, for `open_batch`."""
        return ChosenModel(self._wanted, self.task.spec)

    def cost(self) -> BatchCost:
        """Add up what all its runs have paid and locked."""
        return self._journal.cost()

    def run_here(self, on_rows: OnBatchRows = lambda *_: None) -> BatchSummary:
        """Calculate on this machine. The output has the same bytes as that of `run`."""

        def calculate() -> Iterator[RowResult]:
            done, spec, blobs = 0, self.task.spec, self.task.blobs
            for part in self._spool.divide(1):
                on_rows(done, self._spool.count)
                yield from answer_rows(spec, blobs, self._spool.rows(part), None)
                done += part.rows

        self._require_place()
        self._read()
        self._warn(*self._reading_notes)
        return self._summarize(self._write(self._record, calculate()), [])

    async def quote(
        self, client: Client, account: Address, terms: BatchTerms = _USUAL_TERMS
    ) -> BatchQuote:
        """Say what `run` would cost. It sends neither rows nor orders.

        Raises Invalid: `unknown_action`, `no_worker`, `base_not_accepted`, `funds_insufficient`,
        `batch_differs`, `file_exists`.
        """
        orders, parts = await self._plan(client, terms), self._journal.parts
        left = [] if self._is_written else [n for n, it in enumerate(parts) if not it.is_fetched]
        unpaid = [number for number in left if not parts[number].signed]
        workers = []
        if unpaid:
            highest = max(terms.payment(parts[number]) for number in unpaid)
            workers = await orders.find_workers(highest, account)
        jobs = [orders.write_order(number, cid_of(b""), workers) for number in unpaid]
        payments = [job.payment for job in jobs]
        payment, fees = Amount(sum(payments)), Amount(sum(map(orders.tariff.fee, jobs)))
        cheapest = min(payments, default=Amount(0))
        present = len(find_takers(orders.present(workers), cheapest))
        if jobs and not present:
            self._warn("all workers for this model are off or have just missed, so parts may wait")
        if jobs and (loss := orders.tariff.describe_loss(cheapest)):
            self._warn(f"on the smallest part, {loss}; raise --price or --part-rows")
        await require_funds(client, account, payment + fees, "batch")
        is_private = (await client.read(list_members, NoParameters())).is_private
        counts = (self._rows, self._rows - self._spool.count, len(parts), len(parts) - len(left))
        return BatchQuote(*counts, len(unpaid), present, payment, fees, is_private)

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
        journal = self._journal
        await self.quote(client, key.address, terms)
        if not self._is_written:
            for ending in ("written", "cancelled"):
                if journal.read("fact", ending):
                    journal.note_fact(ending, b"")
            orders = await self._open_orders(client, terms, self.task)
            await orders.run(key, on_rows, approve)
            parts = tuple(RecordedPart(require(it.job, "settled"), it.rows) for it in journal.parts)
            record = replace(self._record, chain=(await client.chain())[0], parts=parts)
            await trio.to_thread.run_sync(self._finish, record)
        rows, failed, cut = map(int, journal.read("fact", "counts").split())
        return self._summarize(WrittenOutput(rows, failed, cut), journal.parts)

    async def _open_orders(self, client: Client, terms: BatchTerms, task: RowTask) -> PartOrders:
        tariff = await read_tariff(client)
        terms.check(tariff.params)
        return PartOrders(
            client, tariff, task, self._spool, self._journal, terms, self.notes.append
        )

    async def _plan(self, client: Client, terms: BatchTerms) -> PartOrders:
        """Divide the rows, or find out how far an earlier run has come."""
        await require_batches(client)
        journal, (chain, _) = self._journal, await client.chain()
        is_begun = journal.has_orders and await self._resume(chain)
        if not is_begun:
            await self._choose_version(client, terms)  # before a large file is read
            await trio.to_thread.run_sync(self._read, trio.from_thread.check_cancelled)
        self._warn(*self._reading_notes)
        orders = await self._open_orders(client, terms, self.task)
        written = journal.read("fact", "written")
        is_same = journal.read("fact", "identity") == self._identify(chain)
        if is_same and written and not self._is_written:
            self._is_written = written == await trio.to_thread.run_sync(self._fingerprint)
        if not self._is_written:
            self._require_place()
            if not is_begun:
                await self._begin(chain, orders, terms)
            await orders.collect()
        return orders

    async def _resume(self, chain: Hash) -> bool:
        """Take the version in which parts were paid for. False if those were of another batch,
        which has ended. Raises Invalid(`batch_differs`)."""
        journal = self._journal
        for task in list_begun(self._wanted, journal):
            self._use(task)
            await trio.to_thread.run_sync(self._read, trio.from_thread.check_cancelled)
            if journal.read("fact", "identity") == self._identify(chain):
                if difference := describe_fallback(self._wanted, task):
                    self._warn(f"{difference}: it has begun so")
                return True
        if has_ended(journal):
            return False
        raise Invalid(
            "batch_differs",
            "the unfinished batch for this output has other rows, another model or another "
            f"chain; restore them, end it with `aios job cancel`, or delete {journal.path}",
        )

    async def _begin(self, chain: Hash, orders: PartOrders, terms: BatchTerms) -> None:
        """Raises Invalid(`no_worker`), and as `find_workers`."""
        if self._too_new_rows:
            why = f"a schema or tool calls run only with --local: {self._why_older}"
            if not self._spool.count:
                raise Invalid("no_worker", why)
            self._warn(f"rows that are refused and not sent: {self._too_new_rows:,}, because {why}")
        fitting = await orders.find_workers()
        workers = orders.affordable(orders.present(fitting) or fitting)
        parts = self._spool.divide(len(workers), terms.part_rows, usual_part_s(workers))
        self._journal.begin(self._identify(chain), parts)
        note_rules(self._journal, self.task)

    def _identify(self, chain: Hash) -> Hash:
        return identify_batch(chain, self.task.spec, self._spool.hasher.digest())

    async def _choose_version(self, client: Client, terms: BatchTerms) -> None:
        """Fall back to a version that the network has, if necessary. Raises as `find_workers`."""
        wanted = self._wanted
        orders = await self._open_orders(client, terms, wanted.fallbacks[0])
        fitting = await orders.find_workers()
        workers = orders.affordable(orders.present(fitting) or fitting)
        offers = await client.read(get_offers, GetOffers(wanted.spec.base))
        self._use(choose_offered(wanted, offers, workers))
        explain = partial(
            explain_engine, title=wanted.title, version=orders.tariff.version, offers=offers
        )
        # For the rows that its version refuses, the next one is enough.
        newer = (task for task in wanted.fallbacks if task.version > self.task.version)
        self._why_older = explain(next(newer, wanted).spec)
        if difference := describe_fallback(wanted, self.task):
            is_offered = any(offer.runs(wanted.spec) for offer in orders.present(fitting))
            why = _TOO_DEAR if is_offered and offers.audits(wanted.spec) else explain(wanted.spec)
            self._warn(f"{difference}: {why}")
        elif not all(offer.runs(self.task.spec) for offer in workers):
            self._warn("workers that have not been upgraded get no part of this batch")

    def _use(self, task: RowTask) -> None:
        if (task.version, task.model.base) != (self.task.version, self.task.model.base):
            self._digest = b""  # The same lines give other questions, so they are read again.
        self.task, self._record = task, replace(self._record, spec=task.spec)

    def _warn(self, *notes: str) -> None:
        self.notes += [note for note in notes if note not in self._warned]
        self._warned.update(notes)

    def _require_place(self) -> None:
        if not (self._may_overwrite or self._journal.read("fact", "writing")) and exists(self._out):
            raise _taken(self._out)

    def _read(self, check: Callable[[], None] = lambda: None) -> None:
        if self._digest:
            return
        self._spool.clear()
        digest = _hash_file(self._file)
        self._too_new_rows, self._reading_notes = 0, []
        options = self._record.options
        for row in read_rows(self._file, self.task, options, self._reading_notes.append):
            check()
            self._too_new_rows += row.needs_upgrade
            self._rows = row.number
            if row.question is not None:
                self._spool.add(row.question)
        self._digest = digest

    def _finish(self, record: JobRecord) -> None:
        def fetched() -> Iterator[RowResult]:
            batch = Hash(self._journal.read("fact", "identity"))
            for number, part in enumerate(record.parts):
                trio.from_thread.check_cancelled()
                codec = PartCodec(EnginePart(record.spec, part.rows, batch, number + 1))
                yield from codec.decode_results(self._journal.read("results", number))

        self._require_place()
        self._journal.note_fact("writing", b"1")
        written = self._write(record, fetched())
        if os.path.isfile(self._out):
            flush_path(Path(self._out))
            sync_folder(Path(self._out).parent)
        counts = b"%d %d %d" % (written.rows, written.failed, written.cut)
        self._journal.finish(self._fingerprint(), counts)

    def _write(self, record: JobRecord, results: Iterator[RowResult]) -> WrittenOutput:
        def pair() -> Iterator[tuple[InputRow, RowResult | None]]:
            hasher = hashlib.sha256()  # The images of a table can change while the table does not.
            for row in read_rows(self._file, self.task, record.options):
                hasher.update(row.question or b"")
                yield row, None if row.question is None else next(results, RowResult())
            is_same = hasher.digest() == self._spool.hasher.digest()
            if not is_same or _hash_file(self._file) != self._digest:
                raise changed(self._file)

        written = write_output(self._out, self.task, record.options, pair())
        write_record(self._out, record)
        self.notes += written.notes
        return written

    def _fingerprint(self) -> bytes:
        """Differs if the input, the options or the output do."""
        if not (exists(self._out) and exists(self._out + RECORD_SUFFIX)):
            return b""
        with local_copy(self._out) as out:
            return sha256(self._digest + _hash_file(out) + schema.encode(self._record.options))

    def _summarize(self, written: WrittenOutput, parts: list[PartEntry]) -> BatchSummary:
        audited = sum(part.is_audited for part in parts)
        return BatchSummary(
            *(self._out, self._out + RECORD_SUFFIX, written.rows, written.failed, written.cut),
            *(len(parts), audited, len(parts) - audited, sum(part.lost > 0 for part in parts)),
            workers=tuple(sorted({part.worker for part in parts if part.worker})),
            struck=tuple(sorted({worker for part in parts for worker in part.struck})),
            paid=Amount(sum(part.paid for part in parts)),
            fees=self.cost().fees if parts else Amount(0),
            repeated_cost=Amount(sum(part.lost for part in parts)),
        )


async def require_batches(client: Client) -> None:
    """Refuse a chain that has no batches. Raises Invalid(`unknown_action`)."""
    await require_chapter(client, "compute", 3, "a batch")


def _hash_file(path: Path) -> bytes:
    """Of a folder, only the names of its images."""
    if path.is_dir():
        return sha256(os.fsencode("\0".join(list_images(path).files)))
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def _taken(out: str) -> Invalid:
    return Invalid("file_exists", f"{out} exists; name another --out, or add --overwrite")
