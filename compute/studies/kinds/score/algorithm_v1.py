"""Version 1 of `score`, for the studies and sites of release 0.13.0."""

from dataclasses import replace
from typing import Final

from compute.models.recipe import arithmetic_in
from compute.studies.kinds.score import algorithm_v2
from compute.studies.kinds.score.options import ScoreOptions
from compute.studies.scoring.attachment import AttachedModel
from compute.studies.scoring.questions import ScoreSettings
from compute.studies.sealing import ATTACHMENT_BYTES_MAX
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind

_DISCLOSES: Final = (
    "For a model of classes, the other sites see the labels in fine bins of its scores, where "
    "most rows are alone. A site that knows a person's other columns can then read the label. "
    "The submitter has made the model, and can make one whose scores single out a person."
)


def _settle(options: ScoreOptions) -> tuple[ScoreSettings, bytes]:
    settings, attachment = algorithm_v2.make_request(options)
    if arithmetic_in(schema.decode(AttachedModel, attachment, ATTACHMENT_BYTES_MAX).recipes) > 1:
        raise Invalid("study_model_unfit", "this model needs version 2 of the exact pass")
    return settings, attachment


ALGORITHM: Final = replace(
    algorithm_v2.ALGORITHM,
    kind=StudyKind("score", 1),
    settle=_settle,
    discloses=lambda _settings, _rules: _DISCLOSES,
    steps_max=46,
)
