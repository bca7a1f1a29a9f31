"""From the totals of a validation to its tables, with intervals of 95 %."""

from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from fractions import Fraction
from math import isqrt
from typing import Final

from compute.studies.descriptive.suppression import pool_small
from compute.studies.distributions import Z_95, t_95
from compute.studies.result import Figure, ResultTable
from compute.studies.scoring import cells as c
from compute.studies.scoring.questions import LIKELIEST, UNIT, ScoreSettings
from compute.studies.scoring.ranking import Ranking
from p2p_aios.ledger.fairness.intervals import Estimate, estimate_share
from p2p_aios.ledger.fairness.report import make_report
from p2p_aios.types.fairness import DEVIATION_MAX, FairnessTerms, GroupTally, SensitiveColumn
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.types.model import Objective

MetricInterval = tuple[float | None, ...]
FigureRows = list[tuple[Figure, ...]]
INTERVAL: Final = ("estimate", "conf_low", "conf_high")
METRIC: Final = ("metric", *INTERVAL)
HIDDEN: Final[MetricInterval] = (None, None, None)
_RATES: Final = {
    "sensitivity": ((c.TP,), c.POSITIVE, c.SELECTED),
    "specificity": ((c.TN, c.CONFUSED), c.NEGATIVE, c.REJECTED),
    "ppv": ((c.TP,), c.SELECTED, c.POSITIVE),
    "npv": ((c.TN, c.CONFUSED), c.REJECTED, c.NEGATIVE),
}
"""Part, whole, and the rows whose share is the rate of equally many selections at random."""


def regression_tables(settings: ScoreSettings, part: Sequence[int]) -> dict[str, ResultTable]:
    """The baseline predicts the mean. R² has the delta method on the logarithm of 1 - R²."""
    rows, scale = c.count(part), Decimal(settings.model.scale)
    e1, e2, e4, s1, s2, s4, both = _means(part)
    r2 = HIDDEN
    if s2 > Decimal("1e-18"):  # Else all labels are equal, but for rounding.
        spread = e4 / e2**2 - 2 * both / (e2 * s2) + s4 / s2**2 if e2 else e2
        ratio, low, high = _log_interval(e2 / s2, spread, rows)
        r2 = (float(1 - ratio), float(1 - high), float(1 - low))
    metrics: FigureRows = [
        ("rmse", *(float(x.sqrt() * scale) for x in (*_mean_loss(e2, e4, rows), s2))),
        ("mae", *(float(x * scale) for x in (*_mean_loss(e1, e2, rows), s1))),
        ("r2", *r2, 0.0),
    ]
    return {"metrics": ResultTable((*METRIC, "baseline"), metrics)}


def class_tables(
    settings: ScoreSettings,
    matrix: Sequence[Sequence[int]],
    bins: Sequence[Sequence[int]],
    curves: Mapping[int, Ranking],
    cell_min: int,
) -> dict[str, ResultTable]:
    """matrix: a row for each true class. curves: of the classes that get an AUC."""
    names, watched, pooled = settings.model.classes, settings.watched, c.add_parts(bins)
    rows, view = c.count(pooled), c.pooled_view(pooled, cell_min)
    sizes, shown = zip(*_confusion(matrix, watched, view, cell_min), strict=True)
    aucs = {k: curves[k].auc if sizes[k] else None for k in curves if sizes[k] != 0}
    shares = [Decimal(size) / rows for size in sizes if size]
    baselines = {
        "brier": (1 - sum(share**2 for share in shares)) / (2 if len(names) == 2 else 1),
        "log_loss": -sum(share * share.ln() for share in shares),
        "accuracy": max(shares, default=0),
    }
    trivial = {name: float(value) for name, value in baselines.items() if None not in sizes}
    if view == c.FULL:
        trivial |= {name: c.count(pooled, rate[2]) / rows for name, rate in _RATES.items()}
    figures, means = {"auc": _mean_auc([*aucs.values()])}, _means(pooled)
    for name, (mean, square) in {"brier": means[1:3], "log_loss": means[3:5]}.items():
        figures[name] = (
            (*map(float, _mean_loss(mean, square, rows)),) if view >= c.TRUTH else HIDDEN
        )
    figures |= decision_rates(settings, pooled, view)
    metrics = [(name, *own, (trivial | {"auc": 0.5}).get(name)) for name, own in figures.items()]
    confusion = [(name, sizes[k], *shown[k]) for k, name in enumerate(names)]
    tables = {
        "metrics": ResultTable((*METRIC, "baseline"), metrics),
        "confusion": ResultTable(("class", "rows", *(f"predicted_{n}" for n in names)), confusion),
    }
    if len(names) > 2:
        by_class: FigureRows = []
        for k, column in enumerate(zip(*shown, strict=True)):
            said = None if None in column else sum(column)
            own = {"auc": _mean_auc([aucs.get(k)]), "sensitivity": _share(column[k], sizes[k])}
            own["ppv"] = _share(column[k], said)
            by_class += [(names[k], sizes[k], name, *values) for name, values in own.items()]
        tables["classes"] = ResultTable(("class", "rows", *METRIC), by_class)
    event = c.RIGHT if watched == LIKELIEST else c.POSITIVE
    return tables | (_curves(c.merge_bins(bins, cell_min), event) if event in view else {})


