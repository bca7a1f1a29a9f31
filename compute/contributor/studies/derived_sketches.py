"""Sketches a study's derived columns while its rows are copied, for the checks of `isolation`.

Each step of a calculation is sketched, since `bmi + 1e-6 * (age == 83)` as a whole looks like bmi.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.studies.conditions import RowFlags
from compute.contributor.studies.isolation import BUCKETS, SKETCHES_MAX, ColumnSketch, DerivedSketch
from compute.exact.quantize import Float64s, Int64s
from compute.studies.derived.evaluation import evaluate_parts
from compute.studies.derived.expression import GROUPINGS, DerivedColumn, RowExpression
from compute.studies.derived.lineage import find_sources
from compute.studies.regression.splines import read_spline
from compute.studies.regression.terms import SPLINE, ModelTerms
from compute.studies.rows import RowChunk, match_column
from p2p_aios.tables.names import column_key, quoted

_NO_ROW: Final = np.iinfo(np.int64).max


def have_values(rows: pa.Table, columns: Sequence[str]) -> RowFlags:
    """For each row, whether it has no gap in these columns."""
    cells = (rows[match_column(name, rows.column_names)] for name in columns)
    return np.asarray(np.all([column.is_valid().to_numpy() for column in cells], axis=0))


class DerivedSketcher:
    """Makes a `DerivedSketch` of a table that comes in parts."""

    def __init__(self, derived: Sequence[DerivedColumn], terms: ModelTerms) -> None:
        """terms: of the study's models. Knots that the submitter has chosen count as thresholds."""
        self._columns: list[_CalculationSketcher | _KnotSketcher] = [
            *(_CalculationSketcher(own, find_sources(derived, [own.name])) for own in derived),
            *_list_knots(terms),
        ]
        self._rows, self._copies = np.zeros(BUCKETS), np.full(BUCKETS, _NO_ROW)

    def add(self, rows: pa.Table, hashes: npt.NDArray[np.uint64], is_used: RowFlags) -> None:
        """rows: normalised, with the derived columns."""
        if not self._columns or not is_used.any():
            return
        rows, buckets = rows.filter(is_used), (hashes[is_used] % BUCKETS).astype(np.int64)
        self._rows += np.bincount(buckets, minlength=BUCKETS)
        distinct, copies = np.unique(hashes[is_used], return_counts=True)
        np.minimum.at(self._copies, (distinct % BUCKETS).astype(np.int64), copies)
        for column in self._columns:
            if self._is_whole():
                with np.errstate(over="ignore", invalid="ignore"):
                    column.add(rows, buckets)

    def finish(self) -> DerivedSketch | None:
        if not self._columns:
            return None
        rows, copies = _write(self._rows), _write(np.where(self._rows, self._copies, 1))
        if not self._is_whole():
            return DerivedSketch(rows, copies, is_whole=False)
        return DerivedSketch(rows, copies, tuple(own.sums.finish() for own in self._columns))

    def _is_whole(self) -> bool:
        sketches = [sums for column in self._columns for sums in column.sums.list_all()]
        return len(sketches) <= SKETCHES_MAX and bool(np.isfinite(sketches).all())


class _BucketAdder:
    """Adds up some columns of numbers within each bucket. Each has a key."""

    def __init__(self) -> None:
        self.sums: dict[object, Float64s] = {}
        self._centres: dict[object, float] = {}

    def count(self, key: object, buckets: Int64s, weights: Float64s | None = None) -> None:
        sums = self.sums.setdefault(key, np.zeros(BUCKETS))
        sums += np.bincount(buckets, weights, BUCKETS)

    def add(self, key: object, buckets: Int64s, numbers: Float64s, power: int = 1) -> None:
        """Subtracts a usual value, so that a large constant cannot drown the differences."""
        if (is_filled := ~np.isnan(numbers)).any():
            numbers = numbers[is_filled]
            if key not in self._centres:
                self._centres[key] = float(np.quantile(numbers, 0.5, method="lower"))
            self.count(key, buckets[is_filled], (numbers - self._centres[key]) ** power)

    def count_levels(self, key: object, buckets: Int64s, cells: pa.Array) -> None:
        coded = pc.dictionary_encode(cells)
        places = coded.indices.fill_null(-1).to_numpy()
        for place, level in enumerate(coded.dictionary.to_pylist()):
            if len(self.sums) <= SKETCHES_MAX:
                self.count((key, level), buckets[places == place])

    def finish(self) -> tuple[bytes, ...]:
        return tuple(dict.fromkeys(map(_write, self.sums.values())))


