"""Checks the output of a batch: it is written again from the committed results, and compared.

The record only says where to look. The chain has the model, the rows and the results of each part.
"""

import hashlib
import secrets
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from itertools import chain, islice, repeat
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, Literal

import trio

from compute.batch.api import (
    InputRow,
    JobRecord,
    ReadingOptions,
    RecordedPart,
    RowTask,
    compare_downloads,
    identify_batch,
    open_recorded,
    read_entries,
    read_record,
    read_rows,
    rebuild_results,
    without_message,
    write_output,
)
from compute.batch.calculating import answer_rows
from compute.batch.parts import PartCodec, RowResult
from p2p_aios.codec.cid import matches
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.sdk import Client
from p2p_aios.sdk.node_jobs import fetch_job_files
from p2p_aios.tables.options import DEFAULT_OPTIONS
from p2p_aios.tables.s3 import exists, local_copy
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.compute import JobKind
from p2p_aios.types.node_jobs import INPUT, OUTPUT
from p2p_aios.units import Cid, Hash

SAMPLE_ROWS: Final = 64
DIFFERENCES_MAX: Final = 20
ROWS_AT_ONCE: Final = 256
_SentRows = Iterator[tuple[int, bytes, Any]]
"""The number of each, its question, and its entry in the output."""


@dataclass(slots=True)
class JobVerification:
    is_local: bool
    parts: int
    assumed: tuple[str, ...]
    """Options that only the record states."""
    model: str
    """Its name, as the record or the folder has it. Only the hash identifies it."""
    model_hash: str
    """The CID of trained weights, as `aios model show` has it, or the id of a pretrained model."""
    rows: int = 0
    sent: int = 0
    """Rows for the model. The others had an error before."""
    bad_rows: int = 0
    repeated: int = 0
    unaudited_parts: int = 0
    differences: tuple[str, ...] = ()
    """The first `DIFFERENCES_MAX`."""

    @property
    def confirmed(self) -> str:
        """What holds if there are no differences."""
        told = f"{self.repeated:,} of {self.sent:,} results were calculated again, and are right"
        if self.is_local:
            told = f"a local run: {told}"
            if self.repeated < self.sent:
                told += "; the others are not checked"
        else:
            told = (
                f"all {self.rows:,} rows follow from the input and from what the workers have "
                f"committed; {told}; {self.unaudited_parts:,} of {self.parts:,} parts had no audit"
            )
        told += "; of errors, only the codes are checked" if self.bad_rows else ""
        return told + (f"; this assumes {', '.join(self.assumed)}" if self.assumed else "")


class _CheckEnded(Exception):
    """A difference after which nothing more can be compared."""


async def verify_job(
    client: Client | None,
    output: str | Path,
    source: str | Path | None = None,
    model: str | Path | None = None,
    sample: int | Literal["auto"] | None = "auto",
    on_progress: Callable[[float], None] = lambda _: None,
    downloaded: Sequence[Path] = (),
) -> JobVerification:
    """Check every row of an output, and calculate `sample` random rows again; None means all.

    "auto" is `SAMPLE_ROWS`, but all rows of a local run, since nothing else vouches for them. Such
    a run needs no client. source, model: if they are no longer where the record says.
    downloaded: files of results from the Batch API, which must follow from this output.

    Raises Invalid: `job_record_unfit`, `data_file_missing`, `unknown_job`, and as `read_rows` and
    `open_recorded`.
    """

    def run() -> JobVerification:
        record = read_record(output)
        is_local = record.chain is None
        if not is_local and (not client or trio.from_thread.run(client.chain)[0] != record.chain):
            why = f"this batch ran on chain {(record.chain or b'').hex()}; ask one of its nodes"
            raise Invalid("job_record_unfit", why)
        if not exists(given := source or record.input):
            raise Invalid("data_file_missing", f"there is no input {given}; name it with --input")
        with local_copy(given) as rows, local_copy(output) as written:
            if not written.is_file():
                raise Invalid("data_file_missing", f"there is no file {output}")
            task = open_recorded(record, model or record.model_name)
            assumed = _list_assumed(record.options)
            outcome = JobVerification(is_local, len(record.parts), assumed, *task.model.identity)
            check = _OutputCheck(client, record, task, rows, written, outcome, on_progress)
            try:
                check.run((None if is_local else SAMPLE_ROWS) if sample == "auto" else sample)
            except _CheckEnded as end:
                check.differ(str(end))
            if downloaded and not outcome.differences:
                outcome.differences = compare_downloads(task, rows, written, downloaded)
        return outcome

    return await trio.to_thread.run_sync(run)


