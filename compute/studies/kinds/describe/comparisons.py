"""The table `tests`: do the groups differ in each column?

Tests of counts and of means are calculated from the figures that the result shows, after the
disclosure rules. So they cannot give a hidden one back. Only rank tests ask the sites again.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from decimal import ROUND_HALF_EVEN, Context, Decimal
from fractions import Fraction
from math import isfinite
from typing import Any, Final

from compute.studies.algorithm import Asking, together
from compute.studies.descriptive.fisher import fisher_p
from compute.studies.descriptive.levels import Levels
from compute.studies.descriptive.moments import Grouping, Moments
from compute.studies.descriptive.ranks import RankScale, compare_ranks, rank_in_bins, rank_levels
from compute.studies.descriptive.significance import (
    CountTable,
    Significance,
    anova,
    chi_squared,
    is_sparse,
    smd_of_means,
    smd_of_shares,
    welch,
)
from compute.studies.descriptive.suppression import is_small
from compute.studies.distributions import ExactNumber, to_decimal
from compute.studies.kinds.describe.summaries import OTHER, CountCells, FigureRow
from compute.studies.result import Figure, ResultTable

HIDDEN: Final = "hidden"
UNDEFINED: Final = "not defined"
BINNED: Final = "binned ranks"
SPARSE: Final = "small expected counts"
TOO_LARGE: Final = "too large"
"""The notes that a test can have."""

FISHER_WORK_MAX: Final = 3_000_000
FISHER_STUDY_WORK_MAX: Final = 12_000_000
"""The work for one column with small expected counts, and for all such columns."""
FISHER_SPARE_WORK_MAX: Final = 16_000
"""That for a 2 × 2 table that the χ² test suits too."""
_COLUMNS: Final = "column test statistic df df_residual p_value smd groups note"
_BINNED_DIGITS: Final = Context(prec=3, rounding=ROUND_HALF_EVEN)


@dataclass(frozen=True, slots=True)
class ShownColumn:
    """A column of numbers or categories, with its rows of the other tables."""

    name: str
    levels: Levels
    summary: Sequence[Mapping[str, Any]]
    """All rows together, and then each group."""
    categories: Sequence[Mapping[str, Any]]
    is_score: bool
    """Whether its categories are three or more numbers that are not known to be codes."""
    is_ordered: bool
    """Whether the submitter, or the codes of their labels, put its categories in order."""

    @property
    def groups(self) -> dict[int, Mapping[str, Any]]:
        """The summaries to compare, by their place in the grouping."""
        rows = enumerate(self.summary[1:])
        return {n: row for n, row in rows if row["group"] != OTHER and row.get("count") != 0}

    def shows(self, *figures: str) -> bool:
        return all(row.get(name) is not None for row in self.groups.values() for name in figures)

    def counts(self) -> CountTable | None:
        """The counts to compare, unless one is hidden or only given as a range."""
        names = {row["group"] for row in self.groups.values()}
        levels: dict[str, list[int]] = {}
        for cell in self.categories:
            if cell["group"] in names:
                if cell.get("count") is None:
                    return None
                levels.setdefault(cell["level"], []).append(cell["count"])
        return list(zip(*filter(any, levels.values()), strict=True)) or None


def compare_groups(
    columns: Sequence[ShownColumn], grouping: Grouping, cell_min: int
) -> Asking[ResultTable]:
    """List each column's tests. The first is that of the column's first line in the report."""
    sparse = sum(is_sparse(table) for column in columns if (table := column.counts()))
    work_max = min(FISHER_WORK_MAX, FISHER_STUDY_WORK_MAX // max(1, sparse))
    parts = yield from together(*(_compare(own, grouping, cell_min, work_max) for own in columns))
    rows = [
        {"column": column.name, "groups": len(column.groups), **row}
        for column, part in zip(columns, parts, strict=True)
        for row in part
    ]
    head = _COLUMNS.split()
    return ResultTable(head, [[row.get(name) for name in head] for row in rows])


def _compare(
    column: ShownColumn, grouping: Grouping, cell_min: int, work_max: int
) -> Asking[list[FigureRow]]:
    has_categories = column.summary[0]["kind"] == "category"
    rank_test = "kruskal_wallis" if len(column.groups) > 2 else "mann_whitney"
    if len(column.groups) < 2:
        tests = ["chi_squared"] if has_categories else ["welch", rank_test]
        return [{"test": test, "note": UNDEFINED} for test in tests]
    if not has_categories:
        ranking = _compare_scores if column.levels.names else _compare_measurements
        ranked = yield from ranking(column, grouping, cell_min)
        return [_compare_means(column), {"test": rank_test, **ranked}]
    table = column.counts()
    if table is None:
        return [{"test": "chi_squared", "note": HIDDEN}]
    rows = _compare_counts(table, work_max)
    if any(cell["level"] == OTHER for cell in column.categories):
        return rows
    if column.is_score:
        rows.append(_compare_means(column))
    if column.is_score or (column.is_ordered and len(table[0]) > 2):
        rows.append({"test": rank_test, **_tabulate(compare_ranks(rank_levels(table)))})
    return rows


def _compare_counts(table: CountTable, work_max: int) -> list[FigureRow]:
    significance, smd = chi_squared(table), smd_of_shares(table)
    pearson: FigureRow = {"test": "chi_squared", **_tabulate(significance, smd)}
    needs_fisher = is_sparse(table)
    if significance is None or not (needs_fisher or significance.df == 1):
        return [pearson]
    if needs_fisher:
        pearson["note"] = SPARSE
    p = fisher_p(table, work_max if needs_fisher else FISHER_SPARE_WORK_MAX)
    if p is None:
        return [pearson, {"test": "fisher", "note": TOO_LARGE}]
    fisher: FigureRow = {"test": "fisher", **_tabulate(Significance(p), smd)}
    return [fisher, pearson] if needs_fisher else [pearson, fisher]


def _compare_means(column: ShownColumn) -> FigureRow:
    test = "anova" if len(column.groups) > 2 else "welch"
    if not column.shows("mean", "std"):
        has_one_value = any(row.get("count") == 1 for row in column.groups.values())
        return {"test": test, "note": UNDEFINED if has_one_value else HIDDEN}
    groups = []
    for row in column.groups.values():
        count, mean, deviation = row["count"], Fraction(row["mean"]), Fraction(row["std"])
        groups.append(Moments(count, count * mean, (count - 1) * deviation**2 + count * mean**2))
    significance = anova(groups) if test == "anova" else welch(*groups)
    return {"test": test, **_tabulate(significance, smd_of_means(groups))}


def _compare_scores(column: ShownColumn, grouping: Grouping, cell_min: int) -> Asking[FigureRow]:
    """Ranks and ties are two more equations for a score's counts, so none of these may be small."""
    if column.levels.rare or not column.shows("mean", "std"):
        return {"note": HIDDEN}
    ascending = tuple(sorted(column.levels.names, key=float))
    _, *levels = yield from CountCells(column.name, grouping, ascending).table()
    if any(is_small(count, cell_min) for row in levels for count in row[: len(column.summary) - 1]):
        return {"note": HIDDEN}
    table = [[row[group] for row in levels] for group in column.groups]
    return _tabulate(compare_ranks(rank_levels(table)))