def decision_rates(
    settings: ScoreSettings, cells: c.DecisionCells, view: c.CellView
) -> dict[str, MetricInterval]:
    rates: dict[str, Sequence[tuple[int, ...]]] = {"accuracy": (c.RIGHT, c.EVERY)}
    if settings.watched != LIKELIEST:
        rates |= {**_RATES, "prevalence": (c.POSITIVE, c.EVERY)}
    return {
        name: _share(c.count(cells, part), c.count(cells, whole)) if part in view else HIDDEN
        for name, (part, whole, *_) in rates.items()
    }


def compare_groups(
    settings: ScoreSettings, column: SensitiveColumn, parts: Sequence[Sequence[int]], cell_min: int
) -> tuple[FigureRows, FigureRows]:
    """The rows of `groups` and of `gaps`: the project's report, without what is hidden."""
    has_classes, titles = bool(settings.model.classes), column.titles
    objective = Objective.CLASSIFICATION if has_classes else Objective.REGRESSION
    tallies = [_tally(settings, part) for part in parts]
    report = make_report(FairnessTerms((column,), ""), objective, tallies)
    errors = c.ERRORS if has_classes else c.SIZE
    ladders = ((c.FULL, margin, c.SIZE) for margin in (c.SELECTION, errors))
    views = dict(zip(titles, c.choose_views(parts, cell_min, *ladders), strict=True))
    rates = {"selection_rate": c.SELECTION, "true_positive_rate": c.FULL}
    rates |= {"false_positive_rate": c.FULL, "error": errors}
    (figures,), groups, gaps = report.columns, FigureRows(), FigureRows()
    for group in figures.groups:
        view = views[group.name]
        for name, needed in rates.items():
            values = _unscaled(getattr(group, name) if view >= needed else None)
            groups.append((column.name, group.name, group.rows if view else None, name, *values))
    common = c.FULL.intersection(*(views[g.name] for g in figures.groups if g.is_compared))
    for gap, needed in {"parity": c.SELECTION, "equalized_odds": c.FULL, "error": errors}.items():
        name = f"{gap}_difference"
        estimate = getattr(figures, name) if common >= needed else None
        gaps.append((column.name, name, *_unscaled(estimate)))
    is_known = c.pooled_view(c.add_parts(parts), cell_min) >= errors
    total = report.f_raw / METRIC_ONE if is_known and report.f_raw is not None else None
    gaps.append((column.name, "f_raw", total, None, None))
    gaps.append(
        (column.name, "f_normalised", *_unscaled(report.f_normalised if is_known else None))
    )
    return groups, gaps


