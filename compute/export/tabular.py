"""Boosted trees and linear models as a `TrainedModel`, and how much each column matters to them."""

from collections.abc import Iterator
from math import fsum

import numpy as np

from compute.exact.margins import clamp_forest
from compute.exact.quantize import ONE, Float64s
from compute.exact.tabular import UNSPLIT, Forest, TableModel
from compute.export.model import AllowedFamily, TrainedModel
from compute.features.api import has_columns, name_columns
from compute.features.document import FeaturesDocument
from compute.models.recipe import encode_recipe
from compute.models.tabular.recipe import TabularRecipe, flatten_model
from p2p_aios.codec.cid import cid_of


def as_trained(features: FeaturesDocument, model: TableModel) -> TrainedModel:
    recipe, parameters = flatten_model(model)
    blob = encode_recipe(recipe)
    family = AllowedFamily(recipe.describe(cid_of(blob)), documents=(blob,))
    return TrainedModel(features, family, parameters)


def as_tabular(model: TrainedModel) -> TableModel | None:
    """None for another family, or if its columns are not those of its features."""
    recipe = model.family.recipe_of(TabularRecipe)
    if recipe is None or not has_columns(model.features, recipe.columns):
        return None
    return recipe.unflatten(model.parameters)


def importances(model: TrainedModel) -> list[tuple[str, float]]:
    """Find each column's share of the gain of all splits. The same bits everywhere.

    Empty unless it has trees: those of a linear model do not follow from its weights alone.
    """
    if not isinstance(forest := as_tabular(model), Forest):
        return []
    return share_by_feature(model.features, _column_gains(clamp_forest(forest)))


def share_by_feature(features: FeaturesDocument, sizes: Iterator[float]) -> list[tuple[str, float]]:
    """Turn a size for each code into a share for each feature, the largest first."""
    sums = {f.name: fsum(next(sizes) for _ in name_columns(f)) for f in features.features}
    total = fsum(sums.values()) or 1
    return sorted(((name, size / total) for name, size in sums.items()), key=lambda pair: -pair[1])


def weigh_nodes(forest: Forest) -> tuple[Float64s, Float64s, Float64s]:
    """Cover, mean leaf and gain of all nodes, the leaves last: each (trees, 2^(depth + 1) - 1).

    The gain is the weighted sum of squares between the two children.
    """
    cover, mean = forest.covers.clip(1).astype(np.float64), forest.leaves / ONE
    levels = [(cover, mean, np.zeros_like(mean))]
    while width := cover.shape[1] // 2:
        is_split = forest.splits[:, width - 1 : 2 * width - 1] != UNSPLIT
        left, right, step = cover[:, ::2], cover[:, 1::2] * is_split, mean[:, 1::2] - mean[:, ::2]
        cover = left + right
        mean = mean[:, ::2] + step * right / cover
        levels.insert(0, (cover, mean, left * right / cover * step * step))
    covers, means, gains = map(np.hstack, zip(*levels, strict=True))
    return covers, means, gains


def _column_gains(forest: Forest) -> Iterator[float]:
    gains = weigh_nodes(forest)[2][:, : forest.splits.shape[1]]
    return (fsum(gains[forest.splits == column]) for column in range(len(forest.columns)))
