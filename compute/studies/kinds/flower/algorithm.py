"""The newest version that sites offer."""

from compute.studies.kinds.flower.algorithm_v2 import ALGORITHM

__all__ = ["ALGORITHM"]
