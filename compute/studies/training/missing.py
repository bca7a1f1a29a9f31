"""How many rows of a training lack each predictor."""

from dataclasses import dataclass, field

import numpy as np

from compute.exact.quantize import Int64s
from compute.exact.tabular import GAP
from compute.features.api import name_columns
from compute.features.document import CategoryFeature, FeaturesDocument
from compute.studies.result import Figure, ResultTable
from compute.studies.ring import SumLayout
from compute.studies.training.summing import Summing
from compute.studies.training.table import CodedRows


def count_missing(features: FeaturesDocument, cell_min: int) -> Summing[ResultTable]:
    """A model has no mark for fewer gaps than `cell_min`, so none looks the same as a few."""
    counts = yield CountMarkedGaps(features)
    rows: list[list[Figure]] = []
    for feature, count in zip(features.features, counts.tolist(), strict=True):
        is_shown = count >= cell_min or cell_min == 1
        rows.append([feature.name, count, None] if is_shown else [feature.name, None, cell_min])
    return ResultTable(("column", "missing", "missing_below"), rows)


@dataclass(frozen=True, slots=True)
class CountMarkedGaps:
    TAG = "CountMarkedGaps"

    features: FeaturesDocument = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ((len(self.features.features), 64),)

    def add(self, rows: CodedRows) -> Int64s:
        counts, place = [], 0
        for feature in self.features.features:
            mark = len(feature.categories) + 1 if isinstance(feature, CategoryFeature) else GAP
            counts.append(np.count_nonzero(rows.codes[place] == mark))
            place += len(list(name_columns(feature)))
        return np.array(counts)
