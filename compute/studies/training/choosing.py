"""Makes a feature of a column from totals, as `compute.features.fit` does from rows."""

from dataclasses import replace
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s, Int64s
from compute.features.api import (
    BY_SHAPE,
    CATEGORY_ROWS_MIN,
    CODES_MAX,
    STEP_ROWS_MIN,
    STRAY_SHARE,
    ColumnSummary,
    RowClues,
    identify,
    is_code,
    ordered,
    round_scaling,
    why_named,
)
from compute.features.document import CATEGORIES_MAX, CYCLE_STEPS, CategoryFeature, DateFeature
from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.result import in_quotes
from compute.studies.training.binning import ValueGrid, find_grid
from compute.studies.training.categories import find_values, limit_values, summary_of
from compute.studies.training.counting import RowScope, SiteTable
from compute.studies.training.profiles import ColumnProfile, ScaledFeature
from compute.studies.training.twins import check_twins
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted

ChosenFeature = tuple[ScaledFeature | CategoryFeature, Float64s] | str
"""A feature with the values at which its bins may begin, or why there is none."""
_CONSTANT: Final = "it is empty or constant, or nearly so"


def choose_reading(column: ColumnProfile, is_named: bool) -> ScaledFeature | str | None:
    """None for categories, or why it is left out. Raises Invalid(`study_column_unfit`)."""
    reading, head = column.reading, summary_of(column.name, {})
    if not column.filled:
        return _CONSTANT
    if isinstance(reading, DateFeature):
        return reading
    if not is_named:
        if why := why_named(head, 0 if reading and column.fractions else column.distinct):
            return why
        if 2 * column.private > column.filled:
            return BY_SHAPE
    has_codes = column.padded or (is_code(head) and not (reading and column.fractions))
    is_many = column.distinct > CODES_MAX
    if reading and not has_codes and (is_many or not reading.notation):  # <50 and >50 are bands.
        return reading
    if is_many and not has_codes and column.numeric > (1 - STRAY_SHARE) * column.filled:
        raise Invalid(
            "study_column_unfit",
            f"column {quoted(column.name)} has numbers or dates, but also other cells, or its "
            "notation or currency is not clear; let the sites correct it or name gaps with "
            "--missing, or use --categorical or --ignore",
        )
    if 3 * column.distinct > 2 * column.filled:
        return "most of its values differ, as identifiers and free text do"
    return None


def fit_feature(
    column: ColumnProfile,
    use: ScaledFeature | None,
    is_named: bool,
    scope: RowScope,
    study: StudyFacts,
) -> Asking[ChosenFeature]:
    """is_named: whether the user wants it even if it looks like an identifier."""
    if use is None:
        return (yield from _fit_categories(column, is_named, scope, study))
    least, cycles = study.rules.cell_min, CYCLE_STEPS if isinstance(use, DateFeature) else {}
    grid, *totals = yield from together(
        find_grid(use, column, scope, least),
        *(scope.count(cycle[1], _count_cycle, use, *cycle) for cycle in cycles.values()),
    )
    if not grid.varies(least) and min(grid.gaps, grid.counts.sum()) < least:
        return _CONSTANT
    if isinstance(use, DateFeature):
        low, high = grid.inner_range(least)
        seen = (
            cycle
            for (cycle, (step_s, steps)), rows in zip(cycles.items(), totals, strict=True)
            if rows.sum() >= STEP_ROWS_MIN * steps and high - low >= step_s * steps
            if np.count_nonzero(rows) > 2 and rows[rows > 0].min() >= least
        )
        use = replace(use, cycles=tuple(seen))
    elif not (is_named or column.fractions or use.notation) and (why := _why_serial(column, grid)):
        return why
    center, scale = round_scaling(*grid.moments(least))
    use = replace(use, center=center, scale=scale, marks_missing=grid.gaps >= least)
    return use, grid.cuts(least)


def _fit_categories(
    column: ColumnProfile, is_named: bool, scope: RowScope, study: StudyFacts
) -> Asking[ChosenFeature]:
    name, rules, most = column.name, study.rules, limit_values(study)
    summary, (gaps, filled) = yield from together(
        find_values(name, column.distinct, most, scope, study), scope.count(2, _count_gaps, name)
    )
    if not (kept := dict(summary.counts().most_common(most))):
        return f"none of its values has {rules.cell_min} {'persons' if scope.person else 'rows'}"
    identifier = None if is_named else identify(summary, 1)
    if not identifier:
        yield from check_twins(summary, False, scope, study)
    if gaps + filled - max(kept.values()) < rules.cell_min:
        return _CONSTANT
    if identifier:
        return identifier.why
    if sum(kept.values()) < filled * (1 if len(kept) == most else 1 - STRAY_SHARE):
        flags = " without trees (--allow-trees) or --allow-wide-models"
        limit = "which is the limit" + (flags if most < CATEGORIES_MAX else "")
        study.warnings.append(
            f"Column {in_quotes(name)} keeps its {len(kept)} most frequent values, "
            f"{limit if len(kept) == most else 'as the rest are rare'}. Others count as unknown."
        )
    sites = ", ".join(map(in_quotes, study.sites_with(name, "number", "date")))
    if sites and study.sites_with(name, "text"):
        if column.distinct > CODES_MAX:  # The checks compare fewer values as codes.
            study.unlike[column_key(name)] = dict.fromkeys(study.sites_with(name, "text"), "type")
        study.warnings.append(
            f"Column {in_quotes(name)} has only numbers or dates at {sites}, and text "
            "elsewhere. Each value is a category, so check that all sites use the same codes."
        )
    return CategoryFeature(name, ordered(kept), bool(gaps >= rules.cell_min)), np.zeros(0)


def _why_serial(column: ColumnProfile, grid: ValueGrid) -> str | None:
    """The cells of the grid stand for the values, each for several."""
    values = np.ceil(grid.lows)
    is_dense = (np.diff(values) == grid.counts[:-1]).sum() > max(CODES_MAX, 0.9 * len(values))
    cells = pa.chunked_array([values])
    summary = ColumnSummary(column.name, cells, grid.counts, clues=RowClues(is_dense))
    identifier = identify(summary, CATEGORY_ROWS_MIN * column.distinct // len(values))
    return identifier.why if identifier else None


def _count_gaps(site: SiteTable, name: str) -> Int64s:
    return np.bincount(site.map(name, bool))


def _count_cycle(site: SiteTable, use: DateFeature, step_s: int, steps: int) -> Int64s:
    seconds = site.once(SiteTable.values, use)
    return np.bincount(seconds[~np.isnan(seconds)].astype(np.int64) // step_s % steps)
