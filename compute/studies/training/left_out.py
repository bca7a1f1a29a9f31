"""Leave-one-site-out validation: each site scores a model that the other sites have fitted.

Every site is one fold, and all fits share their steps. They keep the features and the tuning of the
joint model: a tuning on the left-out site would flatter its scores.

A total without one site differs from that of all by the site's own sums. So the masks hide nothing
here from the other sites, and all must allow what a study of two sites shows.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Final

import numpy as np

from compute.exact.quantize import Int64s
from compute.exact.tabular import Forest
from compute.features.document import FeaturesDocument, NumberLabel
from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts, in_slot
from compute.studies.result import Figure, ResultTable, StudyResult, in_quotes
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from compute.studies.rules import DisclosureRules
from compute.studies.scoring.assessing import assess
from compute.studies.scoring.figures import INTERVAL, METRIC
from compute.studies.training import linear
from compute.studies.training.boosting import fit_trees
from compute.studies.training.comparison import decode_figure, encode_figure
from compute.studies.training.leaks import count_classes
from compute.studies.training.scores import HeldScorer, score_settings, table_outputs
from compute.studies.training.settings import TreeSettings
from compute.studies.training.summing import Summing, across_sites, answer_all
from compute.studies.training.table import CodedRows, CodedTable, FittedModels, PooledTable
from p2p_aios.errors import Invalid

ROUNDS_MAX: Final = 80
"""Trees are grown twice, within the steps of one study."""
_FLAGS: Final = "--allow-two-sites and --allow-site-figures"
OWN_CONSENT: Final = (
    "with --leave-site-out, each site sees the others' own sums. Real sites must agree with "
    f"{_FLAGS}"
)
_ROWS_PER_UNSHARED: Final = 10
"""Of so many rows of a left-out site, at most one has a class that the others lack."""


def is_asked(settings: object) -> bool:
    """Whether a study leaves each site out. The settings of version 1 lack the field."""
    return getattr(settings, "leaves_site_out", False)


def require_consent(settings: object, rules: DisclosureRules) -> None:
    """Raises Invalid(`model_disclosive`)."""
    if is_asked(settings) and not _is_allowed(rules):
        why = "--leave-site-out shows each site's own sums to the others, and its scores to you"
        raise Invalid("model_disclosive", f"{why}; not all sites allow that ({_FLAGS})")


def say_disclosed(settings: object, rules: DisclosureRules) -> list[str]:
    """Word the sentences of the request, if sites are left out."""
    if not is_asked(settings):
        return []
    if not _is_allowed(rules):
        return [f"It leaves each site out in turn, so the study ends without {_FLAGS}."]
    return [
        "It leaves each site out in turn. So every other site can work out your own sums, and "
        "sees your counts of the classes. The result has your site's scores, or says that it has "
        "too few rows, or classes of its own."
    ]


def _is_allowed(rules: DisclosureRules) -> bool:
    return rules.allows_two_sites and rules.allows_site_figures


def score_left_out(
    prepared: CodedTable, kept: FittedModels, study: StudyFacts, values_max: int = linear.VALUES_MAX
) -> Asking[StudyResult]:
    """Make the table `left_out`. Where that is impossible it warns, so the model is not lost."""
    counts = yield CountSiteClasses(len(study.sites), prepared)
    sites = _choose_sites(np.reshape(counts, (len(study.sites), -1)), study.rules)
    warnings = []
    if others := [name for site, name in enumerate(study.sites) if site not in sites]:
        warnings.append(
            f"--leave-site-out has no scores for {', '.join(map(in_quotes, others))}. A site needs "
            f"{study.rules.cohort_min} rows, the other sites must have its classes, and its "
            "figures must not show how few rows another site has."
        )
    if not sites:
        return StudyResult({}, warnings=warnings)
    folded = SiteFolds(prepared.features, replace(prepared.table, held=sites), prepared)
    try:
        fitted = yield from across_sites(_refit(folded.table, kept, values_max), folded)
    except Invalid as fault:
        why = (
            f"--leave-site-out has no scores, as a fit for each site is too much: {fault.message}."
        )
        return StudyResult({}, warnings=[why])
    warnings += [f"With --leave-site-out: {warning}" for warning in fitted.warnings]
    figures = map(decode_figure, (yield ScoreLeftOut(folded, fitted)))
    rows = [
        (study.sites[site], metric, *islice(figures, len(INTERVAL)))
        for site in sites
        for metric in _name_metrics(folded.table)
    ]
    return StudyResult({"left_out": ResultTable(("site", *METRIC), rows)}, warnings=warnings)


def _choose_sites(counts: Int64s, rules: DisclosureRules) -> tuple[int, ...]:
    """Find the sites that can be left out. counts: (sites, classes), or (sites, 1) for numbers."""
    sizes, chosen = counts.sum(axis=1).tolist(), []
    for site, own in enumerate(counts):
        others = counts.sum(axis=0) - own
        is_known = others >= rules.cell_min
        can_learn = others.sum() >= rules.cohort_min and is_known.sum() >= min(2, len(own))
        is_shared = own[~is_known].sum() * _ROWS_PER_UNSHARED <= sizes[site]
        if sizes[site] >= rules.cohort_min and can_learn and is_shared:
            chosen.append(site)
    # An interval tells the number of rows, and subtraction then that of the remaining sites.
    if 0 < sum(sizes) - sum(sizes[site] for site in chosen) < rules.cell_min:
        chosen.remove(min(chosen, key=sizes.__getitem__))
    return tuple(chosen)


def _refit(table: PooledTable, kept: FittedModels, values_max: int) -> Summing[FittedModels]:
    """Fit the kept kind of model with its tuning. Raises Invalid(`study_too_large`)."""
    if isinstance(kept.final, Forest):
        depth, rounds = (int(kept.facts[name] or 0) for name in ("depth", "rounds"))
        return fit_trees(table, TreeSettings(depth, max(1, rounds)), fixed_rounds=rounds)
    return linear.fit_linear(table, values_max, fixed_penalty=float(kept.facts["penalty"] or 0))


def _name_metrics(table: PooledTable) -> Sequence[str]:
    return ("auc", "log_loss", "accuracy") if count_classes(table) else ("rmse", "mae", "r2")


@dataclass(frozen=True, slots=True, eq=False)
class SiteFolds:
    """A `CodedTable` in which the fold of a row is its site."""

    features: FeaturesDocument
    table: PooledTable
    source: CodedTable

    def read(self, rows: SiteRows) -> CodedRows:
        if self not in rows.memo:
            coded = self.source.read(rows)
            rows.memo[self] = replace(coded, folds=np.full_like(coded.folds, rows.site))
        folded: CodedRows = rows.memo[self]
        return folded

    def groups(self, rows: SiteRows) -> Int64s | None:
        return self.source.groups(rows)


@dataclass(frozen=True, slots=True)
class CountSiteClasses:
    """For each site, the rows of each class. A regression has one class."""

    TAG = "CountSiteClasses"

    sites: int
    prepared: CodedTable = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ((self.sites * max(1, count_classes(self.prepared.table)), COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        labels = self.prepared.read(rows).labels
        counts = [len(labels)]
        if classes := count_classes(self.prepared.table):
            counts = np.bincount(labels.astype(np.int64), minlength=classes).tolist()
        return in_slot(counts, rows.site, self.sites)


@dataclass(frozen=True, slots=True)
class ScoreLeftOut:
    """The metrics of each left-out site. It finds them alone, so its rows' scores stay at home."""

    TAG = "ScoreLeftOut"

    folded: SiteFolds = field(compare=False)
    fitted: FittedModels = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        table = self.folded.table
        return ((len(table.held) * len(_name_metrics(table)) * len(INTERVAL), 72),)

    def measure(self, rows: SiteRows) -> list[int]:
        sites = self.folded.table.held
        if rows.site not in sites:
            return [0] * self.layout[0][0]
        return in_slot([*map(encode_figure, self._score(rows))], sites.index(rows.site), len(sites))

    def _score(self, rows: SiteRows) -> Iterator[Figure]:
        folded, settings = self.folded, score_settings(self.folded.features)
        mean = float(folded.read(rows).labels.mean())
        if isinstance(label := folded.features.label, NumberLabel):
            mean += float(label.center) / float(label.scale)
        source = HeldScorer(folded, table_outputs(folded, self.fitted), settings).add
        asking = assess(settings, mean, folded.table.cell_min, (), source)
        tables, _, _ = answer_all(asking, lambda question: question.measure(rows))
        metrics = {row["metric"]: row for row in tables["metrics"].records()}
        for name in _name_metrics(folded.table):
            for figure in map(metrics[name].get, INTERVAL):
                yield None if figure is None else float(f"{figure:.4g}")
