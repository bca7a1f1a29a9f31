"""From a model folder to the action that records it on a chain. Other tools may have changed it."""

from pathlib import Path

from compute.exact.parameters import write_parameters
from compute.export import manifest as files
from compute.export.manifest import check_features_fit, plain_features, read_manifest
from compute.export.model import open_family
from compute.export.weights import WeightsLayout
from compute.features.document import encode_features, read_features
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.models import check_import
from p2p_aios.types.model import count_parameters
from p2p_aios.types.model_records import ImportModel


def read_import(folder: Path, name: str | None) -> tuple[ImportModel, list[bytes]]:
    """The action, and the blobs that it names. name: by default that of the folder's record.

    Raises Invalid: `name_malformed`, `features_misfit`, and as `read_manifest`, `read_features` and
    `WeightsLayout.read`.
    """
    manifest = read_manifest(folder)
    if name is None and manifest.record is None:
        raise Invalid("name_malformed", f"the model in {folder} has no name; give it --name")
    features = read_features(folder / files.FEATURES_FILE)
    check_features_fit(features, manifest.model)
    family = open_family(folder, manifest)
    layout = WeightsLayout(manifest.tensors, family.recipe)
    parameters = layout.read_changed(folder / files.BEST_FILE)
    if len(parameters) != count_parameters(manifest.model):
        raise files.damaged(folder / files.MANIFEST_FILE, "its tensors are not those of its model")
    weights = write_parameters(parameters)
    document = None if features == plain_features(manifest.model) else encode_features(features)
    action = ImportModel(
        name=manifest.record.name if name is None and manifest.record else name or "",
        model=manifest.model,
        weights=cid_of(weights),
        features=None if document is None else cid_of(document),
    )
    check_import(action)
    blobs = (weights, document, *family.documents)
    return action, [blob for blob in blobs if blob is not None]
