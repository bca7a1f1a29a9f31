"""The weight of a row: that of its class, times those of its groups if they are reweighed."""

import math

import numpy as np

from compute.exact.quantize import Float64s, Int64s
from compute.fairness.reweighing import weigh_groups
from compute.features.api import find_groups
from compute.features.cells import class_key
from compute.features.document import ClassLabel, FeaturesDocument
from compute.studies.algorithm import Asking
from compute.studies.training.counting import RowScope, SiteTable
from compute.studies.training.folds import scale_labels
from compute.studies.training.settings import BALANCED, TrainSettings
from compute.studies.training.table import WEIGHT_MAX
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed
from p2p_aios.types import fairness


def find_weights(
    settings: TrainSettings, features: FeaturesDocument, scope: RowScope
) -> Asking[Float64s | None]:
    """With an axis for the class and for each reweighed column. Raises Invalid."""
    if not (settings.class_weight or settings.reweighs):
        return None
    if not isinstance(features.label, ClassLabel):
        raise Invalid("study_malformed", "--class-weight and --reweigh need a classification")
    classes, named = features.label.classes, settings.named_weights()
    if named.keys() - map(class_key, classes):
        raise Invalid("study_malformed", f"--class-weight takes the classes {listed(classes)}")
    terms = features.fairness if settings.reweighs else None
    ranges = fairness.group_ranges(fairness.columns_of(terms))
    shape = (len(classes), *map(len, ranges))
    rows = yield from scope.count(math.prod(shape), _count_kinds, features, shape)
    labels, *places = np.indices(shape).reshape(len(shape), -1)
    weights = np.array([named.get(class_key(name), 1.0) for name in classes])[labels]
    if settings.class_weight == BALANCED:
        weights /= np.maximum(1, np.bincount(labels, rows))[labels]
    if terms:
        groups = np.transpose(places) + np.array([own.start for own in ranges])
        is_positive = (labels == classes.index(terms.positive)).astype(np.int64)
        factors = weigh_groups(terms, groups, is_positive, rows)[groups.T, is_positive]
        weights *= np.clip(math.prod(factors), 1 / fairness.WEIGHT_MAX, fairness.WEIGHT_MAX)
    weights *= int(rows.sum()) / math.fsum(weights * rows)
    return np.where(rows, weights.clip(1 / WEIGHT_MAX, WEIGHT_MAX), 1.0).reshape(shape)


def place_rows(site: SiteTable, features: FeaturesDocument, shape: tuple[int, ...]) -> Int64s:
    """The place of each row among the flattened weights."""
    places = site.once(scale_labels, features).astype(np.int64)
    if len(shape) > 1 and (groups := find_groups(features, site.table)) is not None:
        for axis, own in enumerate(groups.T, 1):
            places = places * shape[axis] + own - sum(shape[1:axis])
    return places


def _count_kinds(site: SiteTable, features: FeaturesDocument, shape: tuple[int, ...]) -> Int64s:
    return np.bincount(place_rows(site, features, shape))
