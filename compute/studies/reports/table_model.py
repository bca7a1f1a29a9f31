"""What a report says about the model itself, whether it is joint, private or adapted."""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from compute.export.api import TrainedModel, as_tabular, describe_input, importances, input_names
from compute.export.chain_api import describe_use
from compute.features.api import describe_column, describe_notation, inputs_of
from compute.features.document import image_of
from compute.studies.reports.blocks import BarPlot, ReportBlock, ReportText, StudyReport, TextTable

BARS_MAX: Final = 15
_USE: Final = "“aios model predict FOLDER new.csv” predicts. README.md has code for other programs."
_CHECKS: Final = (
    "“aios model score FOLDER TABLE” tests the model on your rows. “aios verify model FOLDER” "
    "checks these files, so keep your own notes in another one. No licence is given for this "
    "model: ask its owners."
)


def report_model(
    title: str, model: TrainedModel, findings: Iterable[ReportBlock], methods: str
) -> StudyReport:
    pipeline = "classification" if len(model.classes) else "regression"
    tags = {"pipeline_tag": f"tabular-{pipeline}", **model.traits.metadata}
    tags["tags"] = "[aios, federated-learning]"
    metadata = "\n".join(f"{name}: {value}" for name, value in tags.items())
    blocks = _blocks(model) if as_tabular(model) else _plain_blocks(model)
    return StudyReport(title, [*findings, *blocks], methods, metadata)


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


def _blocks(model: TrainedModel) -> Iterator[ReportBlock]:
    features, shares = model.features, dict(importances(model))
    top = list(shares)[:BARS_MAX]
    yield BarPlot("Importances", "share in %", top, [("", [100 * shares[name] for name in top])])
    yield ReportText("Use it", [_USE, _CHECKS], f"{describe_use(model, True)}\n\n{_CHECKS}")
    rows = []
    for feature, name in zip(features.features, input_names(features), strict=True):
        kind, values = describe_column(feature)
        onnx = re.sub("[`*]", "", describe_input(feature))
        if name != feature.name:
            onnx += f"; called {name}"
        if notation := describe_notation(feature):
            values, onnx = f"{values}; {notation}", f"{onnx}; convert its notation first"
        rows.append((feature.name, f"{shares[feature.name]:.1%}", kind, values, onnx))
    note = (
        f"{_label(model)} An importance is a column's share of the gain of all splits, or of the "
        "sizes of the scaled weights. It does not say what causes the label."
    )
    head = ("column", "importance", "kind", "values", "in model.onnx")
    yield TextTable("Columns", head, rows, note, is_printed=False)
