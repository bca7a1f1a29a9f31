"""Hides values on their way into a dataset: by leaving columns out, by hashes, or by masks.

`hiding` finds the columns of a database that hold the same values as the named ones.
What is hidden never reaches the disk, except for keys of rows in the journal of an unfinished pump.

A hash is a keyed BLAKE2b (RFC 7693) of 128 bits. Equal values have equal hashes, so tables can
still be joined. Without the key, nobody can find a value by trying all phone numbers.
"""

import hashlib
import hmac
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final, cast

from p2p_aios.errors import Invalid
from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.growth import GrowingSource
from p2p_aios.pump.hiding import name_hidden
from p2p_aios.pump.order import Hiding, PumpOrder
from p2p_aios.pump.ranges import Bound
from p2p_aios.pump.reading.sql import SqlSource
from p2p_aios.pump.source import DataSource, check_columns, open_source
from p2p_aios.tables.dataset import DataTable
from p2p_aios.tables.names import quoted

if TYPE_CHECKING:
    import pyarrow as pa


HASH_BYTES: Final = 16
KEY_CHARS_MIN: Final = 16
_LABEL: Final = b"aios pump"


def open_redacted_source(
    place: DataAddress,
    order: PumpOrder,
    readers: int,
    hash_key: str = "",
    known: Sequence[DataTable] = (),
) -> DataSource:
    """As `open_source`, but hides what the order says.

    Raises also Invalid: `unknown_column`, `hash_key_wrong`, `pump_option_unfit`.
    """
    source = open_source(place, order, readers, known)
    if not order.hidden:
        return source
    try:
        return RedactedSource(source, order, hash_key.encode())
    except BaseException:
        source.close()
        raise


def mark_of(hash_key: str) -> str:
    """Tells a later run whether it has the same key. Raises Invalid(`hash_key_wrong`)."""
    if len(hash_key) < KEY_CHARS_MIN:
        raise Invalid(
            "hash_key_wrong",
            f"hashes need a key of at least {KEY_CHARS_MIN} characters: set AIOS_HASH_KEY, and "
            "keep it for tables that will be joined with these",
        )
    return _hash(hash_key.encode(), _LABEL)


class RedactedSource:
    """A source without the values that are to be hidden."""

    def __init__(self, source: DataSource, order: PumpOrder, hash_key: bytes) -> None:
        if order.hashed and not hmac.compare_digest(mark_of(hash_key.decode()), order.hash_mark):
            raise Invalid("hash_key_wrong", "this is another key than at the beginning")
        self._source, self._key = source, hash_key
        check_columns(source.tables, order.hidden)
        self._hidden = (
            source.hidden if isinstance(source, SqlSource) else name_hidden(source.tables, order)
        )
        if any(name == order.since for _, name in self._hidden):
            raise Invalid("pump_option_unfit", "the manifest tells values of the column --since")
        self.tables: Sequence[DataTable] = tuple(map(self._hide, source.tables))
        self.dialect, self.state = source.dialect, source.state
        self.readers, self.left_out = source.readers, source.left_out
        self.definitions = source.definitions

    def _hide(self, table: DataTable) -> DataTable:
        """The table as the dataset describes it. A type or a comment may list a column's values."""
        columns, distinct = [], set()
        for column in table.columns:
            way = self._hidden.get((table.title, column.name))
            if way is Hiding.MASK and column.kind == "bool":
                why = f"the masks of true and false differ, so {quoted(column.name)} needs --drop"
                raise Invalid("hidden_value_shown", why)
            if way is not Hiding.DROP:
                columns.append(
                    replace(column, kind="string", origin="", comment="") if way else column
                )
            if way in (None, Hiding.HASH):  # Masks of different values can be equal.
                distinct.add(column.name)
        key = table.key if distinct.issuperset(table.key) else ()
        return replace(table, columns=tuple(columns), key=key, constraints=())

    def _redact(self, number: int, rows: "pa.Table") -> "pa.Table":
        title = self._source.tables[number].title
        for name in rows.column_names:
            way, place = self._hidden.get((title, name)), rows.schema.get_field_index(name)
            if way is Hiding.DROP:
                rows = rows.drop_columns([name])
            elif way:
                hide = self._hashed if way is Hiding.HASH else _masked
                rows = rows.set_column(place, name, hide(rows[name]))
        return rows

    def _hashed(self, values: "pa.ChunkedArray") -> "pa.ChunkedArray":
        import pyarrow as pa

        encoded = values.combine_chunks().dictionary_encode()
        texts = (value.as_py() for value in encoded.dictionary)
        hashes = [
            _hash(self._key, each if isinstance(each, bytes) else str(each).encode())
            for each in texts
        ]
        return pa.DictionaryArray.from_arrays(encoded.indices, pa.array(hashes, pa.string())).cast(
            pa.string()
        )

    @property
    def is_protected(self) -> bool:
        return self._source.is_protected

    def keeps_keys(self, number: int) -> bool:
        return self._source.keeps_keys(number)

    def guess_rows(self, number: int) -> int:
        return self._source.guess_rows(number)

    def count_rows(self, number: int) -> int | None:
        return self._source.count_rows(number)

    def next_bound(self, number: int, after: Bound | None, rows: int) -> Bound | None:
        return self._source.next_bound(number, after, rows)

    def read(self, number: int, low: Bound | None, high: Bound | None) -> Iterator["pa.Table"]:
        for rows in self._source.read(number, low, high):
            yield self._redact(number, rows)

    def read_earlier(
        self, number: int, names: Sequence[str], literals: Sequence[str] | None
    ) -> Iterator["pa.Table"]:
        """As `GrowingSource.read_earlier`."""
        for rows in cast(GrowingSource, self._source).read_earlier(number, names, literals):
            yield self._redact(number, rows)

    def sample(self, number: int) -> "pa.Table":
        return self._source.sample(number)

    def close(self) -> None:
        self._source.close()


def _hash(key: bytes, value: bytes) -> str:
    # A long key is hashed first, because BLAKE2b takes at most 64 bytes.
    short = hashlib.blake2b(key).digest()
    return hashlib.blake2b(value, digest_size=HASH_BYTES, key=short).hexdigest()


def _masked(values: "pa.ChunkedArray") -> "pa.ChunkedArray":
    """Letters and their marks become x, and digits 0."""
    import pyarrow as pa
    import pyarrow.compute as pc

    texts = values.cast(pa.string())
    letters = pc.replace_substring_regex(texts, pattern=r"[\pL\pM]", replacement="x")
    return pc.replace_substring_regex(letters, pattern=r"\pN", replacement="0")
