"""Writes the files of a model folder. `place` puts the folder where it belongs."""

import os
from pathlib import Path

from compute.export import manifest as files
from compute.export.card import write_card
from compute.export.evaluation import CardReport, format_report
from compute.export.graph import encode_onnx
from compute.export.manifest import ModelManifest, format_manifest
from compute.export.model import TrainedModel
from compute.export.review import ModelReview
from compute.export.weights import WeightsLayout
from compute.features.api import format_features
from p2p_aios.codec.cid import cid_of
from p2p_aios.system.drafts import FILE_MODE
from p2p_aios.system.files import write_new


def write_model(draft: Path, review: ModelReview, best: TrainedModel, last: TrainedModel) -> None:
    """Write the files that follow from the models. Raises OSError."""
    manifest, pictures = review.manifest, _draw_pictures(review)
    layout = WeightsLayout(manifest.tensors, best.traits.tensor_form)
    report = CardReport(review.counts, tuple(cid_of(pictures[name]) for name in review.pictures))
    contents = model_files(manifest, best, find_base_folder(best)) | pictures
    contents.setdefault(manifest.weights_file(is_last=True), layout.encode(last.parameters))
    contents[files.REPORT_FILE] = format_report(report)
    contents[files.CARD_FILE] = write_card(review, best, files.ONNX_FILE in contents).encode()
    for name, content in contents.items():
        write_new(draft / name, content, FILE_MODE)


def model_files(manifest: ModelManifest, model: TrainedModel, base: str = "") -> dict[str, bytes]:
    """Make the files that every kind of model folder has. base: see `find_base_folder`."""
    traits = model.traits
    layout = WeightsLayout(manifest.tensors, traits.tensor_form)
    contents = {
        files.MANIFEST_FILE: format_manifest(manifest),
        files.FEATURES_FILE: format_features(model.features),
        files.BEST_FILE: layout.encode(model.parameters),
        files.RECIPE_FILE: next(iter(model.family.documents), None),
        files.ONNX_FILE: encode_onnx(model, has_metadata=True, has_patterns=True),
        files.BASE_FILE: os.fsencode(base),
    }
    present = {name: content for name, content in contents.items() if content}
    return present | traits.files(model.parameters, base)


def find_base_folder(model: TrainedModel) -> str:
    """Find where its pretrained base lies. Empty unless that has no name, and is open."""
    base = model.traits.base
    if base is None or base.name:
        return ""
    from compute.pretrained.api import find_opened

    opened = find_opened(base)
    return str(opened.folder) if opened else ""


def _draw_pictures(review: ModelReview) -> dict[str, bytes]:
    # Importing matplotlib takes about a second.
    from compute.export.figures import draw_calibration, draw_curve
    from compute.fairness.plot import draw_report

    proven, counts = review.proven, review.counts
    pictures = {files.CURVE_FILE: draw_curve(review)} if proven.task else {}
    if course := proven.fairness:
        pictures[files.FAIRNESS_FILE] = draw_report(course[review.manifest.best.round or 0], course)
    if counts and counts.calibration:
        pictures[files.CALIBRATION_FILE] = draw_calibration(
            review.features, counts.calibration, review.has_intervals
        )
    return pictures