def _compare_measurements(
    column: ShownColumn, grouping: Grouping, cell_min: int
) -> Asking[FigureRow]:
    """Give only a rounded p-value: with the statistic, it would tell how many rows are tied."""
    if not column.shows("mean", "std", "median"):
        return {"note": HIDDEN}
    overall = column.summary[0]
    spread = overall.get("q3", 0) - overall.get("q1", 0) or overall.get("std") or 1.0
    scale = RankScale(overall["median"], 2 * spread)
    sizes = {place: row["count"] for place, row in column.groups.items()}
    ranks = yield from rank_in_bins(column.name, grouping, sizes, scale, cell_min)
    significance = compare_ranks(ranks)
    if significance is None:
        return {"note": UNDEFINED}
    return {"p_value": float(_BINNED_DIGITS.plus(significance.p_value)), "note": BINNED}


def _tabulate(significance: Significance | None, smd: Decimal | None = None) -> FigureRow:
    if significance is None:
        return {"smd": _to_figure(smd), "note": UNDEFINED}
    return {name: _to_figure(value) for name, value in {**asdict(significance), "smd": smd}.items()}


def _to_figure(value: ExactNumber | None) -> Figure:
    if value is None or isinstance(value, int):
        return value
    rounded = float(to_decimal(value))
    return rounded if isfinite(rounded) else None
