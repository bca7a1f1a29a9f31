"""Makes a model of the blobs that the chain names."""

from collections.abc import Sequence

from compute.exact.parameters import read_model
from compute.export.api import AllowedFamily, TrainedModel
from compute.export.manifest import plain_features
from compute.features.api import check_features_fit, decode_features
from compute.models.recipe import under_learning
from p2p_aios.types.model import ModelSpec


def open_blobs(
    spec: ModelSpec,
    weights: bytes,
    features: bytes | None,
    documents: Sequence[bytes],
    learning: int,
) -> TrainedModel:
    """learning: the version of that chapter, which decides what is read.

    The caller has checked that the base is allowed. Raises Invalid if the blobs do not fit.
    """
    decoded = plain_features(spec) if features is None else decode_features(features, learning)
    check_features_fit(decoded, spec)
    family = AllowedFamily(spec, documents=tuple(documents))
    with under_learning(learning):
        family.tensors()  # refuses a recipe that names another base
    return TrainedModel(decoded, family, read_model(weights, spec))
