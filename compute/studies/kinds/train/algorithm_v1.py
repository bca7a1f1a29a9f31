"""Version 1 of `train`, for the studies and sites of release 0.13.0."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.train import algorithm
from p2p_aios.types.studies import StudyKind

ALGORITHM: Final = replace(algorithm.ALGORITHM, kind=StudyKind("train", 1), steps_max=252)
