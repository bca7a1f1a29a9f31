"""Version 2 of `score`, for the studies and sites of release 0.13.1."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.score import algorithm
from p2p_aios.types.studies import StudyKind

ALGORITHM: Final = replace(algorithm.ALGORITHM, kind=StudyKind("score", 2))
