"""What is needed to verify the stored studies of earlier versions of `survival`.

Version 1 has curves on a grid, the pooled log-rank test and a plain Cox model, and ties only equal
times.
"""

from dataclasses import replace
from typing import Any, Final

from compute.studies.algorithm import Algorithm, Asking, StudyFacts, together
from compute.studies.kinds.survival import cox
from compute.studies.kinds.survival.algorithm import ALGORITHM, common_needs
from compute.studies.kinds.survival.curves_v1 import estimate_curves
from compute.studies.kinds.survival.follow_up import read_follow_up
from compute.studies.kinds.survival.settings import SurvivalSettings
from compute.studies.regression.design import plan_design
from compute.studies.result import StudyResult

_NEWEST: Final[Algorithm[Any]] = ALGORITHM


def conduct(settings: SurvivalSettings, study: StudyFacts) -> Asking[StudyResult]:
    (follow_up, events, notes), design = yield from together(
        read_follow_up(settings.time, settings.event, settings.event_value, study),
        plan_design(settings.terms, study),
    )
    curves, model = yield from together(
        estimate_curves(settings, follow_up, design, study.rules.cell_min),
        cox.fit_first_version(follow_up, design, events),
    )
    facts = {**curves.facts, "event_value": follow_up.event_value, "references": design.references}
    warnings = [*notes, *curves.warnings, *model.warnings]
    return StudyResult({**curves.tables, **model.tables}, facts, warnings)


_FIRST: Final = replace(
    _NEWEST, settings=SurvivalSettings, needs=common_needs, conduct=conduct, steps_max=94
)
VERSIONS: Final = {1: _FIRST, 2: _NEWEST, 3: _NEWEST, 4: _NEWEST}
