"""What a report says about the model itself, whether it is joint, private or adapted."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from compute.export.api import TrainedModel, as_tabular, describe_input, importances, input_names
from compute.export.chain_api import describe_use
from compute.features.api import describe_column, describe_notation, inputs_of
from compute.features.document import image_of
from compute.studies.reports.blocks import (
    NO_FIGURE,
    BarPlot,
    ReportBlock,
    ReportText,
    StudyReport,
    TextTable,
)
from compute.studies.reports.predictors import describe_coefficients
from compute.studies.result import ResultTable

BARS_MAX: Final = 15
_USE: Final = "“aios model predict FOLDER new.csv” predicts. README.md has code for other programs."
_CHECKS: Final = (
    "“aios model score FOLDER TABLE” tests the model on your rows. “aios verify model FOLDER” "
    "checks these files, so keep your own notes in another one. No licence is given for this "
    "model: ask its owners."
)
NO_IMPORTANCES: Final = ReportText(
    "Importances",
    [
        "There are none. Those of a linear model need the spread of each column over the rows, "
        "which was not measured for this model: with an ε, that would use up a part of it. "
        "scikit-learn's permutation_importance finds importances on your own rows."
    ],
)


def report_model(
    title: str,
    model: TrainedModel,
    findings: Iterable[ReportBlock],
    methods: str,
    measured: ResultTable | None = None,
    tags: str = "[aios, federated-learning]",
) -> StudyReport:
    """Add the model's own blocks to the findings. measured: the importances in the result."""
    pipeline = "classification" if len(model.classes) else "regression"
    header = {"pipeline_tag": f"tabular-{pipeline}", **model.traits.metadata}
    header["tags"] = tags
    metadata = "\n".join(f"{name}: {value}" for name, value in header.items())
    pairs = measured.rows if measured else importances(model)
    shares = {str(name): float(share or 0) for name, share in pairs}
    blocks = describe_table_model(model, shares) if as_tabular(model) else _plain_blocks(model)
    coefficients = describe_coefficients(model)
    return StudyReport(title, [*findings, *coefficients, *blocks], methods, metadata, model=model)


def _plain_blocks(model: TrainedModel) -> Iterator[ReportBlock]:
    """For a family whose columns have no importances."""
    features = model.features
    has_onnx = inputs_of(features).has_graph and not model.family.spec.recipe
    use = _USE.replace("new.csv", "photos/") if image_of(features) else _USE
    yield ReportText("Use it", [use, _CHECKS], f"{describe_use(model, has_onnx)}\n\n{_CHECKS}")
    rows = [(feature.name, *describe_column(feature)) for feature in features.features]
    yield TextTable("Columns", ("column", "kind", "values"), rows, _label(model), is_printed=False)


def _label(model: TrainedModel) -> str:
    said = ": ".join(inputs_of(model.features).describe_label())
    return f"The label is {model.features.label.name} ({said})."


def describe_table_model(model: TrainedModel, shares: Mapping[str, float]) -> Iterator[ReportBlock]:
    """Make the last blocks of a report of trees or a linear model. shares: the largest first."""
    features, top = model.features, list(shares)[:BARS_MAX]
    bars = [("", [100 * shares[name] for name in top])]
    yield BarPlot("Importances", "share in %", top, bars) if shares else NO_IMPORTANCES
    yield ReportText("Use it", [_USE, _CHECKS], f"{describe_use(model, True)}\n\n{_CHECKS}")
    rows = []
    for feature, name in zip(features.features, input_names(features), strict=True):
        kind, values = describe_column(feature)
        onnx = re.sub("[`*]", "", describe_input(feature))
        if name != feature.name:
            onnx += f"; called {name}"
        if notation := describe_notation(feature):
            values, onnx = f"{values}; {notation}", f"{onnx}; convert its notation first"
        share = f"{shares[feature.name]:.1%}" if shares else NO_FIGURE
        rows.append((feature.name, share, kind, values, onnx))
    note = (
        f"{_label(model)} An importance is a column's share of the gain of all splits, or of the "
        "standard deviations of what the columns add to a linear model. It does not say what "
        "causes the label."
    )
    head = ("column", "importance", "kind", "values", "in model.onnx")
    yield TextTable("Columns", head, rows, note, is_printed=False)
