"""Checks the output of a batch: it is written again from the committed results, and compared.

The record only says where to look. The chain has the model, the rows and the results of each part.
"""

import filecmp
import hashlib
import pickle
import secrets
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from itertools import chain, compress, count, islice, repeat
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, BinaryIO, Final, Literal

import numpy as np
import trio

from compute.batch.api import (
    BatchSources,
    JobRecord,
    PieceReader,
    ReadingOptions,
    RecordedPart,
    RowBlock,
    RowTask,
    compare_downloads,
    following_passes,
    identify_batch,
    join_pieces,
    name_sources,
    open_recorded,
    open_sources,
    pair_blocks,
    read_blocks,
    read_entries,
    read_record,
    rebuild_results,
    without_message,
    write_blocks,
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
from p2p_aios.system.files import open_spool
from p2p_aios.system.refusal import attempting
from p2p_aios.tables.options import DEFAULT_OPTIONS
from p2p_aios.tables.s3 import exists, is_prefix, is_s3, local_copy
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.compute import JobKind
from p2p_aios.types.node_jobs import INPUT, OUTPUT
from p2p_aios.units import Cid, Hash

SAMPLE_ROWS: Final = 64
DIFFERENCES_MAX: Final = 20
ROWS_AT_ONCE: Final = 256
READING_SHARE: Final = 0.3
"""Of the progress."""
_Results = Sequence[RowResult]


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
    source: BatchSources | None = None,
    model: str | Path | None = None,
    sample: int | Literal["auto"] | None = "auto",
    on_progress: Callable[[float], None] = lambda _: None,
    downloaded: Sequence[Path] = (),
) -> JobVerification:
    """Check every row of an output, and calculate `sample` random rows again; None means all.

    "auto" is `SAMPLE_ROWS`, but all rows of a local run, since nothing else vouches for them. Such
    a run needs no client. source, model: if they are no longer where the record says.
    downloaded: files of results from the Batch API, which must follow from this output.

    Raises Invalid: `job_record_unfit`, `data_file_missing`, `unknown_job`, and as `open_sources`,
    `read_blocks` and `open_recorded`.
    """

    def on_download(_step: str, _share: float) -> None:
        trio.from_thread.check_cancelled()

    def run() -> JobVerification:
        record = read_record(output)
        is_local = record.chain is None
        if not is_local and (not client or trio.from_thread.run(client.chain)[0] != record.chain):
            why = f"this batch ran on chain {(record.chain or b'').hex()}; ask one of its nodes"
            raise Invalid("job_record_unfit", why)
        names = name_sources(source or (record.input, *record.more_inputs))
        _require_files(names, output)
        task = open_recorded(record, model or record.model_name)
        with (
            open_sources(names, output, on_download, lambda: bool(task.model.image)) as rows,
            local_copy(output) as written,
        ):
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
    client: Client, id: Hash, source: BatchSources | None = None, **options: Any
) -> JobVerification:
    """Fetch the files of a job that the node has run, and check them with `verify_job`."""
    with TemporaryDirectory(prefix="aios-") as folder:
        await fetch_job_files(client, id, Path(folder))
        rows = source or f"{folder}/{INPUT}"
        return await verify_job(client, f"{folder}/{OUTPUT}", rows, **options)


def is_local_run(output: str | Path) -> bool:
    """Tell whether its check needs no node. Raises Invalid(`job_record_unfit`)."""
    return read_record(output).chain is None


