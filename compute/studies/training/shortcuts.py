"""Finds shortcuts to the label: a column that leaks it, and sites that stand in for it.

Held-back rows have the same shortcuts as all others, so the scores cannot show them.

A table of labels by value would show single rows, and one by site the sites' own figures. So each
site judges its own rows, and adds one coarsely rounded number for each column, and one for itself.
Both checks divide the variance of the *targets*: the indicators of the classes, or the label.
"""

import math
from dataclasses import dataclass, field
from typing import Final

import numpy as np

from compute.features.api import name_columns
from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.result import Figure, StudyResult, in_quotes
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from compute.studies.training.counting import mix_bits
from compute.studies.training.doubts import say_leak
from compute.studies.training.leaks import (
    CLASS_REST,
    EVIDENCE_ROWS,
    NUMBER_REST,
    LabelTargets,
    count_classes,
    estimate_unexplained,
)
from compute.studies.training.losses import LOSS_ONE, sum_rounded
from compute.studies.training.table import CodedTable, PooledTable

LEAK_FACT: Final = "leaking_columns"
SITE_FACT: Final = "site_determines_label"
DISCLOSED: Final = (
    "From rounded sums, the result warns if one column or the site nearly determines the label. "
    "That names no site, but tells that the sites' labels differ."
)
_SITE_SHARE: Final = 0.5
_LEAK_UNITS, _SITE_UNITS = 64, 8
"""Times the number of sites, they stand for the whole variance. With exact sums, one of three
sites could solve for the other two's counts of the classes."""
_JUDGED_ROWS: Final = 50_000
"""A larger site judges its columns by a sample."""


def find_shortcuts(
    prepared: CodedTable, study: StudyFacts, has_columns: bool = True
) -> Asking[StudyResult]:
    """Find the facts and warnings, in two steps. has_columns: false for images, texts or arrays."""
    if study.version == 1:
        return StudyResult({})
    return (yield from judge_shortcuts(prepared, len(study.sites) - study.empty_sites, has_columns))


def judge_shortcuts(
    prepared: CodedTable, sites: int, has_columns: bool = True
) -> Asking[StudyResult]:
    """As `find_shortcuts`, also outside a study. sites: those that have rows."""
    table = prepared.table
    totals = yield SumTargets(prepared)
    square, *means = (total / (table.rows * LOSS_ONE) for total in totals)
    variance = max(1 / LOSS_ONE, square - math.fsum(mean * mean for mean in means))
    features = prepared.features.features if has_columns else ()
    names = [feature.name for feature in features for _ in name_columns(feature)]
    between, *margins = yield JudgeShortcuts(tuple(means), variance, sites, len(names), prepared)

    # For classes, a row counts as in two equal classes, so a rare class needs more rows.
    evidence = CLASS_REST / (2 * variance) if count_classes(table) else NUMBER_REST
    least = evidence * EVIDENCE_ROWS / table.rows * _LEAK_UNITS * sites
    leaks = sorted({name for name, margin in zip(names, margins, strict=True) if margin > least})
    is_confounded = between / (_SITE_UNITS * sites) > _site_threshold(table, sites)

    label = prepared.features.label.name
    warnings = [say_leak(name, label) for name in leaks]
    if is_confounded:
        warnings.append(_say_confounded(in_quotes(label)))
    facts: dict[str, Figure] = {SITE_FACT: int(is_confounded)}
    if has_columns:
        facts[LEAK_FACT] = len(leaks)
    return StudyResult({}, facts, warnings)


def has_shortcut(result: StudyResult) -> bool:
    return bool(result.facts.get(LEAK_FACT) or result.facts.get(SITE_FACT))


def _say_confounded(label: str) -> str:
    return (
        f"The site largely determines the label {label}. So the model may have learned what tells "
        "the sites apart, such as a camera, a device or a way of recording, and fail elsewhere. "
        "The held-back rows are from the same sites, and cannot show that. Test the model at "
        "another site. If the sites' labels overlap, --leave-site-out does so for trees, linear "
        "models and heads without an ε."
    )


def _site_threshold(table: PooledTable, sites: int) -> float:
    """Raise the share by what chance gives: the mean of χ², and two standard deviations."""
    freedom = max(1, count_classes(table) - 1) * (sites - 1)
    chance = (freedom + 2 * math.sqrt(2 * freedom)) / _largest_chi_square(table, sites)
    return _SITE_SHARE + (1 - _SITE_SHARE) * chance


def _largest_chi_square(table: PooledTable, sites: int) -> int:
    return table.rows * max(1, min(count_classes(table), sites) - 1)


@dataclass(frozen=True, slots=True)
class SumTargets:
    """The sum of all squared targets, and the sum of each target."""

    TAG = "SumTargets"

    prepared: CodedTable = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ((1 + max(1, count_classes(self.prepared.table)), 64),)

    def measure(self, rows: SiteRows) -> list[int]:
        targets = LabelTargets.of(self.prepared.table, self.prepared.read(rows).labels)
        sums = (targets.values[targets.places == place] for place in range(targets.width))
        return [sum_rounded(np.square(targets.values)), *map(sum_rounded, sums)]


@dataclass(frozen=True, slots=True)
class JudgeShortcuts:
    """How far the site determines the label, and each column's margin beyond the bound of a leak.

    The first is Cramér's V² for classes, and η² for numbers.
    """

    TAG = "JudgeShortcuts"

    means: tuple[float, ...]
    variance: float
    sites: int
    columns: int
    prepared: CodedTable = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ((1 + self.columns, 32),)

    def measure(self, rows: SiteRows) -> list[int]:
        table, coded = self.prepared.table, self.prepared.read(rows)
        if not (count := len(coded.labels)):
            return [0] * (1 + self.columns)
        has_classes = count_classes(table) > 0
        deviations = LabelTargets.of(table, coded.labels).means() - self.means
        scales = np.maximum(self.means, 1 / table.rows) if has_classes else self.variance
        chi_square = count * math.fsum(np.square(deviations) / scales)
        vector = [chi_square / _largest_chi_square(table, self.sites) * _SITE_UNITS]

        stride = math.ceil(count / _JUDGED_ROWS)
        sample = np.flatnonzero(mix_bits(np.arange(count)) % stride == 0)
        targets = LabelTargets.of(table, coded.labels[sample])
        allowed = CLASS_REST if has_classes else NUMBER_REST
        for column, codes in zip(table.columns[: self.columns], coded.codes, strict=False):
            rest, by_chance = estimate_unexplained(column, codes[sample], targets)
            margin = stride * (allowed * by_chance - rest)
            vector.append(margin / (table.rows * self.variance) * _LEAK_UNITS)
        return [round(value * self.sites) for value in vector]
