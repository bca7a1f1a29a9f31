"""What TRIPOD asks a report to say about the predictors of a model."""

from collections.abc import Iterator
from typing import Final

from compute.exact.tabular import TableGoal
from compute.export.api import TrainedModel, as_tabular
from compute.features.document import DateFeature
from compute.studies.reports.blocks import TextTable, show_figure
from compute.studies.reports.labels import label_of
from compute.studies.result import StudyResult
from compute.studies.training.coefficients import list_coefficients

COEFFICIENTS: Final = "Coefficients of the model"
_SUMS: Final = {
    TableGoal.BINARY: "the log odds of the class in the heading",
    TableGoal.MULTICLASS: "a score for each class, whose softmax gives the probabilities",
    TableGoal.REGRESSION: "the prediction",
    TableGoal.POISSON: "the logarithm of the prediction",
}
_CYCLES: Final = " Season 0 is about January, and weekday 0 is Thursday."
_GAPS: Final = (
    "These rows were kept. The model has an input of its own for a missing value. Where too few "
    "are missing for that, a number counts as its centre, and a category as an unknown one."
)


def describe_coefficients(model: TrainedModel) -> Iterator[TextTable]:
    tabular, features = as_tabular(model), model.features
    table = list_coefficients(features, tabular)
    if tabular is None or table is None:
        return
    width = len(table.rows) // len(tabular.bias)
    head = ["term", "centre", *(f"coefficient for {row[3]}" for row in table.rows[::width])]
    lines = []
    for place, (term, _, centre, _) in enumerate(table.rows[:width]):
        estimates = [show_figure(row[1], 4) for row in table.rows[place::width]]
        lines.append([str(term), f"{centre:.7g}" if centre else "", *estimates])
    note = (
        "Multiply each coefficient by the value less its centre, or by 1 if its condition holds. "
        f"With the intercept, the sum is {_SUMS[tabular.goal]}. A missing number counts as its "
        f"centre, and one beyond {features.clip} times its scale in features.json as that limit. "
        "The model was fitted to predict, so its coefficients have no intervals, and are no "
        "estimates of effects."
    )
    if any(isinstance(each, DateFeature) and each.cycles for each in features.features):
        note += _CYCLES
    yield TextTable(COEFFICIENTS, head, lines, note, is_printed=False)


def describe_missing(result: StudyResult) -> Iterator[TextTable]:
    if "missing" not in result.tables:
        return
    rows, lines = int(result.facts["rows"] or 1), []
    for column, count, bound in result.tables["missing"].rows:
        said = f"fewer than {bound}" if count is None else f"{count:,} ({int(count) / rows:.1%})"
        lines.append((label_of(str(column), result), said))
    yield TextTable("Missing values", ("predictor", "rows"), lines, _GAPS, is_printed=False)