def _require_files(inputs: Sequence[str], output: str | Path) -> None:
    for name in inputs:
        if not ((is_s3(name) and is_prefix(name)) or exists(name)):
            raise Invalid("data_file_missing", f"there is no input {name}; name it with --input")
    if not (is_s3(output) or Path(output).is_file()):
        raise Invalid("data_file_missing", f"there is no file {output}")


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
    is_sent: bytearray = field(default_factory=bytearray)
    """For each row, whether it has a question."""
    asks_node_first: bool = False
    """Rounded predictions never give their results back, so that is not tried for each part."""

    def run(self, sample: int | None) -> None:
        outcome, options = self.outcome, self.record.options
        with open_spool() as spool, TemporaryDirectory() as folder:
            digest, blocks = self._read(spool)
            self._check_counts()
            if sample is not None and sample < outcome.sent:
                places = set(secrets.SystemRandom().sample(range(outcome.sent), sample))
                self.drawn = {row for place, row in enumerate(self._numbers()) if place in places}
            questions = PieceReader(block.questions for block in blocks())
            results = self._local(questions) if outcome.is_local else self._committed(questions)
            expected, pairs = Path(folder, self.output.name), pair_blocks(blocks(), results)
            outcome.bad_rows = write_blocks(expected, self.task, options, pairs).failed
            if not filecmp.cmp(expected, self.output, shallow=False):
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

    def _numbers(self) -> Iterator[int]:
        """Those of the rows with a question."""
        return compress(count(1), self.is_sent)

    def _entries(self) -> Iterator[Any]:
        try:
            with attempting("file_unreadable", f"read {self.output}"):
                yield from read_entries(self.output)
        except Invalid as fault:
            raise _CheckEnded(fault.message) from None

    def _read(self, spool: BinaryIO) -> tuple[bytes, Callable[[], Iterator[RowBlock]]]:
        """Parse the input once. Returns the digest of all questions, and a reader of its blocks."""

        def load() -> Iterator[RowBlock]:
            for start in starts:
                trio.from_thread.check_cancelled()
                spool.seek(start)
                yield pickle.load(spool)

        def on_step(_step: str, share: float) -> None:
            trio.from_thread.check_cancelled()
            self.on_progress(READING_SHARE * share if starts else 0)

        starts, hasher = list[int](), hashlib.sha256()
        with following_passes(on_step):
            for block in read_blocks(self.source, self.task, self.record.options):
                trio.from_thread.check_cancelled()
                hasher.update(block.joined)
                self.is_sent += np.isin(np.arange(len(block)), block.places).tobytes()
                starts.append(spool.tell())
                pickle.dump(block, spool)
        self.outcome.rows, self.outcome.sent = len(self.is_sent), self.is_sent.count(1)
        return hasher.digest(), load

    def _check_counts(self) -> None:
        outcome = self.outcome
        if (rows := max(0, sum(1 for _ in self._entries()) - 1)) != outcome.rows:
            self.differ(f"the output has {rows:,} rows, but the input has {outcome.rows:,}")
        held = sum(part.rows for part in self.record.parts)
        if not outcome.is_local and held != outcome.sent:
            raise _CheckEnded(f"the parts have {held:,} rows, but the input gives {outcome.sent:,}")

    def _reach(self, row: int) -> None:
        trio.from_thread.check_cancelled()
        self.on_progress(READING_SHARE + (1 - READING_SHARE) * row / self.outcome.rows)

    @property
    def _step(self) -> int:
        return max(ROWS_AT_ONCE, self.task.rows_together)

    def _repeat(self, numbers: Sequence[int], questions: Sequence[bytes]) -> _Results:
        pieces = []
        for start in range(0, len(questions), self._step):
            some = questions[start : start + self._step]
            pieces.append(answer_rows(self.task.spec, self.task.blobs, some, None))
            self._reach(numbers[start + len(some) - 1])
        self.outcome.repeated += len(questions)
        return join_pieces(pieces)

    def _repeat_drawn(
        self, numbers: Sequence[int], questions: Sequence[bytes]
    ) -> dict[int, RowResult]:
        """By their places among these rows."""
        if self.drawn is None:
            return dict(enumerate(self._repeat(numbers, questions)))
        places = [place for place, number in enumerate(numbers) if number in self.drawn]
        own = self._repeat([numbers[n] for n in places], [questions[n] for n in places])
        return dict(zip(places, own, strict=True))

    def _local(self, sent: PieceReader[bytes]) -> Iterator[_Results]:
        waiting, unchecked = self._numbers(), RowResult()
        while numbers := [*islice(waiting, self._step)]:
            questions = sent.take(len(numbers))
            if self.drawn is None:
                yield self._repeat(numbers, questions)
            else:
                own = self._repeat_drawn(numbers, questions)
                yield [own.get(place, unchecked) for place in range(len(numbers))]

    def _committed(self, sent: PieceReader[bytes]) -> Iterator[_Results]:
        waiting = self._numbers()
        entries = compress(chain(islice(self._entries(), 1, None), repeat(b"")), self.is_sent)
        for place, part in enumerate(self.record.parts, 1):
            numbers, questions = [*islice(waiting, part.rows)], sent.take(part.rows)
            name = f"part {place}, job {part.job.hex()}"
            span = f"rows {numbers[0]:,} to {numbers[-1]:,}"
            job = self._prove(part, questions, f"{span} ({name})")
            origin = f" ({name}, worker {format_address(require(job.worker, 'it is settled'))})"
            self.origins.append((numbers[0], origin))
            self.outcome.unaudited_parts += bool(job.code)
            cid = require(job.receipt, "it is settled").output
            codec = PartCodec(part_of(job.specification))
            if results := self._find_results(codec, cid, [*islice(entries, part.rows)]):
                for at, own in self._repeat_drawn(numbers, questions).items():
                    if own != results[at]:
                        self.differ(f"row {numbers[at]:,}{origin}: the worker's result is wrong")
            else:
                results = self._repeat(numbers, questions)
                if not matches(cid, codec.encode_results(results)):
                    self.differ(f"{span}{origin}: the worker has committed a wrong result")
            self._reach(numbers[-1])
            yield results

    def _prove(self, part: RecordedPart, questions: Sequence[bytes], name: str) -> JobView:
        job = trio.from_thread.run(self._node.job, part.job)
        order = job.specification
        if order.kind is not JobKind.BATCH or job.state is not JobStatus.SETTLED:
            raise _CheckEnded(f"{name}: the job is no settled part of a batch")
        if (terms := part_of(order)).spec != self.task.spec:
            raise _CheckEnded(f"{name}: the job has another model")
        self.batches.add(terms.batch)
        with suppress(Invalid):  # Other rows may not even fit into such a part.
            rows = PartCodec(terms).encode_rows(questions)
            if terms.rows == part.rows and matches(order.inputs[0], rows):
                return job
        raise _CheckEnded(f"{name}: the job had other rows than this input gives")

    def _find_results(self, codec: PartCodec, cid: Cid, entries: Sequence[Any]) -> _Results:
        """From the output, or else from the node. Empty if neither has them."""
        if self.asks_node_first and (fetched := self._fetch_results(codec, cid)):
            return fetched
        claimed = rebuild_results(self.task, entries, self.output.suffix.lower())
        with suppress(Invalid, ValueError):
            if claimed and matches(cid, blob := codec.encode_results(claimed)):
                self.asks_node_first = False
                return codec.decode_results(blob)
        has_asked, self.asks_node_first = self.asks_node_first, True
        return () if has_asked else self._fetch_results(codec, cid)

    def _fetch_results(self, codec: PartCodec, cid: Cid) -> _Results:
        try:
            blob = trio.from_thread.run(self._node.get_blob, cid, PART_BYTES_MAX)
            return codec.decode_results(blob)
        except (Invalid, Unavailable):
            return ()

    def _compare(self, expected: Iterator[Any], found: Iterator[Any]) -> None:
        if next(expected) != next(found, None):
            raise _CheckEnded(
                "the output has other columns than the batch gives, or was saved anew"
            )
        known, suffix = self.drawn if self.outcome.is_local else None, self.output.suffix.lower()
        for row, is_sent, right, entry in zip(
            count(1), self.is_sent, expected, found, strict=False
        ):
            if entry == right or (known is not None and is_sent and row not in known):
                continue
            if without_message(entry, suffix) != without_message(right, suffix):
                place = bisect_right(self.origins, row, key=lambda origin: origin[0]) - 1
                origin = self.origins[place][1] if is_sent else ""
                basis = "receipt" if origin else "model"
                self.differ(f"row {row:,}{origin}: the file differs from input and {basis}")