class _GrowingSketch:
    """The fields of a `ColumnSketch`."""

    def __init__(self, title: str) -> None:
        self.title, self.filled = title, np.zeros(BUCKETS)
        self.steps, self.related, self.given = _BucketAdder(), _BucketAdder(), _BucketAdder()

    def list_all(self) -> list[Float64s]:
        adders = self.steps, self.related, self.given
        return [self.filled, *(sums for adder in adders for sums in adder.sums.values())]

    def finish(self) -> ColumnSketch:
        sums = self.steps.finish(), self.related.finish(), self.given.finish()
        return ColumnSketch(self.title, _write(self.filled), *sums)


class _CalculationSketcher:
    def __init__(self, column: DerivedColumn, sources: Sequence[str]) -> None:
        self._column, self._sources = column, sources
        self.sums = _GrowingSketch(f"the derived column {quoted(column.name)}")

    def add(self, rows: pa.Table, buckets: Int64s) -> None:
        sums, name = self.sums, self._column.name
        is_filled = have_values(rows, [name])
        is_given = is_filled | have_values(rows, self._sources)
        sums.given.count(None, buckets[is_given])
        for source in self._sources:
            cells = rows[match_column(source, rows.column_names)].combine_chunks()
            sums.given.add(source, buckets[is_given], _read_numbers(cells)[is_given])
        buckets = buckets[is_filled]
        sums.filled += np.bincount(buckets, minlength=BUCKETS)
        sums.related.add(name, buckets, RowChunk(rows).numbers(name)[is_filled], power=2)
        added: set[RowExpression] = set()
        for part, cells, _ in evaluate_parts(self._column.expression, rows):
            if part.columns and part not in added:
                added.add(part)
                self._add_step(part, cells.filter(is_filled), buckets)

    def _add_step(self, part: RowExpression, cells: pa.Array, buckets: Int64s) -> None:
        sums, source_keys = self.sums, map(column_key, self._sources)
        if part.operator in GROUPINGS:
            sums.steps.count_levels(part, buckets, cells)
        elif part.operator == "column" and column_key(part.values[0]) in source_keys:
            sums.related.add(part, buckets, _read_numbers(cells))
        else:
            numbers = _read_numbers(cells)
            sums.steps.add(part, buckets, numbers)
            is_text = np.isnan(numbers)
            sums.steps.count_levels(part, buckets[is_text], cells.filter(is_text))


class _KnotSketcher:
    """Splines with close knots can be combined to one that is zero outside of these knots."""

    def __init__(self, column: str, knots: Sequence[float]) -> None:
        self._column, self._knots = column, knots
        self.sums = _GrowingSketch(f"the choice of knots for {quoted(column)}")

    def add(self, rows: pa.Table, buckets: Int64s) -> None:
        numbers = RowChunk(rows).numbers(self._column)
        self.sums.filled += np.bincount(buckets, minlength=BUCKETS)
        for knot in self._knots:
            self.sums.steps.count(knot, buckets[numbers > knot])


def _list_knots(terms: ModelTerms) -> Iterator[_KnotSketcher]:
    for factor in dict.fromkeys(factor for term in terms for factor in term):
        if factor.form == SPLINE:
            spline = read_spline(factor.reference)
            if knots := (*spline.inner, *spline.boundary):
                yield _KnotSketcher(factor.column, knots)


def _read_numbers(cells: pa.Array) -> Float64s:
    """Dates count in seconds. NaN for gaps and other text."""
    if cells.type == pa.string():
        forms = "%Y-%m-%d", "%Y-%m-%d %H:%M:%S"
        times = pc.coalesce(*(pc.strptime(cells, form, "s", error_is_null=True) for form in forms))
        cells = times.cast(pa.int64()).cast(pa.float64())
    return np.asarray(cells)


def _write(sums: npt.ArrayLike) -> bytes:
    return np.asarray(sums, "<f8").tobytes()
