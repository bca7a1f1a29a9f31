"""Widens the intervals of a model's scores where persons have several rows.

The intervals are calculated as if the rows were independent. If each person's rows were copies of
one, a mean's variance would be Σm² / Σm times as large, for persons with m rows. No correlation
within persons makes it larger, so this design effect gives conservative intervals.

Source: Kish (1965), Survey Sampling, section 5.4, with an intraclass correlation of 1.
"""

from collections import Counter
from dataclasses import dataclass, replace
from decimal import ROUND_CEILING, Decimal
from typing import Final

import numpy as np

from compute.features.cells import value_key
from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.result import Figure, ResultTable, StudyResult
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows

DESIGN_EFFECT: Final = "design_effect"
"""The fact of a result whose intervals were widened."""
_SHARES: Final = {
    *("accuracy", "sensitivity", "specificity", "ppv", "npv", "prevalence", "observed"),
    *("selection_rate", "true_positive_rate", "false_positive_rate"),
}
_LOSSES: Final = {"brier", "log_loss", "rmse", "mae"}
_UP_TO_ONE: Final = {"auc", "parity_difference", "equalized_odds_difference"}
_SIGNED: Final = {"slope", "intercept"}


def find_design_effect(person: str, study: StudyFacts) -> Asking[Decimal]:
    """Find the mean number of rows that the person of a row has, rounded up to a tenth."""
    rows, squares = yield SumPersonRows(person, study.rules.cell_min)
    return (Decimal(squares) / rows if rows else Decimal(1)).quantize(Decimal("0.1"), ROUND_CEILING)


@dataclass(frozen=True, slots=True)
class SumPersonRows:
    """Σm and Σm² over the persons of a site. A small count of repeated rows counts as none."""

    TAG = "SumPersonRows"

    person: str
    cell_min: int
    layout: SumLayout = ((2, 96),)

    def measure(self, rows: SiteRows) -> list[int]:
        sizes = Counter[str]()
        for part in rows.chunks.map(self._count):
            sizes.update(part)
        del sizes[""]
        count = sizes.total()
        is_small = count - len(sizes) < self.cell_min
        return [count, count if is_small else sum(size * size for size in sizes.values())]

    def _count(self, chunk: RowChunk) -> Counter[str]:
        places, labels = chunk.labels(self.person)
        sizes = Counter[str]()
        for label, size in zip(labels, np.bincount(places[places >= 0]).tolist(), strict=True):
            sizes[value_key(label)] += size
        return sizes


def widen_intervals(result: StudyResult, effect: Decimal) -> StudyResult:
    """Widen all intervals of scores, as for `effect` times fewer rows."""
    if effect <= 1:
        return result
    tables = {name: _widen_table(table, effect) for name, table in result.tables.items()}
    return replace(result, tables=tables, facts={**result.facts, DESIGN_EFFECT: float(effect)})


def _widen_table(table: ResultTable, effect: Decimal) -> ResultTable:
    if "conf_low" not in table.columns:
        return table
    low, rows = table.columns.index("conf_low"), list[tuple[Figure, ...]]()
    for row in table.rows:
        metric = row[low - 2] if "metric" in table.columns else table.columns[low - 1]
        if None in (figures := row[low - 1 : low + 2]):
            rows.append(tuple(row))
            continue
        ends = _widen(str(metric), effect, *(Decimal(str(figure)) for figure in figures))
        rows.append((*row[:low], *(float(f"{end:.6g}") for end in ends), *row[low + 2 :]))
    return ResultTable(table.columns, rows)


def _widen(
    metric: str, effect: Decimal, value: Decimal, low: Decimal, high: Decimal
) -> tuple[Decimal, Decimal]:
    """Widen an interval on the scale on which `compute.studies.scoring.figures` has made it."""
    factor = effect.sqrt()
    if metric in _SHARES:
        # Each end x of Wilson's interval has (p - x)² = c x (1 - x), with c = z² / n.
        end = low if 2 * value > 1 else high
        c = effect * (value - end) ** 2 / (end * (1 - end))
        centre, half = value + c / 2, (c * value * (1 - value) + c * c / 4).sqrt()
        return max(Decimal(0), (centre - half) / (1 + c)), (centre + half) / (1 + c)
    if metric == "r2":
        least, most = _widen("rmse", effect, 1 - value, 1 - high, 1 - low)
        return 1 - most, 1 - least
    if metric in _LOSSES:
        ratio = (factor * (high / value).ln()).exp() if value else Decimal(1)
        return value / ratio, value * ratio
    low, high = value - factor * (value - low), value + factor * (high - value)
    return (
        low if metric in _SIGNED else max(low, Decimal(0)),
        min(high, Decimal(1)) if metric in _UP_TO_ONE else high,
    )
