"""Version 1 of `train-private`, for the studies and sites up to release 0.13.1."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.train_private import algorithm_v2
from p2p_aios.types.studies import StudyKind

ALGORITHM: Final = replace(algorithm_v2.ALGORITHM, kind=StudyKind("train-private", 1))
