"""Writes the output of a batch while its parts arrive, or the finished rows of one that ended."""

import glob
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio

from compute.batch.api import (
    RECORD_SUFFIX,
    ROW_MISSING,
    AnsweredBlocks,
    EvenResults,
    ReadingOptions,
    RowResult,
    RowTask,
    WrittenOutput,
    pair_blocks,
    partial_name,
    write_blocks,
)
from compute.batch.parts import PartCodec
from compute.sdk.buying.confidential.terms import PartDispute
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.rows import RowSpool
from p2p_aios.errors import Invalid, first_error
from p2p_aios.progress import OnStep
from p2p_aios.tables.s3 import exists, is_s3
from p2p_aios.types.engines import EnginePart
from p2p_aios.units import Address, Amount, Hash


@dataclass(frozen=True, slots=True)
class BatchSummary:
    """What a finished batch wrote and cost in all its runs. docs/reference/jobs.md explains it."""

    out: str
    record: str
    rows: int
    bad_rows: int
    cut_texts: int
    parts: int
    audited_parts: int
    unaudited_parts: int
    repeated_parts: int
    """The number of parts that were paid again, because a result was distrusted or lost."""
    workers: tuple[Address, ...]
    struck: tuple[Address, ...]
    paid: Amount
    fees: Amount
    repeated_cost: Amount
    """How much of `paid` went to the repeated parts."""
    key_file: str | None = None
    """The file with the key of a confidential batch. A public one has none of these last fields."""
    checked_rows: int = 0
    """The number of rows that the buyer has calculated again."""
    compared_rows: int = 0
    """The number of rows for which two workers have given the same result."""
    disputes: tuple[PartDispute, ...] = ()


@dataclass(frozen=True, slots=True)
class FinishedRows:
    """Describes the file of an unfinished batch, whose gaps have the error `row_missing`."""

    out: str
    rows: int
    missing_rows: int
    missing: tuple[tuple[int, int], ...]
    """The first and the last row of each gap, from 1."""


class _ResultsReplaced(Exception):
    """A part that is written already was thrown away, because its worker has cheated."""


