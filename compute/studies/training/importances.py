"""How much each column matters to a model of a table.

Trees keep what they need for that. The weights of a linear model do not say how often a category
or a gap occurs, so its importances need the rows: they are the standard deviations of what each
column adds to the margins.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

import numpy as np

from compute.exact.quantize import ONE, Float64s, Int32s, Int64s
from compute.exact.tabular import GAP, InputColumn, LinearModel, TableModel
from compute.export.api import as_trained, importances
from compute.features.api import name_columns
from compute.features.document import FeaturesDocument
from compute.studies.result import ResultTable
from compute.studies.ring import SumLayout
from compute.studies.training.losses import LOSS_ONE, sum_rounded
from compute.studies.training.summing import Summing
from compute.studies.training.table import CodedRows

_DECIMALS: Final = 3
"""With the weights, exact shares could give the count of a rare value."""


def find_importances(features: FeaturesDocument, model: TableModel) -> Summing[ResultTable]:
    """Find each column's share, the largest first. A linear model takes one step."""
    if isinstance(model, LinearModel):
        spreads = yield from _find_spreads(features, model)
        total = math.fsum(spreads.values()) or 1
        shares = [(name, spread / total) for name, spread in spreads.items()]
    else:
        shares = importances(as_trained(features, model))
    rows = [(name, round(share, _DECIMALS)) for name, share in shares]
    rows.sort(key=lambda row: -row[1])
    return ResultTable(("column", "importance"), rows)


def _find_spreads(features: FeaturesDocument, model: LinearModel) -> Summing[dict[str, float]]:
    """The variances of several classes are added."""
    total = yield SumContributions(features, model)
    rows, sums = int(total[0]), total[1:].reshape(len(features.features), -1, 2).tolist()
    spreads = {}
    for terms, moments in zip(_list_terms(features, model), sums, strict=True):
        scatter = sum(rows * LOSS_ONE * second - first * first for first, second in moments)
        spreads[terms.name] = terms.unit * math.sqrt(max(0, scatter)) / (rows * LOSS_ONE)
    return spreads


@dataclass(frozen=True, slots=True)
class SumContributions:
    """The rows, and for each feature and output the sum of its contributions and their squares."""

    TAG = "SumContributions"

    features: FeaturesDocument = field(compare=False)
    model: LinearModel = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ((1 + 2 * len(self.features.features) * len(self.model.bias), 64),)

    def add(self, rows: CodedRows) -> Int64s:
        sums = [len(rows.labels)]
        for terms in _list_terms(self.features, self.model):
            for output in range(len(self.model.bias)):
                added = terms.contribute(output, rows.codes)
                sums += [sum_rounded(added), sum_rounded(added * added)]
        return np.array(sums)


@dataclass(frozen=True, slots=True, eq=False)
class _FeatureTerms:
    name: str
    parts: list[tuple[int, InputColumn, Int32s]]
    """The place of a code, its column, and its weights of (outputs, width). A date has several."""

    @property
    def unit(self) -> int:
        """The largest weight. In this unit, sums neither overflow nor vanish in the rounding."""
        return max(1, *(int(np.abs(weights).max()) for _, _, weights in self.parts))

    def contribute(self, output: int, codes: Int32s) -> Float64s:
        added = np.zeros(codes.shape[1])
        for place, column, weights in self.parts:
            scaled, cells = weights[output] / self.unit, codes[place]
            if column.categories:
                added += np.append(scaled, 0)[cells]
            else:
                added += np.where(cells == GAP, scaled[-1], scaled[0] * (cells / ONE))
        return added


def _list_terms(features: FeaturesDocument, model: LinearModel) -> Iterator[_FeatureTerms]:
    ends = np.cumsum([column.width for column in model.columns])
    weights = np.split(model.weights, ends[:-1], axis=1)
    parts = zip(range(len(ends)), model.columns, weights, strict=True)
    for feature in features.features:
        yield _FeatureTerms(feature.name, [next(parts) for _ in name_columns(feature)])
