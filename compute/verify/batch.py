"""Checks the output of a batch: it is written again from the committed results, and compared.

The record only says where to look. The chain has the model, the rows and the results of each part.
Those of a confidential batch are encrypted again, so that the node is asked only for the jobs.
"""

import filecmp
import hashlib
import pickle
import secrets
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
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
    RowBlock,
    RowTask,
    answer_own,
    compare_downloads,
    following_passes,
    join_pieces,
    name_sources,
    open_recorded,
    open_sources,
    pair_blocks,
    read_blocks,
    read_entries,
    read_record,
    read_recorded_key,
    rebuild_results,
    unseal_key,
    without_message,
    write_blocks,
)
from compute.batch.parts import RowResult
from compute.verify.batch_parts import CheckEnded, PartProver, ProvenPart
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.sdk import Client
from p2p_aios.sdk.node_jobs import fetch_job_files
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.system.files import open_spool
from p2p_aios.system.refusal import attempting
from p2p_aios.tables.options import DEFAULT_OPTIONS
from p2p_aios.tables.s3 import exists, is_prefix, is_s3, local_copy
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.node_jobs import INPUT, OUTPUT
from p2p_aios.units import Hash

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
    is_confidential: bool = False
    """Then all its parts count as unaudited."""
    workers: tuple[str, ...] = ()
    """Those that have signed the results."""
    compared_rows: int = 0
    """Rows for which a second worker has signed the same result."""
    recalculated_parts: int = 0
    """Those that were repeated whole, because their exact results were not at hand."""

    @property
    def confirmed(self) -> str:
        """What holds if there are no differences."""
        told = f"{self.repeated:,} of {self.sent:,} results were calculated again, and are right"
        if self.is_local:
            told = f"a local run: {told}"
            if self.repeated < self.sent:
                told += "; the others are not checked"
        elif self.is_confidential:
            told = self._confirm_confidential(told)
        else:
            told = (
                f"all {self.rows:,} rows follow from the input and from what the workers have "
                f"committed; {told}; {self.unaudited_parts:,} of {self.parts:,} parts had no audit"
            )
        told += "; of errors, only the codes are checked" if self.bad_rows else ""
        return told + (f"; this assumes {', '.join(self.assumed)}" if self.assumed else "")

    def _confirm_confidential(self, repeated: str) -> str:
        told = [
            f"a confidential batch: all {self.rows:,} rows follow from the input and from exactly "
            "the results that its workers have signed"
        ]
        if self.compared_rows:
            told.append(f"a second worker has signed the same for {self.compared_rows:,} rows")
        told.append(repeated)
        if self.recalculated_parts:
            told.append(
                f"{self.recalculated_parts:,} of {self.parts:,} parts were calculated whole, "
                "to compare them with the signatures"
            )
        told.append(
            "only your own repetition shows that results are right, because no validator vouches "
            "for them, and the buyer may own the workers"
        )
        return "; ".join(told)


