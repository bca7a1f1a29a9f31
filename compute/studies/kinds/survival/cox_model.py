"""The steps of a Cox model that is stratified by site: checks, fit, robust errors, assessment."""

from dataclasses import dataclass
from functools import partial
from typing import Final

from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.kinds.survival.cox import explain_gaps, maximise_cox
from compute.studies.kinds.survival.cox_checks import CHECK_STEPS_MAX, check_cox
from compute.studies.kinds.survival.cox_concordance import find_concordance
from compute.studies.kinds.survival.cox_likelihood import SumCoxScores, SumPartialLikelihood
from compute.studies.kinds.survival.cox_proportional import PooledSurvival, assess_proportionality
from compute.studies.kinds.survival.cox_risk_sets import CoxModel
from compute.studies.kinds.survival.cox_strata import STRATA_STEPS_MAX, find_strata
from compute.studies.kinds.survival.follow_up import CheckFollowUp, FollowUp
from compute.studies.kinds.survival.settings import SurvivalSettingsV2
from compute.studies.meta import api as meta
from compute.studies.regression import robust
from compute.studies.regression.design import Design
from compute.studies.regression.estimates import (
    Estimates,
    estimates_of,
    tabulate_coding,
    tabulate_estimates,
)
from compute.studies.regression.irls import RowWeights
from compute.studies.regression.newton import NEWTON_STEPS_MAX, NewtonFit, maximise
from compute.studies.regression.outcome_cells import CountOutcomeCells, find_small_terms
from compute.studies.regression.terms import ModelTerm
from compute.studies.result import Figure, StudyResult
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid

COX_STEPS_MAX: Final = STRATA_STEPS_MAX + CHECK_STEPS_MAX + NEWTON_STEPS_MAX + 1
"""Of `fit_cox`. `assess_cox` takes one more."""
ASSESSMENTS: Final = ("concordance", "proportional_hazards")
"""For one that is left out, the fact NAME_omitted says why."""


@dataclass(frozen=True, slots=True)
class CoxFit:
    result: StudyResult
    assessable: tuple[CoxModel, NewtonFit] | None = None


def fit_cox(
    settings: SurvivalSettingsV2,
    follow_up: FollowUp,
    design: Design,
    events: int,
    study: StudyFacts,
    tolerance: float,
    weights: RowWeights | None,
) -> Asking[CoxFit]:
    """Fit the model, or pool the sites' own fits. tolerance: the largest gap within a tie.

    Raises Invalid: `model_disclosive`, `study_column_unfit`, `study_too_large`.
    """
    if not design.names:
        return CoxFit(StudyResult({}))
    strata = yield from find_strata(settings.strata, study)
    model = CoxModel(follow_up, design, tolerance, settings.start, strata, weights, settings.person)
    if settings.meta:
        own = SiteCoxModel(model, settings.robust)
        counted = yield from _count_persons(model, study)
        if settings.robust:
            units = "persons" if settings.person else "rows"
            mean = int(counted.get("persons") or study.rows) // (
                len(study.sites) - study.empty_sites
            )
            robust.warn_of_few(mean, f"{units} at an average site", study)
        pooled = yield from meta.pool_fits(own, settings.meta_method, study)
        return CoxFit(pooled.joined(StudyResult({}, counted)))
    checking = check_cox(model, settings.robust, events, study)
    facts, _ = yield from together(_count_persons(model, study), checking)
    if settings.robust and not settings.person:
        robust.warn_of_few(study.rows, "rows", study)
    fit = yield from maximise_cox(partial(SumPartialLikelihood, model), design, events)
    if isinstance(fit, StudyResult):
        return _without_assessment(fit.joined(tabulate_coding(design)), "the fit has not converged")
    estimates = yield from _estimate(model, fit, settings.robust)
    result = tabulate_estimates(design, estimates)
    warnings = explain_gaps(result.tables["coefficients"])
    if estimates.collinear and settings.strata:
        warnings.append("A term that is constant in each stratum is collinear, too.")
    result = result.joined(StudyResult({}, facts, warnings))
    if not fit.rank or fit.solver.rank < fit.rank:
        return _without_assessment(result, "a term has no finite estimate")
    # The test doubles the parameters, and its sums must not let anybody solve for single events.
    if events < max(study.rules.cohort_min, study.rules.cell_min * fit.rank):
        return _without_assessment(result, "there are too few events for the disclosure rules")
    return CoxFit(result, (model, fit))


