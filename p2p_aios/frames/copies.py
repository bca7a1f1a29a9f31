"""Copies rows to the file that a job reads, and knows them again in a later call.

Ray, a database or a shuffle may give the same rows in another order. That is still the same batch:
it goes on with its first copy, and each row finds its result by its digest. This is sound because
no result depends on another row.
"""

import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import cached_property
from hashlib import blake2b, sha256
from itertools import chain, islice
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.frames.tables import BLOCK_ROWS, has_strings
from p2p_aios.system.files import flush_path, open_result
from p2p_aios.tables.texts import cell_texts
from p2p_aios.tables.times import PeriodType, find_frequency, plain_times

DIGEST_BYTES: Final = 16
_DIGESTS: Final = "digests"
"""The file beside a copy that has the digest of each of its rows."""
_TEXT: Final = pa.large_string()


class RowsIdentity(NamedTuple):
    columns: bytes
    unordered: bytes
    ordered: bytes
    rows: int


@dataclass(frozen=True)
class ModelRows:
    """The columns that a job gets."""

    blocks: Callable[[], Iterator[pa.Table]]
    needed: Sequence[str]
    """Those on which the results depend. Without any, no later call can know the rows again."""

    @cached_property
    def identity(self) -> RowsIdentity:
        """Hashes that do not depend on the division into blocks."""
        total, ordered, rows = 0, sha256(), 0
        for block in self._read():
            digests = self._digest(block)
            rows += len(block)
            total += sum(map(int.from_bytes, digests))
            ordered.update(b"".join(digests))
        kinds = [(name, self._schema.field(name).type) for name in self.needed]
        columns = [(name, _name_type(kind)) for name, kind in kinds]
        return RowsIdentity(ascii(columns).encode(), b"%d" % total, ordered.digest(), rows)

    def save(self, copy: Path) -> None:
        """Write them as Parquet, or their one column as lines, unless an earlier call has."""
        listed = copy.with_name(_DIGESTS)
        if copy.exists() and listed.exists():
            return
        with open_result(listed) as digests, open_result(copy, is_private=True) as file:

            def read() -> Iterator[pa.Table]:
                for block in self._read():
                    digests.write(b"".join(self._digest(block)))
                    yield block

            if copy.suffix == ".parquet":
                with _open_parquet(file, self._schema) as writer:
                    for block in read():
                        writer.write_table(block)
            else:
                lines = chain.from_iterable(block[0].to_pylist() for block in read())
                file.writelines(f"{line}\n".encode() for line in lines)
        flush_path(copy)
        flush_path(listed)

    def reorder(self, copy: Path, results: Iterator[pa.Table]) -> Iterator[pa.Table]:
        """Bring the results of a copy, whose first block is empty, into the order of these rows."""
        listed, ordered = copy.with_name(_DIGESTS), sha256()
        with listed.open("rb") as file:
            while piece := file.read(BLOCK_ROWS * DIGEST_BYTES):
                ordered.update(piece)
        if ordered.digest() == self.identity.ordered:
            yield from results
            return
        yield (empty := next(results))
        try:
            # Without a name, SQLite keeps on disk what exceeds its small cache.
            with closing(sqlite3.connect("", check_same_thread=False)) as database:
                _index_results(database, listed, results)
                asking = "SELECT row FROM results WHERE digest = ? ORDER BY has_error LIMIT 1"
                for digests in map(self._digest, self._read()):
                    stored = (database.execute(asking, [own]).fetchone()[0] for own in digests)
                    rows = (pa.ipc.read_record_batch(pa.py_buffer(r), empty.schema) for r in stored)
                    yield pa.Table.from_batches(rows, empty.schema).combine_chunks()
        except sqlite3.OperationalError as error:
            why = f"cannot sort the results in $TMPDIR: {error}"
            raise Unavailable("file_unwritable", why) from None

    @cached_property
    def _schema(self) -> pa.Schema:
        """Blocks of Ray can differ in their types, such as one in which a column is empty."""
        schemas = {block.schema for block in self.blocks()}
        return pa.schema(map(_unify, zip(*schemas, strict=True)))

    def _read(self) -> Iterator[pa.Table]:
        for block in self.blocks():
            for first in range(0, len(block), BLOCK_ROWS):
                columns = block.slice(first, BLOCK_ROWS).columns
                yield pa.table([*map(_cast, columns, self._schema)], schema=self._schema)

    def _digest(self, block: pa.Table) -> list[bytes]:
        """Each cell comes after its length, so that no two rows are spelled alike."""
        if not self.needed:
            return []
        pieces: list[pa.ChunkedArray] = []
        for name in self.needed:
            cells = block[name]
            texts = (cells if pa.types.is_floating(cells.type) else cell_texts(cells)).cast(_TEXT)
            pieces += pc.binary_length(texts).cast(_TEXT), texts
        rows = pc.binary_join_element_wise(*pieces, pa.scalar(":", _TEXT), null_handling="replace")
        spelled = rows.cast(pa.large_binary()).to_numpy()
        return [blake2b(row, digest_size=DIGEST_BYTES).digest() for row in spelled]


def _name_type(kind: pa.DataType) -> str:
    """Release 0.14.0 has copied Arrow's periods as these types, and its batches must be found."""
    if isinstance(kind, PeriodType):
        return str(kind.storage_type)
    return "text" if has_strings(kind) or find_frequency(kind) else str(kind)


def _open_parquet(file: BinaryIO, schema: pa.Schema) -> pq.ParquetWriter:
    try:
        return pq.ParquetWriter(file, schema)
    except pa.ArrowNotImplementedError as error:
        raise Invalid("rows_unfit", f"a column fits into no file, so drop it: {error}") from None


def _index_results(database: sqlite3.Connection, listed: Path, results: Iterator[pa.Table]) -> None:
    database.execute("CREATE TABLE results (digest, has_error, row)")
    with listed.open("rb") as file:
        digests = iter(lambda: file.read(DIGEST_BYTES), b"")
        for batch in chain.from_iterable(block.to_batches() for block in results):
            rows = (batch.slice(n, 1).serialize().to_pybytes() for n in range(len(batch)))
            failed = batch["error"].is_valid().to_pylist()
            entries = zip(islice(digests, len(batch)), failed, rows, strict=True)
            database.executemany("INSERT INTO results VALUES (?, ?, ?)", entries)
    database.execute("CREATE INDEX by_digest ON results (digest, has_error)")


def _unify(fields: Sequence[pa.Field]) -> pa.Field:
    try:
        schemas = [pa.schema([field]) for field in fields]
        unified = pa.unify_schemas(schemas, promote_options="permissive").field(0)
    except pa.ArrowException:
        return fields[0].with_type(_TEXT)
    return unified.with_type(_TEXT) if pa.types.is_null(unified.type) else unified


def _cast(column: pa.ChunkedArray, field: pa.Field) -> pa.ChunkedArray:
    if column.type == field.type:
        return column
    try:
        return (cell_texts(plain_times(column)) if field.type == _TEXT else column).cast(field.type)
    except pa.ArrowException:
        why = f"the column {field.name!r} is {column.type} in one block, and {field.type} in others"
        raise Invalid("rows_unfit", why) from None