async def verify_job(
    client: Client | None,
    output: str | Path,
    source: BatchSources | None = None,
    model: str | Path | None = None,
    sample: int | Literal["auto"] | None = "auto",
    on_progress: Callable[[float], None] = lambda _: None,
    downloaded: Sequence[Path] = (),
    encoding: str = "",
) -> JobVerification:
    """Check every row of an output, and calculate `sample` random rows again; None means all.

    "auto" is `SAMPLE_ROWS`, but all rows of a local run, since nothing else vouches for them. Such
    a run needs no client. source, model: if they are no longer where the record says.
    downloaded: files of results from the Batch API, which must follow from this output.
    encoding: that of the input. By default, it is the one in the record, or UTF-8.

    Raises Invalid: `job_record_unfit`, `data_file_missing`, `unknown_job`, and as `open_sources`,
    `read_blocks`, `open_recorded` and `read_key`.
    """

    def on_download(_step: str, _share: float) -> None:
        trio.from_thread.check_cancelled()

    def run() -> JobVerification:
        record = read_record(output)
        table = record.options.table.with_encoding(encoding)
        record = replace(record, options=replace(record.options, table=table))
        is_local = record.chain is None
        if not is_local and (not client or trio.from_thread.run(client.chain)[0] != record.chain):
            why = f"this batch ran on chain {(record.chain or b'').hex()}; ask one of its nodes"
            raise Invalid("job_record_unfit", why)
        names = name_sources(source or (record.input, *record.more_inputs))
        _require_files(names, output)
        needs_key = record.is_confidential and record.parts and not record.sealed_key
        key = read_recorded_key(output, record) if needs_key else None
        task = open_recorded(record, model)
        with (
            open_sources(names, output, on_download, lambda: bool(task.model.image)) as rows,
            local_copy(output) as written,
        ):
            assumed = _list_assumed(record.options)
            outcome = JobVerification(is_local, len(record.parts), assumed, *task.model.identity)
            outcome.is_confidential = record.is_confidential
            check = _OutputCheck(client, record, task, rows, written, outcome, on_progress, key)
            try:
                check.run((None if is_local else SAMPLE_ROWS) if sample == "auto" else sample)
            except CheckEnded as end:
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
    own["columns"] = options.columns or None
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
    key: JobKey | None
    """From the key file."""
    drawn: set[int] | None = None
    """Numbers of the rows to repeat. None: all."""
    origins: list[tuple[int, str]] = field(default_factory=lambda: [(0, "")])
    """The first row of each part, and who has calculated it."""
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
            prover = self._open_prover(digest)
            results = self._committed(questions, prover) if prover else self._local(questions)
            expected, pairs = Path(folder, self.output.name), pair_blocks(blocks(), results)
            outcome.bad_rows = write_blocks(expected, self.task, options, pairs).failed
            if not filecmp.cmp(expected, self.output, shallow=False):
                self._compare(read_entries(expected), self._entries())
        if prover and not prover.has_only_batch(digest):
            self.differ("the batch had other rows: whole parts are missing, added or swapped")

    def differ(self, difference: str) -> None:
        self.outcome.differences = (*self.outcome.differences, difference)[:DIFFERENCES_MAX]

    @property
    def _node(self) -> Client:
        return require(self.client, "a batch with parts has a chain")

    def _open_prover(self, digest: bytes) -> PartProver | None:
        record, key = self.record, self.key
        if record.chain is None:
            return None
        is_sealed = record.is_confidential and record.parts and not key
        if is_sealed and not (key := unseal_key(record, digest)):
            raise CheckEnded("the job had other rows than this input gives, or another record")
        return PartProver(self._node, record.chain, self.task, key)

    def _numbers(self) -> Iterator[int]:
        """Those of the rows with a question."""
        return compress(count(1), self.is_sent)

    def _entries(self) -> Iterator[Any]:
        try:
            with attempting("file_unreadable", f"read {self.output}"):
                yield from read_entries(self.output)
        except Invalid as fault:
            raise CheckEnded(fault.message) from None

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
            raise CheckEnded(f"the parts have {held:,} rows, but the input gives {outcome.sent:,}")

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
            pieces.append(answer_own(self.task, some))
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

    def _committed(self, sent: PieceReader[bytes], prover: PartProver) -> Iterator[_Results]:
        waiting, outcome = self._numbers(), self.outcome
        entries = compress(chain(islice(self._entries(), 1, None), repeat(b"")), self.is_sent)
        for place, part in enumerate(self.record.parts, 1):
            numbers, questions = [*islice(waiting, part.rows)], sent.take(part.rows)
            span = f"rows {numbers[0]:,} to {numbers[-1]:,}"
            proven = prover.prove(part.job, place, span, questions)
            origin = proven.origin
            self.origins.append((numbers[0], origin))
            outcome.unaudited_parts += not proven.is_audited
            outcome.workers = tuple(sorted({*outcome.workers, proven.worker}))
            if results := self._find_results(proven, [*islice(entries, part.rows)]):
                for at, own in self._repeat_drawn(numbers, questions).items():
                    if own != results[at]:
                        self.differ(f"row {numbers[at]:,}{origin}: the worker's result is wrong")
            else:
                results = self._repeat(numbers, questions)
                outcome.recalculated_parts += 1
                if not proven.confirm(results):
                    self.differ(f"{span}{origin}: the worker has committed a wrong result")
            if part.second:
                second = prover.prove(part.second, place, span, questions)
                if second.worker != proven.worker and second.confirm(results):
                    outcome.compared_rows += part.rows
                    outcome.workers = tuple(sorted({*outcome.workers, second.worker}))
                else:
                    self.differ(f"{span}{second.origin}: no second worker has signed the same")
            self._reach(numbers[-1])
            yield results

    def _find_results(self, part: ProvenPart, entries: Sequence[Any]) -> _Results:
        """From the output, or else from the node. Empty if neither has them."""
        if self.asks_node_first and (fetched := self._fetch_results(part)):
            return fetched
        claimed = rebuild_results(self.task, entries, self.output.suffix.lower())
        with suppress(Invalid, ValueError):
            if claimed and (blob := part.confirm(claimed)):
                self.asks_node_first = False
                return part.codec.decode_results(blob)
        has_asked, self.asks_node_first = self.asks_node_first, True
        return () if has_asked else self._fetch_results(part)

    def _fetch_results(self, part: ProvenPart) -> _Results:
        if self.record.is_confidential:
            return ()  # Nodes drop them when the part is paid.
        try:
            blob = trio.from_thread.run(self._node.get_blob, part.output, PART_BYTES_MAX)
            return part.codec.decode_results(blob)
        except Invalid, Unavailable:
            return ()

    def _compare(self, expected: Iterator[Any], found: Iterator[Any]) -> None:
        if next(expected) != next(found, None):
            raise CheckEnded("the output has other columns than the batch gives, or was saved anew")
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
