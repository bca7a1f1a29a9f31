"""The steps of a Cox model that is stratified by site."""

from collections.abc import Sequence
from typing import Any, Final

from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.kinds.survival import cox, ties
from compute.studies.kinds.survival.cox_strata import STRATA_STEPS_MAX
from compute.studies.kinds.survival.follow_up import FollowUp
from compute.studies.regression.design import Design
from compute.studies.regression.newton import NEWTON_STEPS_MAX
from compute.studies.result import StudyResult
from compute.studies.rules import DisclosureRules

COX_STEPS_MAX: Final = STRATA_STEPS_MAX + 4 + NEWTON_STEPS_MAX + 1


def fit_cox(
    settings: Any,
    follow_up: FollowUp,
    design: Design,
    events: int,
    study: StudyFacts,
    tolerance: float,
    weights: Any,
) -> Asking[StudyResult]:
    if design.names:
        yield from cox.check_cox_leverage(design, study)
    fitting = cox.fit_first_version(follow_up, design, events)
    return (yield from ties.with_ties(fitting, follow_up.time, tolerance))


def assess_cox(
    fit: StudyResult, survival: Sequence[tuple[float, float]], study: StudyFacts
) -> Asking[StudyResult]:
    yield from ()
    return fit


def cox_discloses(settings: Any, rules: DisclosureRules) -> str:
    return "They also see the sums of the Cox model, where a rare value can show a person."
