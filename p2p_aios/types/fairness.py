"""What fairness is measured by (paper §6): groups of rows, and what a model decides in each.

The chain stores only counts. `ledger.fairness.report` makes eq. (9), the gaps between the groups
and their confidence intervals of them.
"""

import re
from collections.abc import Sequence
from fractions import Fraction
from itertools import accumulate, pairwise
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.units import FIXED_ONE

SENSITIVE_MAX: Final = 4
GROUPS_MAX: Final = 32
"""Largest number of groups of all sensitive columns together, with their rests, on the chain."""
REPORTED_GROUPS_MAX: Final = 256
"""The same for a report that is not on the chain."""
SEATS_MAX: Final = 128
"""Of a task with sensitive columns. With more, the record of a round could become too large."""
NAME_BYTES_MAX: Final = 64
REST: Final = "other or missing"
"""The last group of each column. It is counted, but never compared."""
WEIGHT_MAX: Final = 8
"""A row counts at most so many times as much as usual, and at least the inverse."""
PENALTY_MAX: Final = 100
DEVIATION_MAX: Final = 1 << 57
"""Stands for every sum of errors that is too large to record."""
DECIMAL: Final = re.compile(r"-?[0-9]+(\.[0-9]+)?")

GroupText = Annotated[str, Size(1, NAME_BYTES_MAX)]
GroupRows = Annotated[int, Range(0, 2**32 - 1)]
Millionths = Annotated[int, Range(0, DEVIATION_MAX)]
"""In units of 1 / `METRIC_ONE`."""
RowWeight = Annotated[int, Range(FIXED_ONE // WEIGHT_MAX, FIXED_ONE * WEIGHT_MAX)]


@dataclass(frozen=True, slots=True)
class SensitiveColumn:
    """A column that divides the rows into groups."""

    TAG = "SensitiveColumn"

    name: GroupText
    values: Annotated[tuple[GroupText, ...], Size(1, REPORTED_GROUPS_MAX)]
    """One for each group. For bands: the ascending numbers at which the next band begins."""
    has_bands: bool = False

    @property
    def titles(self) -> tuple[str, ...]:
        """Of all its groups. The last is REST."""
        if not self.has_bands:
            return (*self.values, REST)
        between = (f"{low} to under {high}" for low, high in pairwise(self.values))
        return (f"under {self.values[0]}", *between, f"{self.values[-1]} and over", REST)


SensitiveColumns = Annotated[tuple[SensitiveColumn, ...], Size(0, SENSITIVE_MAX)]


@dataclass(frozen=True, slots=True)
class FairnessTerms:
    """Which groups are compared, and by which decision."""

    TAG = "FairnessTerms"

    columns: SensitiveColumns
    positive: GroupText
    """The class with which a row is selected. For a regression: the least such number."""


@dataclass(frozen=True, slots=True)
class GroupTally:
    """The decisions f(x) of a model in one group, beside the ideal ones."""

    rows: GroupRows
    positives: GroupRows
    """Rows that f_ideal selects."""
    selected: GroupRows
    """Rows that the model selects."""
    true_positives: GroupRows
    """Rows that both select."""
    deviation: Millionths
    """Σ |f(x) - f_ideal(x)|, eq. (9). Two different classes are 1 apart."""
    norm: Millionths
    """√Σ (f(x) - f_ideal(x))² of a regression, for the confidence interval. Else 0."""


Tallies = Annotated[tuple[GroupTally, ...], Size(0, GROUPS_MAX)]
"""One for each group, column after column. A group has the number of its place here."""


@dataclass(frozen=True, slots=True)
class GroupWeights:
    """How much the rows of a group count, by their label. In units of 10^-9."""

    negative: RowWeight
    positive: RowWeight


@dataclass(frozen=True, slots=True)
class Mitigation:
    """Changes the loss, so that training narrows the gaps: see `compute.models.mitigation`."""

    positive: Annotated[int, Range(0, 1 << 20)]
    """Number of the class `FairnessTerms.positive`."""
    weights: Annotated[tuple[GroupWeights, ...], Size(0, GROUPS_MAX)]
    """For reweighing: one for each group. Else empty."""
    penalty: Annotated[int, Range(0, PENALTY_MAX * FIXED_ONE)]
    """λ, in units of 10^-9."""


def columns_of(terms: FairnessTerms | None) -> tuple[SensitiveColumn, ...]:
    return () if terms is None else terms.columns


def group_ranges(columns: Sequence[SensitiveColumn]) -> list[range]:
    """For each column, the numbers of its groups."""
    ends = accumulate((len(column.titles) for column in columns), initial=0)
    return [range(first, end) for first, end in pairwise(ends)]


def count_groups(columns: Sequence[SensitiveColumn]) -> int:
    return sum(len(column.titles) for column in columns)


def check_terms(terms: FairnessTerms, is_regression: bool, groups_max: int = GROUPS_MAX) -> None:
    """Raises Invalid(`groups_malformed`)."""
    names = {column.name for column in terms.columns}
    if not 0 < len(terms.columns) <= min(len(names), SENSITIVE_MAX):
        raise Invalid("groups_malformed", f"name 1 to {SENSITIVE_MAX} different sensitive columns")
    if (count := count_groups(terms.columns)) > groups_max:
        raise Invalid(
            "groups_malformed",
            f"the sensitive columns have {count} groups with their rests, but at most {groups_max} "
            "are allowed; choose some values, as in race=White,Black, or bands, as in age:30,50",
        )
    for column in terms.columns:
        if column.has_bands and not _are_ascending(column.values):
            raise Invalid("groups_malformed", "bands begin at ascending numbers, as in age:30,50")
        if not column.has_bands and len({*column.titles}) < max(3, len(column.titles)):
            raise Invalid("groups_malformed", "a sensitive column needs two different values")
    if is_regression and not DECIMAL.fullmatch(terms.positive):
        raise Invalid(
            "groups_malformed", "a regression selects the rows from a number on, such as 50000"
        )


def are_sound(terms: FairnessTerms | None, tallies: Sequence[GroupTally]) -> bool:
    """Whether some rows could give these counts. A report can be made of all that are."""
    columns = columns_of(terms)
    totals = {
        sum(tally.rows for tally in tallies[own.start : own.stop]) for own in group_ranges(columns)
    }
    return (
        len(tallies) == count_groups(columns)
        and len(totals) <= 1
        and 0 not in totals
        and all(
            tally.true_positives <= min(tally.positives, tally.selected)
            and tally.positives + tally.selected - tally.true_positives <= tally.rows
            for tally in tallies
        )
    )


def _are_ascending(texts: Sequence[str]) -> bool:
    return all(map(DECIMAL.fullmatch, texts)) and all(
        Fraction(low) < Fraction(high) for low, high in pairwise(texts)
    )
