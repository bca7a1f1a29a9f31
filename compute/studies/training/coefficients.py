"""The weights of a linear model in the units of its columns, so that a reader can apply it."""

from collections.abc import Iterator
from decimal import Decimal
from typing import Final, NamedTuple

from compute.exact.quantize import ONE
from compute.exact.tabular import LinearModel, TableGoal, TableModel
from compute.features.api import name_columns
from compute.features.document import (
    CategoryFeature,
    ClassLabel,
    DateFeature,
    Feature,
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
)
from compute.studies.result import Figure, ResultTable

COEFFICIENTS_MAX: Final = 1000
_DAY_S: Final = 86_400


class _ModelInput(NamedTuple):
    """The model gets (value - centre) / scale."""

    name: str
    centre: Decimal = Decimal(0)
    scale: Decimal = Decimal(1)


def list_coefficients(features: FeaturesDocument, model: TableModel | None) -> ResultTable | None:
    """Each estimate multiplies a value less its centre. None for trees, and for too many."""
    if not isinstance(model, LinearModel) or model.weights.size > COEFFICIENTS_MAX:
        return None
    label, unit, shift = features.label, Decimal(1), Decimal(0)
    if isinstance(label, NumberLabel) and model.goal is TableGoal.POISSON:
        shift = Decimal(label.scale).ln()
    elif isinstance(label, NumberLabel):
        unit, shift = Decimal(label.scale), Decimal(label.center)
    outputs = label.classes[-len(model.bias) :] if isinstance(label, ClassLabel) else (label.name,)
    inputs = [each for feature in features.features for each in _list_inputs(feature)]
    rows: list[list[Figure]] = []
    for place, output in enumerate(outputs):
        rows.append(["Intercept", float(unit * int(model.bias[place]) / ONE + shift), 0.0, output])
        for each, weight in zip(inputs, model.weights[place].tolist(), strict=True):
            estimate = unit * weight / ONE / each.scale
            rows.append([each.name, float(estimate), float(each.centre), output])
    return ResultTable(("term", "estimate", "centre", "outcome"), rows)


def _list_inputs(feature: Feature) -> Iterator[_ModelInput]:
    assert isinstance(feature, CategoryFeature | NumberFeature | DateFeature), "it has codes"
    if isinstance(feature, CategoryFeature):
        yield from (_ModelInput(f"{feature.name} = {value}") for value in feature.categories)
        yield _ModelInput(f"{feature.name} is anything else")
    elif isinstance(feature, DateFeature):
        centre, scale = Decimal(feature.center) / _DAY_S, Decimal(feature.scale) / _DAY_S
        yield _ModelInput(f"{feature.name}, in days since 1970", centre, scale)
    else:
        yield _ModelInput(feature.name, Decimal(feature.center), Decimal(feature.scale))
    if feature.marks_missing:
        yield _ModelInput(f"{feature.name} is missing")
    _, *cycles = name_columns(feature)
    for name, column in cycles:
        yield from (_ModelInput(f"{name} = {step}") for step in range(column.categories))
