"""Version 2 of `survival`, for the studies and sites of release 0.13.1."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.survival import algorithm
from compute.studies.meta import api as meta
from p2p_aios.types.studies import StudyKind

ALGORITHM: Final = replace(
    algorithm.ALGORITHM,
    kind=StudyKind("survival", 2),
    concerns=lambda settings, rules, sites: meta.find_concerns(settings, rules, sites, version=2),
)
