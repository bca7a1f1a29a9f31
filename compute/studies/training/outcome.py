"""The model in the result of a training.

All sites must make the same bytes, which versions of zlib do not. So only the zero bytes of the
parameters are left out, and a bitmap says where they were.
"""

from base64 import b64decode, b64encode

import numpy as np

from compute.exact.tabular import TableModel
from compute.export.api import AllowedFamily, TrainedModel, as_trained
from compute.features.api import check_features_fit, decode_features, encode_features
from compute.features.document import FeaturesDocument
from compute.models.tabular.recipe import TabularRecipe, flatten_model
from compute.studies.result import StudyResult
from p2p_aios.codec import schema
from p2p_aios.codec.cid import matches
from p2p_aios.errors import Invalid
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, ModelSpec, check_model, count_parameters


def pack_outcome(features: FeaturesDocument, model: TableModel) -> dict[str, str]:
    recipe, parameters = flatten_model(model)
    data = parameters.astype("<i4").view(np.uint8)
    parts = {
        "features": encode_features(features),
        "recipe": schema.encode(recipe),
        "bitmap": np.packbits(data != 0).tobytes(),
        "parameters": data[data != 0].tobytes(),
    }
    return {name: b64encode(part).decode() for name, part in parts.items()}


def pack_model(model: TrainedModel) -> dict[str, str]:
    """Of any family. Its parameters have few zeros, and stay as they are."""
    parts = {
        "features": encode_features(model.features),
        "model": schema.encode(model.family.spec),
        "parameters": model.parameters.astype("<i4").tobytes(),
        **dict(zip(["recipe"], model.family.documents, strict=False)),
    }
    return {name: b64encode(part).decode() for name, part in parts.items()}


def unpack_outcome(result: StudyResult) -> TrainedModel:
    """What `pack_outcome` or `pack_model` has made. Raises Invalid(`model_malformed`)."""
    try:
        parts = {name: b64decode(text) for name, text in dict(result.documents).items()}
        unpack = _unpack_any if "model" in parts else _unpack_tabular
        model = unpack(decode_features(parts["features"]), parts)
        check_features_fit(model.features, model.family.spec)
    except (KeyError, TypeError, ValueError, Invalid) as fault:
        raise Invalid("model_malformed", "the result of this study has no valid model") from fault
    return model


def _unpack_tabular(features: FeaturesDocument, parts: dict[str, bytes]) -> TrainedModel:
    recipe = schema.decode(TabularRecipe, parts["recipe"], DOCUMENT_BYTES_MAX)
    recipe.check()
    data = np.unpackbits(np.frombuffer(parts["bitmap"], np.uint8))
    data[data != 0] = np.frombuffer(parts["parameters"], np.uint8)
    return as_trained(features, recipe.unflatten(data.view("<i4")))


def _unpack_any(features: FeaturesDocument, parts: dict[str, bytes]) -> TrainedModel:
    spec = schema.decode(ModelSpec, parts["model"], DOCUMENT_BYTES_MAX)
    check_model(spec)
    parameters = np.frombuffer(parts["parameters"], "<i4")
    has_recipe = spec.recipe is None or matches(spec.recipe.document, parts["recipe"])
    if len(parameters) != count_parameters(spec) or not has_recipe:
        raise ValueError("these are not the parts of this model")
    documents = (parts["recipe"],) if spec.recipe else ()
    return TrainedModel(features, AllowedFamily(spec, documents=documents), parameters)
