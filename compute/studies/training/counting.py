"""Counts of a site's rows, whose cells are read as a model will read them."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from functools import cache
from operator import attrgetter
from typing import Any, Final, TypeVar
from zlib import crc32

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s, Int64s
from compute.features import cells
from compute.features.api import MISSING_KEYS, ScaledColumn, number_levels, read_values
from compute.features.document import ClassLabel, NumberLabel
from compute.studies.algorithm import Asking, JointQuestion, SumQuestion, relay
from compute.studies.ring import SumLayout, layout_bytes
from compute.studies.rows import SiteRows, match_column
from compute.studies.training.summing import bits_for, pack_array, packed_layout, unpack_array
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

STEP_BYTES: Final = 2_000_000
SKETCH_BUCKETS: Final = 64
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class SiteTable:
    table: pa.Table
    memo: dict[Any, Any] = field(default_factory=dict)

    def once(self, function: Callable[..., T], *arguments: Any) -> T:
        if (key := (function, *arguments)) not in self.memo:
            self.memo[key] = function(self, *arguments)
        result: T = self.memo[key]
        return result

    def column(self, name: str) -> pa.ChunkedArray:
        is_exact = self.table.schema.get_field_index(name) >= 0
        return self.table[name if is_exact else match_column(name, self.table.column_names)]

    def values(self, use: ScaledColumn) -> Float64s:
        try:
            return read_values(use, self.column(use.name), MISSING_KEYS)
        except cells.CellUnfit as fault:
            raise Invalid("study_column_unfit", f"column {quoted(use.name)}: {fault.why}") from None

    def texts(self, name: str) -> cells.DistinctTexts:
        """Spelled alike whatever type the file gave them. Gaps, lists and bytes are empty."""
        return self.once(_spell_column, name)

    def hashes(self, name: str) -> Int64s:
        return self.map(name, lambda text: crc32(cells.value_key(text).encode()))

    def map(self, name: str, number_of: Callable[[str], int]) -> Int64s:
        distinct = self.texts(name)
        return np.array([*map(number_of, distinct.texts)], np.int64)[distinct.indices]

    def labels(self, label: ClassLabel | NumberLabel) -> Float64s:
        """NaN for a gap, and for a class that is not listed."""
        if isinstance(label, NumberLabel):
            return self.values(label)
        if label.is_literal:  # From the public rows of a training with an ε.
            levels = number_levels(label, cells.as_text(self.column(label.name)), MISSING_KEYS)
            return np.where(levels < 0, np.nan, levels)
        places = {cells.class_key(name): place for place, name in enumerate(label.classes)}
        numbers = self.map(label.name, lambda text: places.get(cells.class_key(text), -1))
        return np.where(numbers < 0, np.nan, numbers)


@dataclass(frozen=True, slots=True)
class RowScope:
    """The rows that are counted: all, or those with a label and a person."""

    TAG = "RowScope"

    rows_max: int
    person: str | None
    label: ClassLabel | NumberLabel | None = None

    def open(self, rows: SiteRows) -> SiteTable:
        last, site = rows.memo.get(RowScope, (None, None))
        if last != self:
            if site is None or len(site.table) < rows.count:
                site = SiteTable(pa.concat_tables(rows.chunks.map(attrgetter("table"))))
            if self.label:
                is_used = np.isfinite(site.labels(self.label))
                is_used &= site.map(self.person, bool) > 0 if self.person else True
                site = site if is_used.all() else SiteTable(site.table.filter(is_used))
            rows.memo[RowScope] = self, site
        opened: SiteTable = rows.memo[RowScope][1]
        return opened

    def count(self, size: int, function: Callable[..., Any], *arguments: Any) -> Asking[Int64s]:
        """The total of `function(site, *arguments)`, which gives up to `size` counts of rows."""
        runs = ((size, bits_for(self.rows_max)),)
        total = unpack_array(runs, (yield CountInScope(self, runs, arguments, function)))
        if total.min() < 0 or total.max() > self.rows_max:
            raise ValueError("no rows give these counts")
        return total

    @property
    def sketch_size(self) -> int:
        return SKETCH_BUCKETS * max(1, self.rows_max.bit_length() // 2 - 1)


@dataclass(frozen=True, slots=True)
class CountInScope:
    TAG = "CountInScope"

    scope: RowScope
    runs: SumLayout
    arguments: tuple[Any, ...]
    function: Callable[..., Any] = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return packed_layout(self.runs)

    def measure(self, rows: SiteRows) -> list[int]:
        own = self.function(self.scope.open(rows), *self.arguments)
        counts = np.zeros(self.runs[0][0], np.int64)
        counts[: len(own)] = own
        return pack_array(self.runs, counts)


def in_portions[T](asking: Asking[T]) -> Asking[T]:
    """Spread questions that share a step over several, if they exceed `STEP_BYTES`."""
    return relay(asking, _ask_portions)


def _ask_portions(question: SumQuestion) -> Asking[list[int]]:
    total, portion, size = list[int](), list[SumQuestion](), 0
    for part in _single_questions(question):
        if portion and size + layout_bytes(part.layout) > STEP_BYTES:
            total += yield JointQuestion(tuple(portion))
            portion, size = [], 0
        portion.append(part)
        size += layout_bytes(part.layout)
    return total + (yield JointQuestion(tuple(portion)))


def mix_bits(values: Int64s) -> Int64s:
    """A hash of 63 bits: the finaliser of SplitMix64."""
    bits = values.view(np.uint64) + np.uint64(0x9E3779B97F4A7C15)
    for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB)):
        bits ^= bits >> shift
        bits *= np.uint64(factor)
    return ((bits ^ bits >> 31) >> 1).view(np.int64)


def sketch_values(values: Int64s, size: int) -> Int64s:
    """Rows by hash, in levels of buckets. Each level gets a quarter as many values as the last."""
    hashes = mix_bits(values)
    levels = np.minimum((40 - np.frexp(hashes >> 23)[1]) >> 1, size // SKETCH_BUCKETS - 1)
    return np.bincount(levels * SKETCH_BUCKETS + (hashes & SKETCH_BUCKETS - 1), minlength=size)


def estimate_distinct(sketch: Int64s) -> int:
    """Linear counting on the levels that are not crowded. It errs by about a seventh."""
    empty = (sketch.reshape(-1, SKETCH_BUCKETS) == 0).sum(axis=1).tolist()
    first = max((level + 1 for level, own in enumerate(empty[:-1]) if own < 8), default=0)
    return round(sum(map(_count_linearly, empty[first:])) * (1 << 2 * first))


@cache
def _count_linearly(empty: int) -> Decimal:
    return SKETCH_BUCKETS * (Decimal(SKETCH_BUCKETS) / max(1, empty)).ln()


def _single_questions(question: SumQuestion) -> Iterator[SumQuestion]:
    if isinstance(question, JointQuestion):
        for part in question.parts:
            yield from _single_questions(part)
    else:
        yield question


def _spell_column(site: SiteTable, name: str) -> cells.DistinctTexts:
    try:
        distinct = cells.read_texts(site.column(name))
    except cells.CellUnfit:
        return cells.DistinctTexts([""], np.zeros(len(site.table), np.int64))
    places: dict[str, int] = {}
    merged = [places.setdefault(_spell_value(text), len(places)) for text in distinct.texts]
    return cells.DistinctTexts([*places], np.array(merged, np.int64)[distinct.indices])


def _spell_value(text: str) -> str:
    if text.isascii() and text.isdigit():  # A postcode keeps its zeros.
        return text
    if (key := cells.value_key(text)) in MISSING_KEYS:
        return ""
    is_typed = key in ("true", "false") or not key.strip("0123456789.-: ")
    return key if is_typed else cells.tidy(text)
