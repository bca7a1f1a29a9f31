"""The steps and tables of a validation, for an attached model or for the fits of a training."""

from collections.abc import Sequence
from decimal import Decimal
from functools import partial
from itertools import islice
from typing import Final

from compute.models.metrics import AUC_CLASSES_MAX
from compute.studies.algorithm import Asking, StudyFacts, ask, relay, together
from compute.studies.outcomes import known_positive, names_censoring
from compute.studies.result import ResultTable, in_quotes
from compute.studies.scoring import cells as c
from compute.studies.scoring import figures, rank_sums, ranking
from compute.studies.scoring.calibration import calibrate
from compute.studies.scoring.questions import (
    PART_SIZE,
    ScoreSettings,
    ScoreSource,
    SumErrors,
    add_attached,
)
from p2p_aios.ledger.fairness.report import GROUP_ROWS_MIN
from p2p_aios.types import fairness
from p2p_aios.types.fairness import SensitiveColumn

_ROWS_PER_STRAY: Final = 20
"""A group takes in at most one row without a group for so many of its own."""


def assess_pooled(
    settings: ScoreSettings,
    study: StudyFacts,
    rows: int,
    mean: float,
    columns: Sequence[SensitiveColumn],
    source: ScoreSource | None = None,
) -> Asking[tuple[dict[str, ResultTable], c.DecisionCells, list[list[int]]]]:
    """As `assess`, for so many rows of all sites."""
    cell_min = study.rules.cell_min
    scorer = source or partial(add_attached, settings)
    if study.version == 1:
        return (yield from assess(settings, mean, cell_min, columns, scorer))
    both = together(
        assess(settings, mean, cell_min, columns, scorer, rows),
        calibrate(settings, rows, mean, cell_min),
    )
    (tables, pooled, parts), fitted = yield from relay(
        both, lambda joint: ask(rank_sums.InOnePass(joint, scorer))
    )
    if not settings.model.classes:
        return tables | fitted, pooled, parts
    if "calibration" in tables:  # Otherwise the number of events is hidden.
        tables |= fitted
    study.facts["auc_method"] = "rank sums"
    study.facts.update(_name_positive(settings))
    has_error = any(row[0] == "auc" and row[2] is not None for row in tables["metrics"].rows)
    if has_error and rank_sums.is_rough(rows, cell_min):
        study.warnings.append(
            "The AUC is rough, and can be off by 0.1 or more: so few rows cannot be ranked well "
            "without showing their labels."
        )
    return tables, pooled, parts


def _name_positive(settings: ScoreSettings) -> dict[str, str]:
    """Give the facts for the top of a report, if it is not evident which of two is the event."""
    classes, positive = settings.model.classes, settings.positive
    is_evident = positive == known_positive(classes) and not names_censoring(settings.label)
    if len(classes) != 2 or positive is None or is_evident:
        return {}
    other = classes[1] if positive == classes[0] else classes[0]
    return {"positive_class": positive, "positive_alternative": other}


def assess(
    settings: ScoreSettings,
    mean: float,
    cell_min: int,
    columns: Sequence[SensitiveColumn] = (),
    source: ScoreSource | None = None,
    pooled_rows: int | None = None,
) -> Asking[tuple[dict[str, ResultTable], c.DecisionCells, list[list[int]]]]:
    """The tables and the cells of all rows, and the parts of the groups.

    source: by default the attached model. pooled_rows: their number, for `rank_sums`. Without
    it, the totals show the labels of single rows, and must stay at the site.
    """
    source = source or partial(add_attached, settings)
    size, watched = len(settings.model.classes), settings.watched
    ranked = [watched] if size == 2 else range(size if size <= AUC_CLASSES_MAX else 0)
    places = [watched, *ranked] if size else []
    if pooled_rows is None:
        curves = yield from ranking.rank_scores(settings, places, source)
    else:
        curves = yield from rank_sums.rank_classes(places, pooled_rows, cell_min, source)
    edges = ranking.coarse_edges(curves[watched].bins) if size else ()
    sums = iter((yield SumErrors(settings, edges, tuple(columns), mean, source)))
    matrix = [list(islice(sums, size)) for _ in range(size)]
    bins = [list(islice(sums, PART_SIZE)) for _ in range(len(edges) + 1)]
    groups = [list(islice(sums, PART_SIZE)) for _ in range(fairness.count_groups(columns))]
    if size:
        curves = {place: curves[place] for place in ranked}
        is_faultless = size == 2 and matrix[0][1] == matrix[1][0] == 0
        if pooled_rows and is_faultless and curves[watched].auc:  # The threshold parts the classes.
            curves[watched] = curves[watched]._replace(auc=(Decimal(1), Decimal(0)))
        tables = figures.class_tables(settings, matrix, bins, curves, cell_min)
    else:
        tables = figures.regression_tables(settings, bins[0])
    return tables, c.add_parts(bins)[: c.CELLS], groups


def decision_warnings(settings: ScoreSettings, pooled: c.DecisionCells, cell_min: int) -> list[str]:
    warnings = []
    if settings.model.classes and c.pooled_view(pooled, cell_min) != c.FULL:
        warnings.append(
            f"The confusion matrix has a cell with fewer than {cell_min} rows, so the counts "
            "and rates that would show it are hidden. For a rare class, see --threshold."
        )
    elif settings.positive in settings.model.classes and not c.count(pooled, c.SELECTED):
        warnings.append(
            "The model never predicts the positive class, so gaps of 0 would not show that it is "
            "fair; see --positive and --threshold."
        )
    return warnings


def has_lone_group(holders: Sequence[int], parts: Sequence[list[int]]) -> bool:
    """Whether the rates of a group would be those of one site. holders: as `CountHolders`."""
    return any(n == 1 and c.count(p) >= GROUP_ROWS_MIN for n, p in zip(holders, parts, strict=True))


def fairness_tables(
    settings: ScoreSettings,
    columns: Sequence[SensitiveColumn],
    parts: Sequence[list[int]],
    cell_min: int,
    warnings: list[str],
) -> dict[str, ResultTable]:
    groups, gaps = figures.FigureRows(), figures.FigureRows()
    for column, places in zip(columns, fairness.group_ranges(columns), strict=True):
        own = list(parts[places.start : places.stop])
        compared = figures.compare_groups(settings, column, own, cell_min)
        # A few rows without a group would hide a whole group, and with it the gaps.
        largest = own.index(max(own[:-1], key=c.count))
        if 0 < c.count(own[-1]) * _ROWS_PER_STRAY <= c.count(own[largest]):
            own[largest], own[-1] = c.add_parts([own[largest], own[-1]]), [0] * PART_SIZE
            merged = figures.compare_groups(settings, column, own, cell_min)
            if sum(None in row for row in merged[1]) < sum(None in row for row in compared[1]):
                compared = merged
                warnings.append(
                    f"The group {in_quotes(column.titles[largest])} of {in_quotes(column.name)} "
                    "includes the rows with other or missing values, which are too few to be "
                    "shown apart."
                )
        groups, gaps = groups + compared[0], gaps + compared[1]
    return {
        "groups": ResultTable(("column", "group", "rows", *figures.METRIC), groups),
        "gaps": ResultTable(("column", *figures.METRIC), gaps),
    }