@dataclass
class BatchOutput:
    """Writes the file `out`, which appears only when it is whole. The journal keeps the results."""

    out: str
    may_overwrite: bool
    """Whether the user allows it to replace a file that exists."""
    task: RowTask
    options: ReadingOptions
    spool: RowSpool
    journal: PartJournal
    on_step: OnStep

    def __post_init__(self) -> None:
        self._batch = Hash(self.journal.read("fact", "identity"))
        self._news, self._is_bought = trio.Event(), False

    def require_place(self) -> None:
        """Refuse to replace a file of the user. Raises Invalid(`file_exists`)."""
        if not (self.may_overwrite or self.journal.read("fact", "writing")) and exists(self.out):
            raise name_taken(self.out)

    def write(self, results: Iterable[Sequence[RowResult]]) -> WrittenOutput:
        """Write the output from these results. Raises as `write_blocks`."""
        _remove_drafts(self.out)
        blocks = pair_blocks(self.spool.blocks(), results)
        return write_blocks(self.out, self.task, self.options, blocks)

    async def write_during(self, buy: Callable[[], Awaitable[None]]) -> WrittenOutput:
        """Write the parts that `buy` puts into the journal. If either fails, the other stops."""

        async def buy_all() -> None:
            await buy()
            self._is_bought = True
            self.wake()

        # Writers wait for hours. Those of many batches must not take all of Trio's usual threads.
        in_thread = partial(trio.to_thread.run_sync, limiter=trio.CapacityLimiter(1))
        written = None
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(buy_all)
                while written is None:
                    with suppress(_ResultsReplaced):
                        written = await in_thread(self.write, self._arriving())
        except BaseExceptionGroup as group:
            raise first_error(group, KeyboardInterrupt, Exception) from None
        return written

    def wake(self) -> None:
        """Tell the waiting writer that the journal may have new results."""
        self._news.set()
        self._news = trio.Event()

    def write_finished(self, out: str | None) -> FinishedRows:
        """Write what the journal has, by default beside the output. It runs in a thread of Trio."""
        if out is None:
            out = partial_name(self.out)
            if exists(out) and not (self.may_overwrite or self.journal.read("fact", "partial")):
                why = f"{out} exists; move it away, and the finished rows can be written there"
                raise Invalid("file_exists", why)
            self.journal.note_fact("partial", b"1")
        _remove_drafts(self.out)
        gaps: list[tuple[int, int]] = []
        blocks = _noting_gaps(pair_blocks(self.spool.blocks(), self._stored()), gaps)
        rows = write_blocks(out, self.task, self.options, blocks).rows
        return FinishedRows(out, rows, sum(last + 1 - first for first, last in gaps), tuple(gaps))

    def remove_partial(self) -> None:
        """Remove the file of `write_finished`, which the output has replaced. One in S3 stays."""
        if self.journal.read("fact", "partial") and not is_s3(self.out):
            Path(partial_name(self.out)).unlink(missing_ok=True)
            self.journal.note_fact("partial", b"")

    def _arriving(self) -> Iterator[Sequence[RowResult]]:
        """Feed the writer's thread. While parts are bought, only Trio's may use the journal."""
        jobs, count = [], len(self.journal.parts)
        for number in range(count):
            job, blob = trio.from_thread.run(self._await_part, number)
            jobs.append(job)
            if self._is_bought:
                self.on_step("writing the output", number / count)
            yield self._decode(number, blob)
        trio.from_thread.run(self._await, lambda: self._is_bought)
        if jobs != [part.job for part in self.journal.parts]:
            raise _ResultsReplaced
        self.require_place()
        self.journal.note_fact("writing", b"1")

    async def _await_part(self, number: int) -> tuple[Hash | None, bytes]:
        await self._await(lambda: self.journal.parts[number].is_fetched)
        return self.journal.parts[number].job, self.journal.read("results", number)

    async def _await(self, is_ready: Callable[[], bool]) -> None:
        await trio.lowlevel.checkpoint()
        while not is_ready():
            await self._news.wait()

    def _stored(self) -> Iterator[Sequence[RowResult]]:
        parts = self.journal.parts
        struck = {worker for part in parts for worker in part.struck}
        for number, part in enumerate(parts):
            trio.from_thread.check_cancelled()
            self.on_step("writing the finished rows", number / len(parts))
            if part.is_fetched and part.worker not in struck:
                yield self._decode(number, self.journal.read("results", number))
            else:
                yield [ROW_MISSING] * part.rows

    def _decode(self, number: int, blob: bytes) -> Sequence[RowResult]:
        part = EnginePart(self.task.spec, self.journal.parts[number].rows, self._batch, number + 1)
        return PartCodec(part).decode_results(blob)


def summarize(out: str, written: WrittenOutput, journal: PartJournal | None) -> BatchSummary:
    """Sum up a written batch. A local run has no journal."""
    parts = journal.parts if journal else []
    audited = sum(part.is_audited for part in parts)
    return BatchSummary(
        *(out, out + RECORD_SUFFIX, written.rows, written.failed, written.cut),
        *(len(parts), audited, len(parts) - audited, sum(part.lost > 0 for part in parts)),
        workers=tuple(sorted({part.worker for part in parts if part.worker})),
        struck=tuple(sorted({worker for part in parts for worker in part.struck})),
        paid=Amount(sum(part.paid for part in parts)),
        fees=journal.cost().fees if journal else Amount(0),
        repeated_cost=Amount(sum(part.lost for part in parts)),
    )


def name_taken(out: str) -> Invalid:
    """Make the error for an output that exists."""
    return Invalid("file_exists", f"{out} exists; name another --out, or add --overwrite")


def _noting_gaps(blocks: AnsweredBlocks, gaps: list[tuple[int, int]]) -> AnsweredBlocks:
    first = 1
    for block, results in blocks:
        if not isinstance(results, EvenResults):
            for number, result in zip((first + block.places).tolist(), results, strict=True):
                if result is ROW_MISSING:
                    goes_on = gaps and gaps[-1][1] == number - 1
                    gaps.append((gaps.pop()[0] if goes_on else number, number))
        first += len(block)
        yield block, results


def _remove_drafts(out: str) -> None:
    """Remove the drafts of killed runs. No other run writes one, because we hold the journal."""
    if not is_s3(out):
        for draft in Path(out).parent.glob(f".{glob.escape(Path(out).name)}.{'[0-9a-f]' * 16}"):
            draft.unlink(missing_ok=True)
