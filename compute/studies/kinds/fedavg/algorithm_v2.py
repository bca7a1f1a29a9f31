"""Version 2 of `fedavg`, for the studies and sites of release 0.13.1."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.fedavg import algorithm_v3
from p2p_aios.types.studies import StudyKind

ALGORITHM: Final = replace(algorithm_v3.ALGORITHM, kind=StudyKind("fedavg", 2))
