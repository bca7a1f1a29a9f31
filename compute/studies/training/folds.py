"""Which rows are held back. A row's fold follows from the row, not from its site or its place."""

from dataclasses import dataclass, replace
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s, Int32s, Int64s
from compute.exact.tabular import UInt8s
from compute.features.api import code_table
from compute.features.document import ClassLabel, FeaturesDocument, NumberLabel
from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.result import in_quotes
from compute.studies.training import counting
from compute.studies.training.binning import find_grid
from compute.studies.training.counting import RowScope, SiteTable, mix_bits
from compute.studies.training.profiles import ColumnProfile, ScaledFeature
from compute.studies.training.table import FOLDS, LABEL_MAX
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

SMALL_ROWS: Final = 5000
MODERATE_ROWS, RARE_CLASS_ROWS = 50_000, 500
"""A moderate table counts as small if it has so rare a class."""
REPEATS_MAX: Final = 4
"""Of the average row. Beyond, equal rows are different cases, and no copies."""


@dataclass(frozen=True, slots=True)
class FoldRule:
    TAG = "FoldRule"

    features: FeaturesDocument
    seed: int
    person: str | None
    latest: tuple[ScaledFeature, float] | None
    """Rows from this time on have fold 0, and no others."""
    numbers_repeats: bool = False

    def folds(self, site: SiteTable) -> UInt8s:
        hashes = site.once(_hash_rows, self.features, self.seed, self.person) >> 1
        if self.numbers_repeats:
            order = np.argsort(hashes, kind="stable")
            hashes[order] += np.arange(len(order)) - np.searchsorted(hashes[order], hashes[order])
        if self.latest:
            is_late = site.values(self.latest[0]) >= self.latest[1]
            hashes = np.where(is_late, 0, 1 + hashes % (FOLDS - 1))
        return (hashes % FOLDS).astype(np.uint8)

    def describe(self, held: tuple[int, ...]) -> str:
        if self.latest:
            return f"about the latest fifth of the rows, by {in_quotes(self.latest[0].name)}"
        way = f"{FOLDS}-fold cross-validation" if len(held) > 1 else "about a fifth of the rows"
        return way + (f", by {in_quotes(self.person)}" if self.person else "")


def code_site(site: SiteTable, features: FeaturesDocument) -> tuple[Int32s, Float64s]:
    """Codes and labels."""
    columns = pa.table({own.name: site.column(own.name) for own in features.features})
    return code_table(features, columns), site.once(scale_labels, features)


def scale_labels(site: SiteTable, features: FeaturesDocument) -> Float64s:
    label = features.label
    assert isinstance(label, ClassLabel | NumberLabel), "a table has no chats"
    labels = site.labels(label)
    if isinstance(label, NumberLabel):
        labels = (labels.clip(-1e100, 1e100) - float(label.center)) / float(label.scale)
    clipped: Float64s = labels.clip(-LABEL_MAX, LABEL_MAX) + 0.0
    return clipped


def find_latest(
    time: ColumnProfile | None, scope: RowScope, least: int
) -> Asking[tuple[ScaledFeature, float] | None]:
    """Raises Invalid(`study_column_unfit`)."""
    if time is None:
        return None
    if time.reading:
        grid = yield from find_grid(time.reading, time, scope, least)
        if grid.varies(least):
            rows = grid.counts.sum()
            last = np.abs(FOLDS * (rows - grid.counts.cumsum()[:-1]) - rows).argmin()
            return time.reading, float(grid.lows[last + 1])
    why = "needs only dates or only numbers, which must differ"
    raise Invalid("study_column_unfit", f"column {quoted(time.name)} of --time {why}")


def plan_folds(
    rule: FoldRule, rarest: int, scope: RowScope, study: StudyFacts
) -> Asking[tuple[FoldRule, tuple[int, ...], Int64s]]:
    """The rule, the held folds, and the rows of each fold. Raises Invalid(`cohort_too_small`)."""
    counts, sketch = yield from together(
        scope.count(FOLDS, _count_folds, rule),
        scope.count(scope.sketch_size, _sketch_rows, rule, scope.sketch_size),
    )
    rows, distinct, rules = int(counts.sum()), counting.estimate_distinct(sketch), study.rules
    is_lumpy = rows > REPEATS_MAX * distinct or sketch.max() > 10 + rows // 10
    if is_lumpy and not (rule.person or rule.latest):
        rule = replace(rule, numbers_repeats=True)
        counts = yield from scope.count(FOLDS, _count_folds, rule)
        study.warnings.append(
            "Many rows are equal, so each site has dealt its equal rows to the folds in turn. "
            "Another division of the rows may give a slightly different model. If equal rows are "
            "copies of one case, the scores are too good."
        )
    if rule.person and rule.latest:
        study.warnings.append(
            "A person can have rows both before and in the held-back time. Without --time, the "
            "scores would show how the model does for new persons."
        )
    is_small = rows < (MODERATE_ROWS if rarest < RARE_CLASS_ROWS else SMALL_ROWS)
    held = counts if is_small and not rule.latest else counts[:1]
    is_few = rule.person and distinct < FOLDS * rules.cell_min
    if (
        is_few
        or held.min() < rules.cell_min
        or min(held.sum(), rows - held.max()) < rules.cohort_min
    ):
        may_be_chance = study.version > 1 and not rule.latest
        raise Invalid(
            "cohort_too_small",
            f"there are too few {'persons or ' if scope.person else ''}rows to hold some back: the "
            f"sites demand {rules.cell_min} in each of {FOLDS} folds, and {rules.cohort_min} rows "
            "each to learn from and to score"
            + (". With a few dozen rows, another --seed may do" if may_be_chance else ""),
        )
    return rule, tuple(range(len(held))), counts


def _hash_rows(
    site: SiteTable, features: FeaturesDocument, seed: int, person: str | None
) -> Int64s:
    hashes = mix_bits(np.full(len(site.table), seed))
    if person:
        return mix_bits(hashes ^ site.once(SiteTable.hashes, person))
    codes, labels = site.once(code_site, features)
    for part in (labels.view(np.int64), *codes):
        hashes = mix_bits(hashes ^ part)
    return hashes


def _count_folds(site: SiteTable, rule: FoldRule) -> Int64s:
    return np.bincount(rule.folds(site))


def _sketch_rows(site: SiteTable, rule: FoldRule, size: int) -> Int64s:
    return counting.sketch_values(
        site.once(_hash_rows, rule.features, rule.seed, rule.person), size
    )
