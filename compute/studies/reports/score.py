"""A model's scores, in the report of a validation or a training."""

from collections.abc import Iterator
from typing import Any, Final

from compute.studies.quality.intervals import DESIGN_EFFECT
from compute.studies.reports.blocks import (
    LinePlot,
    PlotLine,
    ReportBlock,
    TextTable,
    show_figure,
    show_interval,
)
from compute.studies.result import ResultTable, StudyResult
from compute.studies.scoring import calibration
from compute.studies.scoring.questions import ScoreSettings
from p2p_aios.ledger.fairness.report import GROUP_ROWS_MIN
from p2p_aios.ledger.fairness.words import LIMITS

_TITLES: Final = LIMITS | {
    **{name: name.upper() for name in ("auc", "rmse", "mae", "ppv", "npv")},
    "brier": "Brier score",
    "r2": "R²",
    "f_raw": "F",
}
_DASH: Final = "A dash is a figure that is not defined, or that could show a small count."
_BASELINES: Final = (
    "The baseline predicts the mean. ",
    "The baseline knows only the shares of the classes; for sensitivity, specificity, PPV and NPV "
    "it selects as many rows as the model, at random. ",
)
_F: Final = "F is no F-score: it sums the errors (for classes, the wrong decisions), so 0 is best. "
_BOUND: Final = "is within 0.001 of that of the pooled rows"
_RANK_SUMS: Final = "comes from pooled ranks, which are interpolated among close scores"
_CLASSIFIER: Final = (
    "The AUC is within 0.001 of that of the pooled rows, and has DeLong's interval; for more than "
    "two classes it is the mean of each against the rest, with a conservative interval. Shares "
    "have Wilson's interval, and Brier score and log loss a t interval on the logarithmic scale. "
    "The baseline predicts the shares of the classes in these rows; for sensitivity, specificity "
    "and the predictive values (PPV, NPV), it selects as many rows as the model, at random."
)
_REGRESSION: Final = (
    "RMSE, MAE and 1 - R² have t intervals on the logarithmic scale, by the delta method. The "
    "baseline predicts the mean of these rows."
)
_FAIRNESS: Final = (
    " F is the sum of the deviations of the decisions from the labels. A gap is the largest "
    f"difference between two groups of at least {GROUP_ROWS_MIN} rows, with Newcombe's interval."
)
_IDEALS: Final = {"slope": "1", "intercept": "0"}
_SLOPE: Final = (
    "A slope below 1 means that the predictions are too extreme, and an intercept below 0 that "
    "they are too high. There is no slope if they are constant, or part the classes almost fully."
)
_CALIBRATIONS: Final = (
    " The calibration slope is from a linear regression of the label on the prediction, and the "
    "calibration intercept is their mean difference; both have t intervals.",
    " The calibration slope is from a logistic regression of the positive class on its predicted "
    "log odds, and the calibration intercept from one with these as an offset; both have Wald "
    "intervals.",
)


def describe_scoring(settings: ScoreSettings, result: StudyResult) -> str:
    methods = _CLASSIFIER if settings.model.classes else _REGRESSION
    if "auc_method" in result.facts:
        methods = methods.replace(_BOUND, _RANK_SUMS)
    if calibration.TABLE in result.tables:
        methods += _CALIBRATIONS[bool(settings.model.classes)]
    basis = "Intervals have 95 % confidence, and take the rows as independent. "
    if effect := result.facts.get(DESIGN_EFFECT):
        basis = (
            "Intervals have at least about 95 % confidence. Since persons have several rows, they "
            f"are widened by a design effect of {effect}, as if each person's rows were equal. "
        )
    return basis + methods + (_FAIRNESS if settings.groups else "")


def score_blocks(
    settings: ScoreSettings, result: StudyResult, remark: str = ""
) -> Iterator[ReportBlock]:
    """remark: stands under the metrics, in place of what baseline and dash mean."""
    model, positive = settings.model, settings.positive
    rows: dict[str, Any] = {name: table.rows for name, table in result.tables.items()}
    rule = f"The positive class is {positive}. " if positive in model.classes else ""
    rule += f"Its threshold is {model.threshold}. " if model.threshold else ""
    rule += remark or _BASELINES[bool(model.classes)] + _DASH
    metrics = [
        (metric_title(r[0]), show_interval(*r[1:4]), show_figure(r[4])) for r in rows["metrics"]
    ]
    yield TextTable("Performance", ("", "model (95 % CI)", "baseline"), metrics, rule)
    if "confusion" in rows:
        head = ("true class", "rows", *(f"predicted {name}" for name in model.classes))
        cells = [[*map(show_figure, row)] for row in rows["confusion"]]
        yield TextTable("Confusion matrix", head, cells, is_printed=len(cells) <= 5)
    if roc := rows.get("roc"):
        line = PlotLine("model", [(x, y) for x, y in roc])
        yield LinePlot("ROC curve", "1 - specificity", "sensitivity", [line], has_diagonal=True)
    if bins := rows.get("calibration"):
        line = PlotLine("model", [(b[2], b[3]) for b in bins], [(b[4], b[5]) for b in bins])
        axis = f"predicted probability of {positive or 'the likeliest class'}"
        yield LinePlot("Calibration", axis, "observed share", [line], has_diagonal=True)
        cells = [[*map(show_figure, (b[2], *b[:2])), show_interval(*b[3:])] for b in bins]
        head = ("predicted", "rows", "events", "observed (95 % CI)")
        yield TextTable("Calibration table", head, cells, is_printed=False)
    if fitted := rows.get(calibration.TABLE):
        cells = [[name, show_interval(*figures), _IDEALS[name]] for name, *figures in fitted]
        head = ("", "estimate (95 % CI)", "ideal")
        yield TextTable("Calibration slope and intercept", head, cells, _SLOPE, is_printed=False)
    selection = (
        f"A row is selected if {positive}{'' if model.classes else ' or more'} is predicted."
    )
    for name, title, note in (
        ("classes", "Classes", _DASH),
        ("groups", "Groups", f"{selection} Groups under {GROUP_ROWS_MIN} rows have no rates."),
        ("gaps", "Fairness", _F + _DASH),
        ("sites", "Sites", _DASH),
    ):
        if name in rows:
            yield TextTable(
                title, *widen_metrics(result.tables[name]), note, is_printed=name == "gaps"
            )


def widen_metrics(table: ResultTable) -> tuple[list[str], list[list[str]]]:
    """A column for each metric, or a row for each if that makes the table much narrower."""
    lines: dict[tuple[str, ...], dict[str, str]] = {}
    for *key, metric, value, low, high in table.rows:
        line = lines.setdefault(tuple(map(show_figure, key)), {})
        line[metric_title(str(metric))] = show_interval(value, low, high)
    head = [*table.columns[:-4], *next(iter(lines.values()))]
    rows = [[*key, *line.values()] for key, line in lines.items()]
    if len(head) > max(8, len(rows)):
        head, *rows = map(list, zip(head, *rows, strict=True))
    return head, rows


def metric_title(metric: str) -> str:
    return _TITLES.get(metric, metric.replace("_", " "))
