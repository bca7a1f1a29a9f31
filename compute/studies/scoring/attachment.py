"""A model as the sites get it, and what is public of it. To a site, both are hostile data."""

from dataclasses import dataclass
from typing import Annotated, Final

from compute.exact.parameters import read_model, write_parameters
from compute.export.api import AllowedFamily, TrainedModel, classes_of
from compute.features.api import (
    check_features_fit,
    decode_features,
    encode_features,
    inputs_of,
)
from compute.features.document import (
    COLUMNS_MAX,
    AnswerLabel,
    DecimalText,
    FeaturesDocument,
    FeatureText,
    NumberLabel,
    VectorFeature,
    basket_of,
)
from compute.models.opening import family_of
from compute.models.permission import allowing
from compute.studies.sealing import ATTACHMENT_BYTES_MAX
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, ModelSpec, check_model, pretrained_of
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import Cid

CLASSES_MAX: Final = 256
_Document = Annotated[bytes, Size(1, DOCUMENT_BYTES_MAX)]
_Names = Annotated[tuple[FeatureText, ...], Size(0, COLUMNS_MAX + 1)]


@dataclass(frozen=True, slots=True)
class AttachedModel:
    spec: ModelSpec
    features: _Document
    recipes: Annotated[tuple[_Document, ...], Size(0, 1)]
    weights: Annotated[bytes, Size(1, ATTACHMENT_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class ModelOutline:
    """Enough to repeat the steps without the attachment. Each site checks it against that."""

    TAG = "ModelOutline"

    attachment: Cid
    """The CID of the attachment before it is encrypted."""
    weights: Cid
    """As in the folder's manifest."""
    columns: _Names
    """Empty if the model takes columns by their order."""
    settled: _Names
    """As in `TablePurpose`."""
    missing: _Names
    classes: Annotated[tuple[FeatureText, ...], Size(0, CLASSES_MAX)]
    threshold: DecimalText | None
    scale: DecimalText
    """The scale of the label of a regression."""

    def __str__(self) -> str:
        return f"weights {format_cid(self.weights)}, threshold {self.threshold or 'default'}"


def pack_model(model: TrainedModel) -> tuple[ModelOutline, bytes]:
    """Raises Invalid: `study_model_unfit`, `study_too_large`."""
    family, weights = model.family, write_parameters(model.parameters)
    packed = AttachedModel(family.spec, encode_features(model.features), family.documents, weights)
    if len(attachment := schema.encode(packed)) > ATTACHMENT_BYTES_MAX:
        raise Invalid("study_too_large", f"a model may have {ATTACHMENT_BYTES_MAX >> 20} MiB")
    return outline_model(attachment, weights, model.features), attachment


def unpack_model(
    outline: ModelOutline, attachment: bytes, modules: frozenset[str], bases: AllowedBases
) -> TrainedModel:
    """Raises Invalid: `study_malformed`, `module_not_allowed`, `base_not_allowed`, and as the
    readers of the parts do."""
    misfit = Invalid("study_malformed", "the attachment is not the model that the settings name")
    if cid_of(attachment) != outline.attachment:
        raise misfit
    packed = schema.decode(AttachedModel, attachment, ATTACHMENT_BYTES_MAX)
    spec, features = packed.spec, decode_features(packed.features)
    check_model(spec)
    check_features_fit(features, spec)
    has_recipe = [*map(cid_of, packed.recipes)] == ([spec.recipe.document] if spec.recipe else [])
    if not has_recipe or outline_model(attachment, packed.weights, features) != outline:
        raise misfit
    # A `TrainedModel` would download any base. After this check, it finds the allowed one open.
    with allowing(modules, packed.recipes, bases=bases):
        family_of(spec).check_allowed()
    family = AllowedFamily(spec, modules, packed.recipes)
    return TrainedModel(features, family, read_model(packed.weights, spec))


def base_folders(attachment: bytes) -> tuple[str, ...]:
    """What the user's own sites must allow for the user's own model. Raises as `find_base`."""
    base = pretrained_of(schema.decode(AttachedModel, attachment, ATTACHMENT_BYTES_MAX).spec)
    if base is None:
        return ()
    from compute.pretrained.api import find_base

    return (str(find_base(base).folder),)


def outline_model(attachment: bytes, weights: bytes, features: FeaturesDocument) -> ModelOutline:
    label, classes = features.label, classes_of(features)
    if isinstance(label, AnswerLabel) or basket_of(features) or len(classes) > CLASSES_MAX:
        raise Invalid(
            "study_model_unfit",
            f"a study scores regressions, and classifiers with up to {CLASSES_MAX} classes, but no "
            "model that chats or recommends; each site can run `aios model score` by itself",
        )
    is_by_order = any(isinstance(feature, VectorFeature) for feature in features.features)
    return ModelOutline(
        cid_of(attachment),
        cid_of(weights),
        () if is_by_order else tuple(feature.name for feature in features.features),
        tuple(sorted(inputs_of(features).purpose.settled)),
        features.missing,
        classes,
        features.decision.threshold if features.decision else None,
        label.scale if isinstance(label, NumberLabel) else "1",
    )
