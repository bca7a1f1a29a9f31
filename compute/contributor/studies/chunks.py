"""Chunks of rows on disk: how they are cut and sorted, and where work on them runs."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, lru_cache, partial
from itertools import chain
from pathlib import Path
from tempfile import TemporaryFile
from threading import RLock
from typing import Any, Final, TypeVar

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from threadpoolctl import ThreadpoolController

from compute.studies.rows import CHUNK_ROWS, ChunkRunner, RowChunk
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Trait
from p2p_aios.system.steady import stamp_of
from p2p_aios.units import Hash

CHUNK_BYTES_MAX: Final = 16 << 20
HASHES_KEPT_MAX: Final = 4096
RUN_BLOCKS: Final = 256
"""While runs are merged, one block of each is in memory."""
RUN_ARRAYS: Final = 1 << 15
"""Wide tables get fewer blocks, because each column of a block costs about a kilobyte."""
_CALCULATING: Final = RLock()
"""The number of threads of BLAS is a setting of the whole process."""
_libraries: Final = cache(ThreadpoolController)

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class StoredChunks:
    """A `ChunkSource` that reads files, and checks their hashes."""

    paths: tuple[Path, ...]
    digests: tuple[Hash, ...]
    runner: ChunkRunner | None = None

    def map(self, function: Callable[..., T], *arguments: Iterable[Any]) -> Iterator[T]:
        work, chunks = partial(_calculate, function), map(read_chunk, self.paths, self.digests)
        if self.runner is None:
            return map(work, chunks, *arguments)
        return self.runner.map(work, chunks, *arguments)


def read_chunk(path: Path, digest: Hash) -> bytes:
    """Raises Invalid(`study_rows_lost`), OSError."""
    with suppress(FileNotFoundError):
        data = path.read_bytes()
        if _hash_file(path, stamp_of(path.stat())) == digest:
            return data
    raise rows_lost()


def rows_lost() -> Invalid:
    why = "the site's copy of its rows is missing or damaged"
    return Invalid("study_rows_lost", why, Trait.GONE)


@lru_cache(HASHES_KEPT_MAX)
def _hash_file(path: Path, _stamp: tuple[int, ...]) -> Hash:
    """Hashing for each question would take longer than most questions do."""
    return sha256(path.read_bytes())


def _calculate[T](function: Callable[..., T], chunk: bytes, *arguments: Any) -> T:
    """Run on one thread of BLAS, because several would add in another order."""
    with _CALCULATING, _libraries().limit(limits=1):
        return function(RowChunk(pa.ipc.open_stream(chunk).read_all()), *arguments)


def encode_chunk(table: pa.Table) -> bytes:
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, table.schema) as writer:
        writer.write_table(table.combine_chunks())
    return bytes(sink.getvalue())


def cut_chunks(parts: Iterator[pa.Table]) -> Iterator[pa.Table]:
    """Regroup rows into chunks of bounded size. Parts without rows give one empty chunk."""
    rest: list[pa.Table] = []
    for part in parts:
        table = pa.concat_tables([*rest, part]).combine_chunks()
        rows = min(CHUNK_ROWS, 1 + CHUNK_BYTES_MAX * len(table) // max(1, table.nbytes))
        while len(table) > rows:
            yield table[:rows]
            table = table[rows:]
        rest = [table]
    yield from rest


def sort_descending(parts: Iterator[pa.Table], column: str, scratch: Path) -> Iterator[pa.Table]:
    """An external merge sort with forecasting: the blocks of all sorted runs are read in the order
    of their first keys. A row can leave as soon as no unread block begins above it."""
    order, heads = [(column, "descending")], []
    runs = cut_chunks(parts)
    first = next(runs)
    count = min(RUN_BLOCKS, 2 + RUN_ARRAYS // first.num_columns)
    with TemporaryFile(dir=scratch) as file:
        with pa.ipc.new_file(file, first.schema) as writer:
            for run in filter(len, chain([first], runs)):
                for block in run.sort_by(order).to_batches(1 + len(run) // count):
                    heads.append(block[column][0].as_py())
                    writer.write_batch(block)
        blocks, rest = pa.ipc.open_file(file), first[:0]
        unread = np.argsort(np.negative(heads), kind="stable")
        while len(unread):
            taken, unread = np.split(unread, [count])
            more = pa.Table.from_batches([blocks.get_batch(place) for place in taken])
            rows = pa.concat_tables([rest, more]).combine_chunks().sort_by(order)
            bound = heads[unread[0]] if len(unread) else -np.inf
            ready = pc.sum(pc.greater_equal(rows[column], bound)).as_py()
            yield rows[:ready]
            rest = rows[ready:]
        yield rest
