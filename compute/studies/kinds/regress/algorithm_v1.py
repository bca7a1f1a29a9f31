"""Version 1 of `regress`, for the studies and sites of release 0.13.0."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.regress import algorithm
from compute.studies.rules import DisclosureRules
from p2p_aios.types.studies import StudyKind


def _discloses(settings: algorithm.RegressSettings, _rules: DisclosureRules) -> str:
    said = [
        "The other sites see the sums of products of all terms.",
        "If one person alone has a value of a term, the coefficients can show that person's "
        "outcome. So can many regressions on the same few rows.",
    ]
    if settings.formula.offsets:
        said.append("An offset can show the largest value of its column.")
    return " ".join(said)


ALGORITHM: Final = replace(
    algorithm.ALGORITHM, kind=StudyKind("regress", 1), steps_max=95, discloses=_discloses
)
