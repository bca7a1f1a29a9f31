"""Version 1 of `score`, for the studies and sites of release 0.13.0."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.score import algorithm
from p2p_aios.types.studies import StudyKind

_DISCLOSES: Final = (
    "For a model of classes, the other sites see the labels in fine bins of its scores, where "
    "most rows are alone. A site that knows a person's other columns can then read the label. "
    "The submitter has made the model, and can make one whose scores single out a person."
)

ALGORITHM: Final = replace(
    algorithm.ALGORITHM,
    kind=StudyKind("score", 1),
    discloses=lambda _settings, _rules: _DISCLOSES,
    steps_max=46,
)
