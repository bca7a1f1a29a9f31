"""Version 1 of `survival`, for the studies and sites of release 0.13.0.

It ties only equal times, does not list the censored values, and has no `n_risk`.
"""

from dataclasses import replace
from typing import Final

from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.kinds.survival import algorithm
from compute.studies.kinds.survival.follow_up import read_follow_up
from compute.studies.regression.design import plan_design
from compute.studies.result import StudyResult
from p2p_aios.types.studies import StudyKind


def conduct(settings: algorithm.SurvivalSettings, study: StudyFacts) -> Asking[StudyResult]:
    (follow_up, events, notes), design = yield from together(
        read_follow_up(settings.time, settings.event, settings.event_value, study),
        plan_design(settings.terms, study),
    )
    result = yield from algorithm.analyse(settings, follow_up, design, events, study, tolerance=0)
    tables = {**result.tables, "curves": result.tables["curves"].before("n_risk")}
    return StudyResult(tables, result.facts, [*notes, *result.warnings])


ALGORITHM: Final = replace(
    algorithm.ALGORITHM,
    kind=StudyKind("survival", 1),
    conduct=conduct,
    steps_max=94,
    discloses=algorithm.analysis_discloses,
)