def _tally(settings: ScoreSettings, part: Sequence[int]) -> GroupTally:
    deviation, norm = c.count(part, c.WRONG) * METRIC_ONE, 0
    if not settings.model.classes:
        scale = Fraction(settings.model.scale) * METRIC_ONE
        deviation = min(DEVIATION_MAX, round(part[c.CELLS] * scale / UNIT))
        norm = isqrt(part[c.CELLS + 1] * scale**2 // UNIT)
    positives, selected = c.count(part, c.POSITIVE), c.count(part, c.SELECTED)
    return GroupTally(c.count(part), positives, selected, part[c.TP], deviation, norm)


def _confusion(
    matrix: Sequence[Sequence[int]], watched: int, pooled: c.CellView, cell_min: int
) -> Iterator[tuple[int | None, list[int | None]]]:
    """The size of each class and its row of the matrix, as far as they are shown."""
    parts = [[0] * c.CELLS for _ in matrix]
    for true, row in enumerate(matrix):
        for said, rows in enumerate(row):
            parts[true][c.cell_of(true == watched, said == watched, true != said)] += rows
    # Every rung has TRUTH: if the size of the positive class is known, it covers no other.
    ladder = (c.FULL, pooled & (c.TRUTH | c.ERRORS), pooled & c.TRUTH)
    for true, view in enumerate(c.choose_views(parts, cell_min, ladder)):
        row, shown = matrix[true], dict[int, int]()
        if view == c.FULL:
            others = [said for said in range(len(row)) if said not in (true, watched)]
            hidden = {others[k] for k in pool_small([row[said] for said in others], cell_min)}
            # Also zeros: three hidden cells that add up to 3 could else only be ones.
            hidden |= {said for said in others if hidden and not row[said]}
            shown = {said: rows for said, rows in enumerate(row) if said not in hidden}
        elif view >= c.ERRORS:
            shown[true] = row[true]
        yield sum(row) if view else None, [shown.get(said) for said in range(len(row))]


def _curves(bins: Sequence[Sequence[int]], event: tuple[int, ...]) -> dict[str, ResultTable]:
    """Calibration and ROC curve. The bins' edges stay at the sites: each is near one score."""
    calibration = []
    for part in bins:
        rows, events = c.count(part), c.count(part, event)
        calibration.append((rows, events, float(round(_means(part)[0], 6)), *_share(events, rows)))
    head = ("rows", "events", "predicted", "observed", *INTERVAL[1:])
    tables, pooled = {"calibration": ResultTable(head, calibration)}, c.add_parts(bins)
    if positives := c.count(pooled, c.POSITIVE):
        negatives = c.count(pooled, c.NEGATIVE)
        above = [c.add_parts(bins[start:]) for start in range(len(bins), -1, -1) if negatives]
        roc = [
            (c.count(part, c.NEGATIVE) / negatives, c.count(part, c.POSITIVE) / positives)
            for part in above
        ]
        tables["roc"] = ResultTable(("false_positive_rate", "true_positive_rate"), roc)
    return tables


def _mean_auc(estimates: Sequence[tuple[Decimal, Decimal] | None]) -> MetricInterval:
    """The mean of standard errors bounds that of the mean, whatever the correlations are."""
    known = [estimate for estimate in estimates if estimate]
    if not known or None in estimates:
        return HIDDEN
    auc, error = (sum(values, Decimal()) / len(known) for values in zip(*known, strict=True))
    ends = (auc, max(0, auc - Z_95 * error), min(1, auc + Z_95 * error))
    value, low, high = (float(round(end, 5)) for end in ends)
    return (value, low, high) if error else (value, None, None)


def _means(part: Sequence[int]) -> list[Decimal]:
    return [Decimal(total) / (UNIT * c.count(part)) for total in part[c.CELLS :]]


def _mean_loss(mean: Decimal, square: Decimal, rows: int) -> tuple[Decimal, ...]:
    return _log_interval(mean, square / mean**2 - 1 if mean else mean, rows)


def _log_interval(value: Decimal, spread: Decimal, rows: int) -> tuple[Decimal, ...]:
    """A t interval on the log scale, as losses are skewed. spread: a row's variance there."""
    freedom = max(1, rows - 1)
    factor = (t_95(freedom) * (spread.max(0) / freedom).sqrt()).exp()
    return value, value / factor, value * factor


def _share(part: int | None, whole: int | None) -> MetricInterval:
    if part is None or not whole:
        return HIDDEN
    return part / whole, *_unscaled(estimate_share(part, whole))[1:]


def _unscaled(estimate: Estimate | None) -> MetricInterval:
    if estimate is None:
        return HIDDEN
    return tuple(value / METRIC_ONE for value in (estimate.value, estimate.low, estimate.high))
