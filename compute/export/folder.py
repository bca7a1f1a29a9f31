"""Writes the files of a model folder. `place` puts the folder where it belongs."""

import os
from pathlib import Path

from compute.export import manifest as files
from compute.export.card import write_card
from compute.export.evaluation import CardReport, format_report
from compute.export.graph import encode_onnx
from compute.export.manifest import format_manifest
from compute.export.model import TrainedModel
from compute.export.review import ModelReview
from compute.export.weights import WeightsLayout
from compute.features.api import format_features
from p2p_aios.codec.cid import cid_of
from p2p_aios.system.drafts import FILE_MODE
from p2p_aios.system.files import write_new


def write_model(draft: Path, review: ModelReview, best: TrainedModel, last: TrainedModel) -> None:
    """Write the files that follow from the models. Raises OSError."""
    manifest, onnx = review.manifest, encode_onnx(best, has_metadata=True, has_patterns=True)
    traits, base = best.traits, None
    layout, pictures = WeightsLayout(manifest.tensors, traits.tensor_form), _draw_pictures(review)
    report = CardReport(review.counts, tuple(cid_of(pictures[name]) for name in review.pictures))
    contents = {
        files.MANIFEST_FILE: format_manifest(manifest),
        files.FEATURES_FILE: format_features(best.features),
        manifest.weights_file(is_last=True): layout.encode(last.parameters),
        files.BEST_FILE: layout.encode(best.parameters),
        files.RECIPE_FILE: next(iter(best.family.documents), None),
        files.ONNX_FILE: onnx,
        files.REPORT_FILE: format_report(report),
        files.CARD_FILE: write_card(review, best, onnx is not None).encode(),
        **pictures,
    }
    if traits.base is not None and not traits.base.name:
        from compute.pretrained.api import find_opened

        base = find_opened(traits.base)
        contents[files.BASE_FILE] = os.fsencode(base.folder) if base else None
    contents |= traits.files(best.parameters, str(base.folder) if base else "")
    for name, content in contents.items():
        if content is not None:
            write_new(draft / name, content, FILE_MODE)


def _draw_pictures(review: ModelReview) -> dict[str, bytes]:
    # Importing matplotlib takes about a second.
    from compute.export.figures import draw_calibration, draw_curve
    from compute.fairness.plot import draw_report

    proven, counts = review.proven, review.counts
    pictures = {files.CURVE_FILE: draw_curve(review)} if proven.task else {}
    if course := proven.fairness:
        pictures[files.FAIRNESS_FILE] = draw_report(course[review.manifest.best.round or 0], course)
    if counts and counts.calibration:
        pictures[files.CALIBRATION_FILE] = draw_calibration(review.features, counts.calibration)
    return pictures
