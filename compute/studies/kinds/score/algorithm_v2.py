"""Version 2 of `score`, for the studies and sites of release 0.13.1."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.score import algorithm, algorithm_v3
from compute.studies.kinds.score.options import ScoreOptions
from compute.studies.scoring.questions import ScoreSettings
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind


def make_request(options: ScoreOptions) -> tuple[ScoreSettings, bytes]:
    """Raises Invalid(`study_model_unfit`) for a model that these sites cannot read."""
    asked, attachment = algorithm_v3.make_request(options)
    if asked.literal_columns:
        raise Invalid("study_model_unfit", "this model needs version 3 of the features")
    settings = ScoreSettings(asked.model, asked.label, asked.positive, asked.groups, asked.images)
    return settings, attachment


ALGORITHM: Final = replace(
    algorithm.ALGORITHM, kind=StudyKind("score", 2), settings=ScoreSettings, settle=make_request
)
