"""What the reports of all trainings share."""

from collections.abc import Iterator
from dataclasses import replace
from decimal import Decimal
from typing import Any, Final

from compute.export.api import TrainedModel
from compute.studies.reports.blocks import (
    LinePlot,
    PlotLine,
    ReportBlock,
    ReportText,
    TextTable,
    show_figure,
)
from compute.studies.reports.score import (
    describe_scoring,
    metric_title,
    score_blocks,
    widen_metrics,
)
from compute.studies.result import ResultTable, StudyResult
from compute.studies.training.scores import score_settings
from compute.studies.training.settings import TrainSettings
from compute.studies.training.shortcuts import LEAK_FACT, SITE_FACT, has_shortcut

SEEN: Final = "What the other sites could see"
STATED: Final = "The sites state these scores; no validator has checked them."
_WORDED: Final = (
    *("model", "reason", "rows", "rows_incomplete", "rows_incomplete_below"),
    *("empty_sites", "epsilon", "delta", "folds"),
    *("auc_method", "positive_class", "positive_alternative", LEAK_FACT, SITE_FACT),
)
"""Sentences say these facts, and a table lists all others."""
_WEIGHTED: Final = (
    "The fit weighted the rows by {}, which shifts its predictions. The scores have no weights. "
)
NO_GUARANTEE: Final = "The model has no ε, so it may itself show something about a row or a site."
_COMPARED: Final = (
    "Alone: trained on the site's rows only. Adapted: a blend of the joint model and the site's "
    "own, as “aios model adapt” makes it. With few rows, small differences can be chance."
)
_SHORTCUT: Final = "They may be far too good for new rows: see the warnings."
_SAME_SITES: Final = "For the scores at a new site, see --leave-site-out."
_LEFT_OUT: Final = (
    "All rows of each site, scored by a model that was fitted to the other sites, with 95 % "
    "intervals. These are the better guide to a new site. Features and tuning are those of the "
    "joint model. A dash is hidden, or not defined."
)
_OWN_SUMS: Final = (
    "All sites agreed to be left out in turn. That shows each site's own sums, and its counts of "
    "the classes, to every other site."
)


def qualify_scores(result: StudyResult, optimism: str, may_leave_out: bool = False) -> str:
    """Say how far the scores hold for new rows. optimism: if the label has no shortcut."""
    if has_shortcut(result):
        return f"{STATED} {_SHORTCUT}"
    if "left_out" in result.tables:
        return f"{STATED} The same rows tuned the model. For a new site, see the next table."
    if may_leave_out and SITE_FACT in result.facts:  # Version 1 has neither fact nor option.
        return f"{STATED} {optimism} {_SAME_SITES}"
    return f"{STATED} {optimism}"


def describe_seen(paragraphs: list[str], leaves_site_out: bool) -> ReportText:
    own_sums = [_OWN_SUMS] if leaves_site_out else []
    return ReportText(SEEN, [*paragraphs, *own_sums, NO_GUARANTEE])


def describe_holding(settings: TrainSettings, model: TrainedModel, result: StudyResult) -> str:
    weights = [f"class ({', '.join(settings.class_weight)})"] if settings.class_weight else []
    if settings.reweighs:
        weights.append(f"group and label ({', '.join(settings.sensitive)})")
    return (
        f"Held back: {result.facts['held_back']}, "
        f"with the seed {settings.seed}. Each such row was scored by a model that was fitted "
        "without it; the saved model was then fitted to all rows. "
        + (_WEIGHTED.format(" and by ".join(weights)) if weights else "")
        + f"{describe_scoring(score_settings(model.features), result)} "
        "A dash is hidden, or not defined."
    )


def describe_outcome(
    model: TrainedModel, result: StudyResult, caveat: str
) -> Iterator[ReportBlock]:
    """The kept model and its scores. Of these, the terminal shows only the main table and gaps."""
    facts = (
        (metric_title(name), show_figure(value))
        for name, value in result.facts.items()
        if name not in _WORDED and value is not None
    )
    yield TextTable("The model", ("kind", model.family.title), [*facts], is_printed=False)
    for block in score_blocks(score_settings(model.features), result, caveat):
        if isinstance(block, TextTable) and block.title == "Performance":
            if block.rows:
                yield replace(block, title="Scores on held-back rows")
            if left_out := result.tables.get("left_out"):
                yield TextTable(
                    "Scores with each site left out", *widen_metrics(left_out), _LEFT_OUT
                )
        elif isinstance(block, TextTable):
            yield replace(block, is_printed=block.title == "Fairness")
        else:
            yield block
    if "gaps" not in result.tables:
        how = "“aios model fairness FOLDER TABLE --group COLUMN” measures it on any table."
        yield ReportText("Fairness", [f"No groups were compared. {how}"])


def compare_sites(table: ResultTable, basis: str = "On this site's held-back rows.") -> TextTable:
    has_counts = any(row.get("rows") is not None for row in table.records())
    names = tuple(name for name in table.columns if name != "rows" or has_counts)
    rows = [
        [metric_title(str(row[n])) if n == "metric" else show_figure(row[n]) for n in names]
        for row in table.records()
    ]
    return TextTable("Alone, joint and adapted", names, rows, f"{basis} {_COMPARED}")


def plot_tuning(rows: Any) -> Iterator[LinePlot]:
    trees = [(count, loss) for name, count, loss in rows if name == "trees"]
    linear = [(float(Decimal(x).log10()), loss) for name, x, loss in rows if name == "linear" and x]
    for title, axis, points in (
        ("Tuning of the trees", "trees", trees),
        ("Tuning of the linear model", "log10 of the penalty", linear),
    ):
        if len(points) > 1:
            line = PlotLine("", sorted(points))
            yield LinePlot(title, axis, "loss on held-back rows", [line], is_detail=True)