def find_few_events(
    follow_up: FollowUp, design: Design, person: str | None, study: StudyFacts
) -> Asking[list[ModelTerm]]:
    """Find the terms with a level whose few events a standard error would show."""
    events = CountOutcomeCells(follow_up, False, person, study.rules.cell_min)
    return find_small_terms(events, design.terms, design, study)


def assess_cox(fit: CoxFit, survival: PooledSurvival) -> Asking[StudyResult]:
    """Add the concordance and the test of proportional hazards, which needs the life table."""
    if fit.assessable is None:
        return fit.result
    concordance, tests = yield from together(
        find_concordance(*fit.assessable), assess_proportionality(*fit.assessable, survival)
    )
    return fit.result.joined(concordance).joined(tests)


def _without_assessment(result: StudyResult, why: str) -> CoxFit:
    return CoxFit(result.joined(StudyResult({}, {f"{name}_omitted": why for name in ASSESSMENTS})))


def _count_persons(model: CoxModel, study: StudyFacts) -> Asking[dict[str, Figure]]:
    if model.person is None:
        return {}
    return {"persons": (yield from robust.count_persons(model.person, model.width, study))}


def _estimate(model: CoxModel, fit: NewtonFit, is_robust: bool) -> Asking[Estimates]:
    if not is_robust:
        return estimates_of(model.design, fit)
    total = yield SumCoxScores(model, tuple(map(float, fit.coefficients)))
    return estimates_of(model.design, fit, meat=robust.read_meat(total, model.width))


@dataclass(frozen=True, slots=True)
class SiteCoxModel:
    """The model that each site fits alone, for a meta-analysis."""

    TAG = "SiteCoxModel"

    model: CoxModel
    is_robust: bool

    @property
    def design(self) -> Design:
        return self.model.design

    def find_small_terms(self, study: StudyFacts) -> Asking[list[ModelTerm]]:
        return find_few_events(self.model.follow_up, self.design, self.model.person, study)

    def fit(self, study: StudyFacts) -> Asking[tuple[NewtonFit, Estimates]]:
        """Raises Invalid: `model_disclosive`, `model_not_converged`."""
        model = self.model
        events, *_ = yield CheckFollowUp(model.follow_up, len(study.sites))
        if events < study.rules.cell_min:
            raise Invalid("model_disclosive", "the site has too few events")
        yield from together(
            _count_persons(model, study), check_cox(model, self.is_robust, events, study)
        )
        fit = yield from maximise(partial(SumPartialLikelihood, model), model.width, events)
        return fit, (yield from _estimate(model, fit, self.is_robust))


def cox_discloses(settings: SurvivalSettingsV2, rules: DisclosureRules) -> str:
    """Tell a site's owner what the model shows to the other sites."""
    said = [meta.discloses(settings.meta_method, rules)] if settings.meta else _sums_seen(settings)
    if settings.person:
        said.append(
            "No identifier leaves, but the sites add up their persons, and those with several rows."
        )
    if settings.strata:
        said.append("The other sites see the levels of the strata, with their numbers of rows.")
    return " ".join(said)


def _sums_seen(settings: SurvivalSettingsV2) -> list[str]:
    said = [
        "They also see the sums of the Cox model, where a rare value can show a person. They may "
        "learn how many sites have such a row. They see sums of concordant pairs, and the model's "
        "sums weighted by time, which can tell when a person with a rare value had the event. "
        "For each level, they may see how many sites have rows that share a risk set, and the "
        "number of these rows if it is small."
    ]
    if settings.robust:
        said.append(robust.DISCLOSES)
    return said
