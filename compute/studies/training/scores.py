"""The scores of a training: each held-back row is scored by the fit that has left it out."""

from collections.abc import Callable
from dataclasses import dataclass, field

import numpy as np

from compute.exact.quantize import ONE, Int32s, Int64s
from compute.fairness.tally import decide, positive_of
from compute.features.api import choose_positive
from compute.features.document import FeaturesDocument, NumberLabel
from compute.models.tabular.family import coded_outputs
from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.result import ResultTable
from compute.studies.ring import SumLayout, layout_values
from compute.studies.rows import CHUNK_ROWS, SiteRows
from compute.studies.scoring import assessing, figures
from compute.studies.scoring import questions as q
from compute.studies.scoring.attachment import outline_model
from compute.studies.scoring.cells import add_parts
from compute.studies.training.doubts import NO_BETTER, is_no_better
from compute.studies.training.losses import LOSS_ONE, sum_rounded
from compute.studies.training.table import CodedTable, FittedModels
from p2p_aios.errors import require
from p2p_aios.types.fairness import columns_of, count_groups

HeldOutputs = Callable[[int, SiteRows, Int64s], Int32s]
"""From the place of a fold in `PooledTable.held` and places of its rows in `CodedTable.read`, to
`ModelFamily.outputs` of the model that has not learned from this fold."""


def table_outputs(prepared: CodedTable, fitted: FittedModels) -> HeldOutputs:
    def outputs(fit: int, rows: SiteRows, places: Int64s) -> Int32s:
        return coded_outputs(fitted.held[fit], prepared.read(rows).codes.take(places, axis=1))

    return outputs


def score_held(
    prepared: CodedTable, outputs: HeldOutputs, study: StudyFacts
) -> Asking[dict[str, ResultTable]]:
    """The tables of the algorithm `score`, without weights. It adds to the study's warnings.

    Where a validation would be refused, this hides the figures, so that the model is not lost.
    """
    settings, columns = score_settings(prepared.features), columns_of(prepared.features.fairness)
    rules, warnings = study.rules, study.warnings
    rows, filled, total, *holders = yield CountHeldBack(
        tuple(own.allows_site_figures for own in study.site_rules), prepared
    )
    if rows < rules.cohort_min or filled < rules.sites_min:
        warnings.append(
            f"There are no scores: they need at least {rules.cohort_min} held-back rows, from at "
            f"least {rules.sites_min} of the sites."
        )
        return {"metrics": ResultTable((*figures.METRIC, "baseline"), [])}
    mean = total / (rows * LOSS_ONE)
    if isinstance(label := prepared.features.label, NumberLabel):
        mean += float(label.center) / float(label.scale)
    source = HeldScorer(prepared, outputs, settings).add
    tables, pooled, parts = yield from assessing.assess_pooled(
        settings, study, rows, mean, columns, source
    )
    warnings += assessing.decision_warnings(settings, pooled, rules.cell_min)
    if is_no_better(tables["metrics"]):
        warnings.append(NO_BETTER)
    if assessing.has_lone_group(holders, parts):
        warnings.append(
            "There are no figures for groups: all held-back rows of a group are at one site, "
            "which allows no figures of its own."
        )
    elif columns:
        tables |= assessing.fairness_tables(settings, columns, parts, rules.cell_min, warnings)
    return tables


def score_settings(features: FeaturesDocument) -> q.ScoreSettings:
    """Those of a validation with the model's own decision and groups, but no attachment."""
    outline, own = outline_model(b"", b"", features), features.decision or features.fairness
    named = own.positive if own else None
    if named or len(outline.classes) <= 2:
        named = choose_positive(features.label, named)
    groups = (q.GroupWish(c.name, c.values, c.has_bands) for c in columns_of(features.fairness))
    return q.ScoreSettings(outline, features.label.name, named, tuple(groups))


@dataclass(frozen=True, slots=True)
class CountHeldBack:
    """Held-back rows, sites that have some, the sum of their labels, and as `CountHolders`."""

    TAG = "CountHeldBack"

    allows_figures: tuple[bool, ...]
    prepared: CodedTable = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ((3 + count_groups(columns_of(self.prepared.features.fairness)), 64),)

    def measure(self, rows: SiteRows) -> list[int]:
        coded, holders = self.prepared.read(rows), np.zeros(layout_values(self.layout) - 3, int)
        is_held = np.isin(coded.folds, self.prepared.table.held)
        if (groups := self.prepared.groups(rows)) is not None:
            holders[groups[is_held]] = 1 + self.allows_figures[rows.site]
        count = int(is_held.sum())
        return [count, count > 0, sum_rounded(coded.labels[is_held]), *holders.tolist()]


@dataclass(frozen=True, slots=True, eq=False)
class HeldScorer:
    prepared: CodedTable
    outputs: HeldOutputs
    settings: q.ScoreSettings

    def add(self, question: q.ScoreQuestion, rows: SiteRows) -> list[int]:
        if self not in rows.memo:
            folds = self.prepared.read(rows).folds
            held = (np.flatnonzero(folds == fold) for fold in self.prepared.table.held)
            rows.memo[self] = [
                self._score(fit, rows, places[start : start + CHUNK_ROWS])
                for fit, places in enumerate(held)
                for start in range(0, len(places), CHUNK_ROWS)
            ]
        parts = (list(question.add(batch)) for batch in rows.memo[self])
        return add_parts([[0] * layout_values(question.layout), *parts])

    def _score(self, fit: int, rows: SiteRows, places: Int64s) -> q.ScoredBatch:
        features, coded = self.prepared.features, self.prepared.read(rows)
        outputs, label = self.outputs(fit, rows, places), features.label
        truth, groups = coded.labels[places], self.prepared.groups(rows)
        if isinstance(label, NumberLabel):
            truth = truth * float(label.scale) + float(label.center)
            # Scaling and its reverse must not move a label below the threshold of the groups.
            least = float(self.settings.positive or 0)
            truth[np.abs(truth - least) < float(label.scale) / ONE] = least
        return q.ScoredBatch(
            lambda _: require(groups, "the features have sensitive columns")[places],
            outputs,
            decide(label, outputs, positive_of(features)),
            truth if isinstance(label, NumberLabel) else truth.astype(np.int64),
        )
