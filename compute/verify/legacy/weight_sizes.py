"""The importances that 0.13.0 printed for a linear model. They are wrong, and only compared.

They ignored the weight of a missing number, and how many rows each category has.
"""

from collections.abc import Iterator
from dataclasses import replace
from math import fsum
from statistics import pstdev
from typing import Final

from compute.exact.tabular import LinearModel
from compute.export.api import as_tabular, share_by_feature
from compute.studies.folder import StudyPages
from compute.studies.reports.table_model import NO_IMPORTANCES, describe_table_model

WITHDRAWN: Final = "the importances of its linear model: they are wrong, so do not use them"


def restore_importances(pages: StudyPages) -> StudyPages | None:
    """Put them where today's report says that it has none. None if it does not say so."""
    blocks, model = pages.report.blocks, pages.report.model
    if model is None or NO_IMPORTANCES not in blocks:
        return None
    linear = as_tabular(model)
    assert isinstance(linear, LinearModel), "trees always have importances"
    shares = dict(share_by_feature(model.features, weight_sizes(linear)))
    blocks = [*blocks[: blocks.index(NO_IMPORTANCES)], *describe_table_model(model, shares)]
    return replace(pages, report=replace(pages.report, blocks=blocks))


def weight_sizes(model: LinearModel) -> Iterator[float]:
    start = 0
    for column in model.columns:
        weights = model.weights[:, start : (start := start + column.width)].tolist()
        yield fsum(pstdev(own) if column.categories else abs(own[0]) for own in weights)
