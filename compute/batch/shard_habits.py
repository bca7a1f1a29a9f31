"""Makes shards that different programs have saved write their values alike.

The reader of tables gives a column one type and one notation. So where shards differ, a decimal
comma becomes a point, 31.12.2024 becomes 2024-12-31, and values of several types become texts, as
in one CSV file. Durations get one unit. Shards that agree stay as they are.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from p2p_aios.errors import Invalid
from p2p_aios.tables import faults, notations
from p2p_aios.tables.columns import bare_values, trimmed
from p2p_aios.tables.names import column_key, quoted
from p2p_aios.tables.notations import grouped_number, matches, plain_numbers
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import is_number
from p2p_aios.tables.texts import cell_texts
from p2p_aios.tables.times import finest_duration, plain_times

ShardNumbers = NDArray[np.int64]
"""For each row of a part, the place of its shard."""
_WHOLE, _POINT, _COMMA, _OPEN_POINT, _OPEN_COMMA, _DATE, _WORD = (1 << bit for bit in range(7))
"""What a cell can be: 1, 1.5, 1,5, then 1.234 and 1,234, which prove no mark, or no number."""
_PROOF: Final = _POINT | _COMMA
_OPEN: Final = _OPEN_POINT | _OPEN_COMMA
_NUMBERS: Final = {mark: f"^({grouped_number(mark).pattern})$" for mark in ".,"}
_DATES: Final = (
    notations.ROUNDED_TIMES,
    notations.CLEAR_DATES[:2],
    notations.CLEAR_DATES[2:],
    notations.DOTTED_DATES,
    notations.DAY_FIRST,
    notations.MONTH_FIRST,
)
_ISO, _YEAR_FIRST, _NAMED, _DOTTED, _DAY_FIRST, _MONTH_FIRST = range(len(_DATES))
_ONLY_ISO: Final = frozenset({_ISO})
_ANY_DATE: Final = f"^({'|'.join(way.pattern for ways in _DATES for way in ways)})$"


@dataclass(slots=True)
class _SeenColumn:
    signs: NDArray[np.uint8]
    """(shards,), the kinds of cells that each has."""
    types: set[pa.DataType] = field(default_factory=set)
    surplus: int = 0
    """Cells that are numbers, less those that are not."""
    dates: dict[int, frozenset[int]] = field(default_factory=dict)
    """For shards with dates: the places in `_DATES` that read all of them."""


class ShardHabits:
    """It looks at all parts, then settles, and then rewrites them."""

    def __init__(
        self,
        names: Sequence[str],
        options: TableOptions,
        texts: Collection[str],
        *,
        reads_types: bool = True,
    ) -> None:
        """names: of the shards. texts: `column_key`s of columns whose texts stay as they are.

        reads_types: as in `TablePurpose`.
        """
        self._reads_types = reads_types
        self._names, self._options, self._texts = names, options, texts
        self._columns: dict[str, _SeenColumn] = {}
        self._commas: dict[str, NDArray[np.bool_]] = {}
        self._dates: dict[str, NDArray[np.int64]] = {}
        self.faults: dict[str, Invalid] = {}
        """Why these columns cannot be read. That concerns only a job that needs them."""

    def look(self, part: pa.Table, shards: ShardNumbers) -> None:
        """Note how each shard writes each column."""
        for name, column in zip(part.column_names, part.columns, strict=True):
            if column.null_count == len(column):
                continue
            seen = self._columns.setdefault(name, _SeenColumn(np.zeros(len(self._names), np.uint8)))
            seen.types.add(column.type)
            if column_key(name) not in self._texts:
                signs = self._classify(column)
                starts = np.flatnonzero(np.diff(shards, prepend=-1))
                seen.signs[shards[starts]] |= np.bitwise_or.reduceat(signs, starts)
                seen.surplus += int((signs > 0).sum() - 2 * (signs >= _DATE).sum())
                if np.bitwise_or.reduce(seen.signs) == _DATE:
                    self._try_dates(seen, column.filter(signs > 0), shards[signs > 0])

    def settle(self, separators: dict[int, str]) -> TableOptions:
        """Decide what is rewritten, and return the options with which to read that.

        separators: of each shard with rows; empty unless it is CSV.
        """
        for name, seen in self._columns.items():
            has_dates = np.bitwise_or.reduce(seen.signs) == _DATE and all(seen.dates.values())
            if has_dates and not frozenset.intersection(*seen.dates.values()):
                with self._noting_fault(name):
                    self._dates[name] = self._choose_dates(name, seen.dates)
        options, used = self._options, set(separators.values())
        numeric = {name: seen.signs for name, seen in self._columns.items() if seen.surplus > 0}
        if len(used) < 2 and not any({_POINT, _COMMA} <= {*s & _PROOF} for s in numeric.values()):
            return replace(options, separator=min(used, default=""))
        proofs = np.zeros(len(self._names), np.uint8)
        for signs in numeric.values():
            proofs |= np.where(signs < _DATE, signs & _PROOF, 0).astype(np.uint8)
        usual = dict.fromkeys(used, 0)
        for shard, separator in separators.items():
            usual[separator] |= int(proofs[shard])
        given = {".": _POINT, ",": _COMMA}.get(options.decimal, 0)
        for name, signs in numeric.items():
            marks = signs & _PROOF
            for shard in np.flatnonzero((signs & _OPEN > 0) & (marks == 0)).tolist():
                hints = int(proofs[shard]), given, usual[separators[shard]]
                with self._noting_fault(name):
                    marks[shard] = self._choose_mark(name, shard, separators[shard], hints)
            # Beside 1,2,3 and without any point, 1,2 may be a list.
            if _COMMA in marks and (_POINT in marks or signs.max() < _DATE):
                self._commas[name] = marks == _COMMA
        return replace(options, separator="", decimal=options.decimal and ".")

    def rewrite(self, part: pa.Table, shards: ShardNumbers) -> pa.Table:
        columns = dict(zip(part.column_names, part.columns, strict=True))
        for name, column in columns.items():
            if column.type != pa.string():
                if name in self._columns and len(self._columns[name].types) > 1:
                    columns[name] = pa.nulls(len(column))
                    with self._noting_fault(name):
                        columns[name] = self._join_types(column, self._columns[name].types)
            elif name in self._dates:
                columns[name] = _write_dates(self._bare(column), self._dates[name][shards])
            elif name in self._commas:
                texts = self._bare(column)
                is_other = pc.and_(matches(texts, _NUMBERS[","]), self._commas[name][shards])
                points = plain_numbers(",", texts)
                columns[name] = pc.if_else(is_other.fill_null(False), points, column)
        return pa.table(columns)

    def _join_types(self, column: pa.ChunkedArray, types: set[pa.DataType]) -> pa.ChunkedArray:
        """Durations get the finest of their units, and all else becomes text."""
        if self._reads_types and (finest := finest_duration(types)):
            try:
                return column.cast(finest)
            except pa.ArrowException:
                why = f"a duration of a shard is too long for {finest}, which another shard has"
                raise Invalid("value_unfit", why) from None
        return cell_texts(plain_times(column) if self._reads_types else column).cast(pa.string())

    @contextmanager
    def _noting_fault(self, name: str) -> Iterator[None]:
        try:
            yield
        except Invalid as fault:
            self.faults.setdefault(name, fault)

    def _try_dates(self, seen: _SeenColumn, cells: pa.ChunkedArray, shards: ShardNumbers) -> None:
        is_iso = cells.type != pa.string() or _read_dates(trimmed(cells), _ISO) is not None
        for shard in np.unique(shards).tolist():
            fits = _ONLY_ISO if is_iso else _find_fits(trimmed(cells.filter(shards == shard)))
            seen.dates[shard] = fits & seen.dates[shard] if shard in seen.dates else fits

    def _choose_dates(self, name: str, fits: dict[int, frozenset[int]]) -> NDArray[np.int64]:
        """(shards,), places in `_DATES`. 01/02/2024 is read by the option, or by other shards."""
        both, day_first = {_DAY_FIRST, _MONTH_FIRST}, self._options.day_first
        proven = both & {min(own) for own in fits.values() if len(own) == 1}
        chosen = np.full(len(self._names), _ISO)
        for shard, own in fits.items():
            if both <= own and day_first is not None:
                chosen[shard] = _DAY_FIRST if day_first else _MONTH_FIRST
            elif own == both and len(proven) != 1:
                why = "the day or the month may come first: say --day-first or --month-first"
                raise faults.ambiguous(f"{self._names[shard]}, column {quoted(name)}", why)
            else:
                chosen[shard] = min(proven if own == both else own)
        return chosen

    def _choose_mark(self, name: str, shard: int, separator: str, hints: Sequence[int]) -> int:
        """Read 1.234 by the shard's other columns, --decimal, or shards with its separator."""
        if not self._columns[name].signs[shard] & _OPEN_COMMA and separator != ";":
            hints = (hints[0], _POINT) if separator else (_POINT,)
        for hint in hints:
            if hint in (_POINT, _COMMA):
                return hint
        raise faults.ambiguous(
            f"{self._names[shard]}, column {quoted(name)}",
            "its mark may stand before decimals or between thousands: say --decimal . or "
            "--decimal , for the shards that leave this open",
        )

    def _bare(self, texts: pa.ChunkedArray) -> pa.ChunkedArray:
        texts = bare_values(trimmed(texts), self._options)
        is_missing = pc.is_in(texts, value_set=pa.array(self._options.missing, pa.string()))
        return pc.if_else(is_missing, None, texts)

    def _classify(self, column: pa.ChunkedArray) -> NDArray[np.uint8]:
        """(rows,), the kind of each cell, or 0 for a missing one."""
        if self._reads_types and pa.types.is_duration(column.type):
            column = plain_times(column)
        if (kind := column.type) != pa.string():
            sign = _DATE if pa.types.is_temporal(kind) else _WHOLE if is_number(kind) else _WORD
            sign = _POINT if pa.types.is_floating(kind) or pa.types.is_decimal(kind) else sign
            return np.where(column.is_valid().to_numpy(), sign, 0).astype(np.uint8)
        coded = column.combine_chunks().dictionary_encode("encode")
        texts = self._bare(pa.chunked_array([coded.dictionary]))
        patterns = (*_NUMBERS.values(), r"\.", ",", _ANY_DATE)
        by_point, by_comma, has_point, has_comma, is_date = (
            matches(texts, pattern).fill_null(False).to_numpy() for pattern in patterns
        )
        tests = {
            _OPEN_POINT: by_point & by_comma & has_point,
            _OPEN_COMMA: by_point & by_comma & has_comma,
            _WHOLE: by_point & by_comma,
            _POINT: by_point,
            _COMMA: by_comma,
            _DATE: is_date,
            _WORD: texts.is_valid().to_numpy(),
        }
        signs = np.select([*tests.values()], [*tests]).astype(np.uint8)
        return np.asarray(signs[coded.indices.to_numpy()])


def _read_dates(texts: pa.ChunkedArray, place: int) -> pa.ChunkedArray | None:
    readings = (notation.read(texts) for notation in _DATES[place])
    return next((values for values in readings if values is not None), None)


def _find_fits(texts: pa.ChunkedArray) -> frozenset[int]:
    first = texts[0].as_py()
    places = (n for n, ways in enumerate(_DATES) if any(way.allows(first) for way in ways))
    return frozenset(place for place in places if _read_dates(texts, place) is not None)


def _write_dates(texts: pa.ChunkedArray, places: NDArray[np.int64]) -> pa.ChunkedArray:
    """Write dates as ISO 8601 does. places: in `_DATES`, for each row."""
    for place in set(places.tolist()) - {_ISO}:
        dates = _read_dates(pc.if_else(places == place, texts, None), place)
        texts = pc.coalesce(cell_texts(dates).cast(pa.string()), texts)
    return texts
