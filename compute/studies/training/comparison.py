"""Was it worth it? Each site scores three models on its held-back rows: alone, joint, adapted."""

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

import numpy as np

from compute.exact.margins import margins_of
from compute.exact.quantize import Float64s, Int64s
from compute.exact.tabular import TableGoal, TableModel
from compute.features.document import FeaturesDocument, NumberLabel
from compute.studies.algorithm import Asking, StudyFacts, in_slot
from compute.studies.result import Figure, ResultTable, StudyResult, encode_result
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from compute.studies.rules import strictest
from compute.studies.training.adapting import NUMBER_GOALS, fit_site, take_rows
from compute.studies.training.losses import expected_labels, row_losses
from compute.studies.training.settings import TrainSettings
from compute.studies.training.summing import RowCoder
from compute.studies.training.table import CodedRows, CodedTable, FittedModels

_COLUMNS: Final = ("rows", "metric", "alone", "joint", "adapted")
_SLOT_SIZE: Final = 7
"""The rows, and two metrics of three models."""

log = logging.getLogger(__name__)


def compare_at_sites(
    prepared: CodedTable, fitted: FittedModels, settings: TrainSettings, study: StudyFacts
) -> Asking[dict[str, ResultTable]]:
    """One step. Rows and losses add up to the pooled ones, so they are shown only if subtraction
    cannot give those of a site that is not shown."""

    def may_add(shown: list[int], empty: int) -> bool:
        others = [rules for site, rules in enumerate(study.site_rules) if site not in shown]
        return not others or len(others) - empty >= max(2, strictest(others).sites_min)

    willing = [site for site, rules in enumerate(study.site_rules) if rules.allows_site_figures]
    shows_sums = may_add(willing, study.empty_sites)
    total = iter((yield CompareModels(shows_sums, study, prepared, fitted, settings)))
    slots = [[*map(decode_figure, islice(total, _SLOT_SIZE))] for _ in study.sites]
    shown, table = [site for site in willing if any(slots[site])], list[tuple[Figure, ...]]()
    adds = may_add(shown, next(total))
    for site in shown:
        name, (rows, *figures) = study.sites[site], slots[site]
        for place, metric in enumerate(_name_metrics(prepared.table.goal)[: 1 + adds]):
            table.append((name, int(rows) if rows and adds else None, metric, *figures[place::2]))
    return {"sites": ResultTable(("site", *_COLUMNS), table)} if table else {}


@dataclass(frozen=True, slots=True)
class CompareModels:
    """A slot for each site, and the number of sites without held-back rows."""

    TAG = "CompareModels"

    shows_sums: bool
    study: StudyFacts = field(compare=False)
    prepared: CodedTable = field(compare=False)
    fitted: FittedModels = field(compare=False)
    settings: TrainSettings = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ((len(self.study.sites) * _SLOT_SIZE + 1, 72),)

    def measure(self, rows: SiteRows) -> list[int]:
        coded, table, study = self.prepared.read(rows), self.prepared.table, self.study
        joints = dict(zip(table.held, self.fitted.held, strict=True))
        own = keep_comparison(rows, self.prepared.features, self.prepared, joints, self.settings)
        labels, slot = coded.labels[np.isin(coded.folds, table.held)], [0] * _SLOT_SIZE
        unusual = len(labels) - np.unique(labels, return_counts=True)[1].max(initial=0)
        is_enough = len(labels) >= study.rules.cohort_min and unusual >= study.rules.cell_min
        if own and is_enough and study.site_rules[rows.site].allows_site_figures:
            slot[1::2] = map(encode_figure, own.rows[0][2:])
            if self.shows_sums:
                slot[::2] = map(encode_figure, [len(labels), *own.rows[1][2:]])
        return [*in_slot(slot, rows.site, len(study.sites)), int(not len(labels))]


def keep_comparison(
    rows: SiteRows,
    features: FeaturesDocument,
    coder: RowCoder,
    joints: Mapping[int, TableModel],
    settings: TrainSettings,
) -> ResultTable | None:
    """None if it fails. A stop would lose the model, and with an ε it would tell of the rows."""
    try:
        comparison = compare_at_home(features, coder.read(rows), joints, settings)
        rows.keep("comparison.json", encode_result(StudyResult({"comparison": comparison})))
    except Exception as fault:  # noqa: BLE001  # boundary: the study goes on without it
        log.warning("the comparison at this site has failed (%s)", type(fault).__name__)
        return None
    return comparison


def compare_at_home(
    features: FeaturesDocument,
    rows: CodedRows,
    joints: Mapping[int, TableModel],
    settings: TrainSettings,
    on_fold: Callable[[int], None] = lambda _: None,
) -> ResultTable:
    """A fold has no part in fitting or tuning the site's models that are scored on it.

    joints: for each held-back fold, the joint model of the other folds.
    """
    parts, labels, is_fitted = [], [], True
    for fold, joint in joints.items():
        on_fold(fold)
        if not (is_held := rows.folds == fold).any():
            continue
        held, models = take_rows(rows, is_held), [joint] * 3
        if is_fitted := not is_held.all():
            site = fit_site(joint, take_rows(rows, ~is_held), settings)
            models = [site.alone, joint, site.adapted]
        parts.append(np.array([margins_of(model, held.codes) for model in models]))
        labels.append(held.labels)
    if not parts:
        return ResultTable(_COLUMNS, [])
    truth, label = np.concatenate(labels), features.label
    scale = float(label.scale) if isinstance(label, NumberLabel) else 1
    alone, *others = (_score(joint.goal, own, truth, scale) for own in np.concatenate(parts, 2))
    scores = zip(
        _name_metrics(joint.goal), alone if is_fitted else [None] * 2, *others, strict=True
    )
    return ResultTable(_COLUMNS, [(len(truth), *score) for score in scores])


def _name_metrics(goal: TableGoal) -> tuple[str, str]:
    return ("r2", "rmse") if goal in NUMBER_GOALS else ("auc", "log_loss")


def _score(goal: TableGoal, margins: Int64s, labels: Float64s, scale: float) -> list[Figure]:
    """To four digits. The AUC of several classes is the mean of each against the others."""
    means, varies = expected_labels(goal, margins), bool(np.ptp(labels))
    if goal in NUMBER_GOALS:
        error = np.square(means[0] - labels).mean()
        scores = 1 - error / labels.var() if varies else np.nan, np.sqrt(error) * scale
    else:
        classes = [(own, labels == n) for n, own in enumerate(means, goal is TableGoal.BINARY)]
        areas = [_area(own[is_it], own[~is_it]) for own, is_it in classes if varies and is_it.any()]
        scores = np.mean(areas or np.nan), row_losses(goal, margins, labels).mean()
    return [float(f"{score:.4g}") if np.isfinite(score) else None for score in scores]


def _area(positives: Float64s, negatives: Float64s) -> float:
    below = (np.sort(negatives).searchsorted(positives, side).mean() for side in ("left", "right"))
    return float(sum(below)) / (2 * len(negatives))


def encode_figure(figure: Figure) -> int:
    """The bits of a float, since an RMSE can have any size. 0 is no figure."""
    return 0 if figure is None else 1 + int(np.float64(figure).view(np.uint64))


def decode_figure(code: int) -> float | None:
    figure = float(np.uint64((code - 1) % 2**64).view(np.float64))
    return figure if np.isfinite(figure) else None
