"""Version 1 of `survival`, for the studies and sites of release 0.13.0.

It has curves on a grid, the pooled log-rank test and a plain Cox model, and ties only equal times.
"""

from typing import Final

from compute.studies.algorithm import Algorithm, Asking, Repeatability, StudyFacts, together
from compute.studies.kinds.survival import algorithm, cox
from compute.studies.kinds.survival.curves_v1 import estimate_curves
from compute.studies.kinds.survival.follow_up import read_follow_up
from compute.studies.kinds.survival.options import SurvivalOptions
from compute.studies.kinds.survival.settings import SurvivalSettings
from compute.studies.options import as_tuple
from compute.studies.regression.design import plan_design
from compute.studies.regression.formula import require_first_version
from compute.studies.result import StudyResult
from compute.studies.rows import RowNeeds
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind


def make_settings(options: SurvivalOptions) -> SurvivalSettings:
    """Read the options. Raises Invalid(`study_malformed`) for those of later versions."""
    asked = algorithm.make_settings(options)
    later = {
        "--start": asked.start,
        "strata()": asked.strata,
        "--competing": asked.competing,
        "--person": asked.person,
        "--propensity": asked.propensity,
        "--robust": asked.robust,
        "--meta": asked.meta,
    }
    for option, is_given in later.items():
        if is_given:
            raise Invalid("study_malformed", f"{option} needs a release after 0.13.0 at every site")
    require_first_version(asked.terms, " ".join(as_tuple(options.adjust)))
    return SurvivalSettings(
        asked.time, asked.event, asked.event_value, asked.by, asked.terms, asked.times
    )


def needs(settings: SurvivalSettings) -> RowNeeds:
    require_first_version(settings.terms, None)
    return algorithm.common_needs(settings)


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


def _discloses(settings: SurvivalSettings, _rules: DisclosureRules) -> str:
    said = algorithm.LIFE_TABLE_DISCLOSES
    if settings.terms:
        said += " They also see the sums of the Cox model, where a rare value can show a person."
    return said


ALGORITHM: Final = Algorithm(
    StudyKind("survival", 1),
    SurvivalSettings,
    make_settings,
    needs,
    conduct,
    steps_max=94,
    discloses=_discloses,
    options=SurvivalOptions,
    title=algorithm.ALGORITHM.title,
    repeats=Repeatability.ALWAYS,
    terms=lambda settings: settings.terms,
)
