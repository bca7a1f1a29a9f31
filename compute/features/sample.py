"""What `fit` measures in one column of a sample."""

import re
from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from decimal import Context, Decimal
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s, Int64s
from compute.features import cells
from compute.features.cells import tidy, value_key, words_of
from p2p_aios.tables.habits import Habit
from p2p_aios.tables.texts import is_text

MISSING: Final = ("NA", "N/A", "#N/A", "NaN", "NULL", "?")
CATEGORY_ROWS_MIN: Final = 5
CODES_MAX: Final = 20
"""With more distinct values, whole numbers are taken for amounts or identifiers, not for codes."""
STRAY_SHARE: Final = 0.05
"""If fewer values than this are no numbers, they are mistakes in a column of numbers."""
_WORD_BORDER: Final = re.compile(r"(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])|(?<=\D)(?=\d)")
TAIL: Final = 0.005
"""Share of the values at each end that has no influence on a scale."""


@dataclass(frozen=True, slots=True)
class SampleColumn:
    """Its methods raise CellUnfit if the cells are of another kind."""

    name: str
    column: pa.ChunkedArray
    missing: Collection[str]
    habit: Habit = Habit.PLAIN
    persons: Int64s | None = None
    """Whose each row is, as `baskets.number_users` gives it."""
    _counted: dict[object, Counter[str]] = field(default_factory=dict, init=False, repr=False)

    @property
    def is_text(self) -> bool:
        return is_text(self.column.type)

    def numbers(self) -> Float64s:
        return cells.read_numbers(self.column, self.missing)

    def seconds(self) -> Float64s:
        return cells.read_seconds(self.column, self.missing)

    def counts(self, key_of: Callable[[str], str] = value_key) -> Counter[str]:
        """Rows of each value that is not missing, by its most frequent spelling."""
        if key_of in self._counted:
            return self._counted[key_of]
        distinct = cells.read_texts(self.column)
        rows = np.bincount(distinct.indices, minlength=len(distinct.texts)).tolist()
        spellings: dict[str, str] = {}
        counts: Counter[str] = Counter()
        for count, text in sorted(zip(rows, distinct.texts, strict=True), key=_frequent_first):
            if (key := key_of(text)) and key not in self.missing:
                counts[spellings.setdefault(key, tidy(text))] += count
        return self._counted.setdefault(key_of, counts)

    def holders(self) -> Counter[str]:
        """As `counts`, but of persons if they are known. A row of nobody counts for nothing."""
        if self.persons is None:
            return self.counts()
        distinct, is_owned = cells.read_texts(self.column), self.persons >= 0
        keys = [*map(value_key, distinct.texts)]
        pairs = np.unique(np.stack([distinct.indices, self.persons], axis=1)[is_owned], axis=0)
        held = Counter(key for key, _ in {(keys[index], who) for index, who in pairs.tolist()})
        return Counter({text: held[value_key(text)] for text in self.counts()})

    def is_named(self, pattern: re.Pattern[str]) -> bool:
        apart = _WORD_BORDER.sub(" ", self.name)
        return bool(pattern.search(" ".join(words_of(value_key(apart)))))


def _frequent_first(counted: tuple[int, str]) -> tuple[int, str]:
    return -counted[0], counted[1]


def are_whole(numbers: Float64s) -> bool:
    return bool((np.isfinite(numbers) & (numbers == np.floor(numbers))).all())


def ordered(texts: Collection[str]) -> tuple[str, ...]:
    """In an order that does not tell how frequent they are."""
    if all(map(cells.is_number, texts)):
        return tuple(sorted(texts, key=lambda text: Decimal(value_key(text))))
    return tuple(sorted(texts, key=value_key))


def scaling_of(numbers: Float64s) -> tuple[str, str]:
    """Mean and standard deviation without the tails, rounded to the deviation's second digit."""
    present = np.clip(numbers[np.isfinite(numbers)], -1e30, 1e30)
    if not len(present):
        return "0", "1"
    low, high = np.quantile(present, [TAIL, 1 - TAIL], method="nearest")
    values = np.clip(present, low, high) if low < high else present
    deviation = float(values.std()) if np.ptp(values) > 1e-30 else abs(float(values[0])) or 1.0
    scale = Context(prec=2).create_decimal(max(deviation, 1e-30))
    digit, wide = Decimal(1).scaleb(scale.adjusted() - 1), Context(prec=80)
    center = Decimal(float(values.mean())).quantize(digit, context=wide)
    return value_key(f"{center:f}"), value_key(f"{scale:f}")