async def verify_node_job(
    client: Client, id: Hash, source: str | Path | None = None, **options: Any
) -> JobVerification:
    """Fetch the files of a job that the node has run, and check them with `verify_job`."""
    with TemporaryDirectory(prefix="aios-") as folder:
        await fetch_job_files(client, id, Path(folder))
        rows = source or f"{folder}/{INPUT}"
        return await verify_job(client, f"{folder}/{OUTPUT}", rows, **options)


def is_local_run(output: str | Path) -> bool:
    """Tell whether its check needs no node. Raises Invalid(`job_record_unfit`)."""
    return read_record(output).chain is None


def _list_assumed(options: ReadingOptions) -> tuple[str, ...]:
    texts = tuple(name for name in options.table.text if name != options.text)
    own = {"text": texts, "positive": options.positive, "threshold": options.threshold}
    usual, given = asdict(DEFAULT_OPTIONS), (asdict(options.table) | own).items()
    return tuple(f"{name}={value!r}" for name, value in given if value != usual.get(name))


@dataclass(slots=True)
class _OutputCheck:
    """It runs in a thread of Trio."""

    client: Client | None
    record: JobRecord
    task: RowTask
    source: Path
    output: Path
    outcome: JobVerification
    on_progress: Callable[[float], None]
    drawn: set[int] | None = None
    """Numbers of the rows to repeat. None: all."""
    origins: list[tuple[int, str]] = field(default_factory=lambda: [(0, "")])
    """The first row of each part, and who has calculated it."""
    batches: set[Hash] = field(default_factory=set)
    """To which the parts belong."""

    def run(self, sample: int | None) -> None:
        outcome, options = self.outcome, self.record.options
        digest = self._draw(sample)
        if (rows := max(0, sum(1 for _ in self._entries()) - 1)) != outcome.rows:
            self.differ(f"the output has {rows:,} rows, but the input has {outcome.rows:,}")
        held = sum(part.rows for part in self.record.parts)
        if not outcome.is_local and held != outcome.sent:
            raise _CheckEnded(f"the parts have {held:,} rows, but the input gives {outcome.sent:,}")
        entries = zip(
            self._rows(), chain(islice(self._entries(), 1, None), repeat(b"")), strict=False
        )
        sent = ((row.number, row.question, entry) for row, entry in entries if row.question)
        results = self._local(sent) if outcome.is_local else self._committed(sent)
        pairs = ((row, next(results) if row.question else None) for row in self._rows())
        with TemporaryDirectory() as folder:
            expected = Path(folder, self.output.name)
            outcome.bad_rows = write_output(expected, self.task, options, pairs).failed
            self._compare(read_entries(expected), self._entries())
        if (id := self.record.chain) and self.batches - {
            identify_batch(id, self.task.spec, digest)
        }:
            self.differ("the batch had other rows: whole parts are missing, added or swapped")

    def differ(self, difference: str) -> None:
        self.outcome.differences = (*self.outcome.differences, difference)[:DIFFERENCES_MAX]

    @property
    def _node(self) -> Client:
        return require(self.client, "a batch with parts has a chain")

    def _rows(self) -> Iterator[InputRow]:
        for row in read_rows(self.source, self.task, self.record.options):
            trio.from_thread.check_cancelled()
            yield row

    def _entries(self) -> Iterator[Any]:
        try:
            yield from read_entries(self.output)
        except Invalid as fault:
            raise _CheckEnded(fault.message) from None

    def _draw(self, sample: int | None) -> bytes:
        """Reservoir sampling. It also counts the rows, and returns the digest of all questions."""
        drawn, hasher = list[int](), hashlib.sha256()
        for row in self._rows():
            hasher.update(row.question or b"")
            self.outcome.rows += 1
            self.outcome.sent += row.question is not None
            if row.question and sample:
                if len(drawn) < sample:
                    drawn.append(row.number)
                elif (place := secrets.randbelow(self.outcome.sent)) < sample:
                    drawn[place] = row.number
        self.drawn = None if sample is None else set(drawn)
        return hasher.digest()

    def _repeat(self, rows: dict[int, bytes], drawn: set[int] | None) -> dict[int, RowResult]:
        numbers = (number for number in rows if drawn is None or number in drawn)
        results: dict[int, RowResult] = {}
        while some := [*islice(numbers, ROWS_AT_ONCE)]:
            trio.from_thread.check_cancelled()
            own = answer_rows(self.task.spec, self.task.blobs, [rows[n] for n in some], None)
            results |= dict(zip(some, own, strict=True))
            self.on_progress(some[-1] / self.outcome.rows)
        self.outcome.repeated += len(results)
        return results

    def _local(self, sent: _SentRows) -> Iterator[RowResult]:
        while rows := {number: question for number, question, _ in islice(sent, ROWS_AT_ONCE)}:
            own = self._repeat(rows, self.drawn)
            yield from (own.get(number, RowResult()) for number in rows)

    def _committed(self, sent: _SentRows) -> Iterator[RowResult]:
        for place, part in enumerate(self.record.parts, 1):
            numbers, questions, entries = zip(*islice(sent, part.rows), strict=True)
            name = f"part {place}, job {part.job.hex()}"
            span = f"rows {numbers[0]:,} to {numbers[-1]:,}"
            job = self._prove(part, questions, f"{span} ({name})")
            origin = f" ({name}, worker {format_address(require(job.worker, 'it is settled'))})"
            self.origins.append((numbers[0], origin))
            self.outcome.unaudited_parts += bool(job.code)
            cid = require(job.receipt, "it is settled").output
            codec = PartCodec(part_of(job.specification))
            committed = self._find_results(codec, cid, entries)
            own = self._repeat(
                dict(zip(numbers, questions, strict=True)), self.drawn if committed else None
            )
            if not committed and not matches(cid, codec.encode_results([*own.values()])):
                self.differ(f"{span}{origin}: the worker has committed a wrong result")
            for number, result in zip(numbers, committed or own.values(), strict=True):
                if own.get(number, result) != result:
                    self.differ(f"row {number:,}{origin}: the worker's result is wrong")
                yield result
            self.on_progress(numbers[-1] / self.outcome.rows)

    def _prove(self, part: RecordedPart, questions: Sequence[bytes], name: str) -> JobView:
        job = trio.from_thread.run(self._node.job, part.job)
        order = job.specification
        if order.kind is not JobKind.BATCH or job.state is not JobStatus.SETTLED:
            raise _CheckEnded(f"{name}: the job is no settled part of a batch")
        if (terms := part_of(order)).spec != self.task.spec:
            raise _CheckEnded(f"{name}: the job has another model")
        rows = PartCodec(terms).encode_rows(questions)
        if terms.rows != part.rows or not matches(order.inputs[0], rows):
            raise _CheckEnded(f"{name}: the job had other rows than this input gives")
        self.batches.add(terms.batch)
        return job

    def _find_results(
        self, codec: PartCodec, cid: Cid, entries: Sequence[Any]
    ) -> Sequence[RowResult]:
        """From the output, or else from the node. Empty if neither has them."""
        claimed = rebuild_results(self.task, entries, self.output.suffix.lower())
        with suppress(Invalid, ValueError):
            if claimed and matches(cid, blob := codec.encode_results(claimed)):
                return codec.decode_results(blob)
        with suppress(Invalid, Unavailable):
            return codec.decode_results(
                trio.from_thread.run(self._node.get_blob, cid, PART_BYTES_MAX)
            )
        return ()

    def _compare(self, expected: Iterator[Any], found: Iterator[Any]) -> None:
        if next(expected) != next(found, None):
            raise _CheckEnded(
                "the output has other columns than the batch gives, or was saved anew"
            )
        known, suffix = self.drawn if self.outcome.is_local else None, self.output.suffix.lower()
        for row, right, entry in zip(self._rows(), expected, found, strict=False):
            if entry == right or not (known is None or row.error or row.number in known):
                continue
            if without_message(entry, suffix) != without_message(right, suffix):
                place = bisect_right(self.origins, row.number, key=lambda origin: origin[0]) - 1
                origin = "" if row.error else self.origins[place][1]
                basis = "receipt" if origin else "model"
                self.differ(f"row {row.number:,}{origin}: the file differs from input and {basis}")
