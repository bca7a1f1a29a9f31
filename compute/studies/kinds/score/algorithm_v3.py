"""Version 3 of `score`, for the studies and sites of release 0.14.0."""

from dataclasses import replace
from typing import Final

from compute.features.api import decode_features
from compute.studies.kinds.score import algorithm
from compute.studies.kinds.score.options import ScoreOptions
from compute.studies.scoring.attachment import AttachedModel
from compute.studies.scoring.questions import ScoreSettings, ScoreSettingsV3
from compute.studies.sealing import ATTACHMENT_BYTES_MAX
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind


def make_request(options: ScoreOptions) -> tuple[ScoreSettings, bytes]:
    """Raises Invalid(`study_model_unfit`) for a model that these sites cannot read."""
    asked, attachment = algorithm.make_request(options)
    packed = schema.decode(AttachedModel, attachment, ATTACHMENT_BYTES_MAX)
    if decode_features(packed.features).types:
        raise Invalid("study_model_unfit", "this model needs version 4 of the features")
    common = asked.model, asked.label, asked.positive, asked.groups, asked.images
    return ScoreSettingsV3(*common, asked.literal_columns), attachment


ALGORITHM: Final = replace(
    algorithm.ALGORITHM, kind=StudyKind("score", 3), settings=ScoreSettingsV3, settle=make_request
)
