"""Version 3 of `train-head`, for the studies and sites of release 0.14.0."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.train_head import algorithm
from p2p_aios.types.studies import StudyKind

ALGORITHM: Final = replace(algorithm.ALGORITHM, kind=StudyKind("train-head", 3))
