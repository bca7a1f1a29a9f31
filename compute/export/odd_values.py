"""Finds the values of new rows that are unlike those from which a model has learned.

A model answers for -9 as "not measured", or for kilograms in place of grams, as surely as for any
other number. The features have only a center and a scale of each column, because its extremes would
reveal single rows. So this finds gross mistakes, and not all of them.

`aios verify answer` derives what an agent has reported again. With other rules for numbers, stored
answers would fail that check.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.exact.quantize import Float64s
from compute.features.api import (
    LISTED_MAX,
    NO_LEVEL,
    UNKNOWN_LEVEL,
    NotationDoubts,
    TableColumns,
    number_levels,
    read_values,
)
from compute.features.cells import value_key
from compute.features.document import CategoryFeature, DateFeature, FeaturesDocument, NumberFeature
from p2p_aios.tables.names import quoted

FAR_SCALES: Final = 8
"""From the center. Amounts often have a long tail of true values, so this is wide."""
SHRUNK_SCALES: Final = 4
"""For a number below half of the center. A larger unit moves it near 0, and no further."""
SENTINEL_SCALES: Final = 2
SENTINELS: Final = (-9, -99, -999, -9999)
TAIL_SHARE_MAX: Final = 0.01
COLUMN_ROWS_MIN: Final = 20
"""If so many numbers besides 0 are there, and all are tiny, their column has another unit."""
Rows = npt.NDArray[np.bool_]


class OddValueWarning(UserWarning):
    """Some values are unlike those from which the model has learned."""


class OddProblem(StrEnum):
    OUT_OF_RANGE = "out_of_range"
    MISSING = "missing"
    """Only in a column that had no gaps."""
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class OddColumn:
    feature: NumberFeature | DateFeature | CategoryFeature
    problem: OddProblem
    rows: Rows
    """Which rows have the problem. At least one has."""


def find_odd_values(
    document: FeaturesDocument, table: pa.Table, *, by_row: bool = False
) -> Iterator[OddColumn]:
    """For a table that `transform` has taken. by_row: judge each row as if it were alone."""
    columns, missing = TableColumns(table, document), {*map(value_key, document.missing)}
    for feature in document.features:
        if not isinstance(feature, NumberFeature | DateFeature | CategoryFeature):
            continue
        (column,) = columns.require([feature.name])
        if isinstance(feature, CategoryFeature):
            problems = _among_categories(feature, column, missing)
        else:
            problems = _among_numbers(feature, read_values(feature, column, missing), by_row)
        if feature.marks_missing:
            del problems[OddProblem.MISSING]
        yield from (OddColumn(feature, why, rows) for why, rows in problems.items() if rows.any())


def describe_odd_values(
    document: FeaturesDocument,
    table: pa.Table,
    ignores_tails: bool = False,
    places: npt.NDArray[np.intp] | None = None,
) -> list[str]:
    """A sentence for each column and problem. It repeats no value, which may be private.

    places: of the rows in their file, if others were taken out.
    """
    tally = OddValueTally(document, ignores_tails)
    tally.add(table, np.arange(len(table)) if places is None else places)
    return tally.describe()


class OddValueTally:
    """`describe_odd_values` for a table that comes in parts."""

    def __init__(self, document: FeaturesDocument, ignores_tails: bool) -> None:
        self._document, self._ignores_tails, self._rows = document, ignores_tails, 0
        self._found: dict[str, tuple[int, int, bool]] = {}
        self._doubts = NotationDoubts(document)

    def add(self, part: pa.Table, places: npt.NDArray[np.intp]) -> None:
        """places: of its rows in the table, from 0."""
        self._rows += len(part)
        self._doubts.add(part)
        for odd in find_odd_values(self._document, part):
            what = f"{quoted(odd.feature.name)} are {_explain(odd)}"
            unseen = (0, int(places[odd.rows.argmax()]), self._ignores_tails)
            count, first, is_tail = self._found.get(what, unseen)
            is_tail = is_tail and _is_tail(self._document, part, odd)
            self._found[what] = count + int(odd.rows.sum()), first, is_tail

    def describe(self) -> list[str]:
        return [
            f"{count:,} of {self._rows:,} values of {what} (first in row {first + 1})"
            for what, (count, first, is_tail) in self._found.items()
            if not is_tail or count / self._rows > TAIL_SHARE_MAX
        ] + self._doubts.describe()


def describe_typical(feature: NumberFeature) -> str:
    return f"typically {feature.center} ± {feature.scale}"


def explain_unknown(feature: CategoryFeature) -> str:
    """The likely cause of unknown values."""
    if len(feature.categories) == LISTED_MAX:
        return f"a column keeps only its {LISTED_MAX} most frequent categories"
    return "are they rare, or spelled in another way?"


def _is_tail(document: FeaturesDocument, table: pa.Table, odd: OddColumn) -> bool:
    """Whether they are large numbers, none of them a code such as 999."""
    if not isinstance(feature := odd.feature, NumberFeature):
        return False
    (cells,) = TableColumns(table, document).require([feature.name])
    numbers = read_values(feature, cells.filter(odd.rows), {*map(value_key, document.missing)})
    return bool((numbers > float(feature.center)).all() and not np.isin(-numbers, SENTINELS).any())


def _among_numbers(
    feature: NumberFeature | DateFeature, numbers: Float64s, by_row: bool
) -> dict[OddProblem, Rows]:
    center, scale = float(feature.center), float(feature.scale)
    if _has_usual_extremes(numbers, center, scale):
        return {OddProblem.MISSING: np.isnan(numbers)}
    distance = np.abs(numbers - center)
    is_far = distance > FAR_SCALES * scale
    if isinstance(feature, NumberFeature):
        is_far |= (distance > SHRUNK_SCALES * scale) & (np.abs(numbers) < abs(center) / 2)
        is_far |= (center - numbers > SENTINEL_SCALES * scale) & np.isin(numbers, SENTINELS)
        sizes = np.abs(numbers[np.abs(numbers) > 0])
        if not by_row and len(sizes) >= COLUMN_ROWS_MIN and sizes.max() < abs(center) / 10:
            is_far |= np.abs(numbers) > 0
        if 0 <= center <= 1:
            # The rare value of a column of 0 and 1 is many scales away, and no mistake.
            is_far &= (numbers != 0) & (numbers != 1)
    return {OddProblem.OUT_OF_RANGE: is_far, OddProblem.MISSING: np.isnan(numbers)}


def _has_usual_extremes(numbers: Float64s, center: float, scale: float) -> bool:
    """Whether the extremes rule out each way of being out of range, which saves many passes."""
    lowest, highest = (float(f.reduce(numbers, initial=np.nan)) for f in (np.fmin, np.fmax))
    reach = max(center - lowest, highest - center)
    return (
        reach <= FAR_SCALES * scale
        and (min(reach, 2 * abs(center)) <= SHRUNK_SCALES * scale or lowest >= abs(center) / 2)
        and lowest > max(SENTINELS)
        and max(-lowest, highest) >= abs(center) / 10
    )


def _among_categories(
    feature: CategoryFeature, column: pa.ChunkedArray, missing: set[str]
) -> dict[OddProblem, Rows]:
    places = number_levels(feature, column, missing)
    return {OddProblem.UNKNOWN: places == UNKNOWN_LEVEL, OddProblem.MISSING: places == NO_LEVEL}


def _explain(odd: OddColumn) -> str:
    feature = odd.feature
    if odd.problem is OddProblem.MISSING:
        taken = "an unknown category" if isinstance(feature, CategoryFeature) else "the average"
        return f"missing, and count as {taken}; the features expect no gaps there"
    if isinstance(feature, CategoryFeature):
        return f"none of the categories in the features; {explain_unknown(feature)}"
    if isinstance(feature, DateFeature):
        return "far from the dates that the model has learned"
    return (
        f"far from what the model has learned, {describe_typical(feature)}; is it another unit, "
        "or a code for a missing value?"
    )
