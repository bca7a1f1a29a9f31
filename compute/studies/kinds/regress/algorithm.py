"""Linear, logistic and Poisson regression: pooled, with a random intercept, or site by site."""

from dataclasses import replace
from typing import Final

from compute.studies.algorithm import (
    Algorithm,
    Asking,
    DataChecks,
    Repeatability,
    StudyFacts,
    together,
)
from compute.studies.kinds.regress.fitting import FIT_STEPS_MAX, RegressionModel
from compute.studies.kinds.regress.measures import judge_fit
from compute.studies.kinds.regress.options import RegressOptions
from compute.studies.kinds.regress.preparing import PreparedModel, prepare
from compute.studies.kinds.regress.settings import RegressSettingsV2, make_settings, needs
from compute.studies.meta import api as meta
from compute.studies.mixed import api as mixed
from compute.studies.propensity import weights as propensity
from compute.studies.regression import outcome_cells as cells
from compute.studies.regression import robust
from compute.studies.regression.design import DESIGN_STEPS_MAX
from compute.studies.regression.estimates import tabulate_estimates
from compute.studies.regression.irls import SumIrls, weigh_rows
from compute.studies.regression.knots import spline_discloses
from compute.studies.result import StudyResult, in_quotes
from compute.studies.rules import DisclosureRules
from p2p_aios.types.studies import StudyKind

_OF_LIKELIHOOD: Final = ("log_likelihood", "aic", "aic_with_variance")
_OF_RESIDUALS: Final = (
    "r_squared",
    "r_squared_adjusted",
    "residual_deviation",
    "deviance",
    "dispersion",
)


def conduct(settings: RegressSettingsV2, study: StudyFacts) -> Asking[StudyResult]:
    if settings.meta:
        meta.require_consent(settings.meta_method, study.rules)
    preparing = prepare(settings.plain, study)
    if settings.random_intercept:
        _, prepared = yield from together(mixed.check_sites(study), preparing)
    else:
        prepared = yield from preparing
    if not settings.meta:  # There, each site judges its own cells.
        small = yield from cells.find_small_in_regression(prepared.question, settings.person, study)
        cells.refuse_small(small, settings.person, study)
    if settings.random_intercept:
        result = yield from mixed.fit_mixed(prepared.question, settings.family == "logistic", study)
    else:
        result = yield from _fit_fixed(settings, prepared, study)
    of_outcome = StudyResult({}, prepared.facts, _advise_on_risks(settings, prepared))
    return meta.hide_events(result.joined(of_outcome))


def _fit_fixed(
    settings: RegressSettingsV2, prepared: PreparedModel, study: StudyFacts
) -> Asking[StudyResult]:
    question, balance = prepared.question, StudyResult({})
    if settings.propensity:
        weights, balance = yield from propensity.fit_propensity(settings.propensity, study)
        question = weigh_rows(question, weights)
    model = RegressionModel(question, settings.robust, settings.person)
    if settings.meta:
        return (yield from _fit_each_site(model, settings, study)).joined(balance)
    fit, estimates = yield from model.fit(study)
    hidden, notes = hide_intercepts(question, study.rules)
    if not hidden and (yield from _has_small_site(question, settings.person, study)):
        hidden = len(question.design.intercepts)
        notes = ["The sites' intercepts are not shown: one would give a small count of outcomes."]
    measures = _choose_measures(judge_fit(prepared, fit, study.rows), settings, prepared)
    result = tabulate_estimates(model.design, estimates, hidden).joined(measures).joined(balance)
    return replace(result, warnings=[*result.warnings, *notes])


def _fit_each_site(
    model: RegressionModel, settings: RegressSettingsV2, study: StudyFacts
) -> Asking[StudyResult]:
    count, units = study.rows, "rows"
    if settings.person:
        count = yield from robust.count_persons(settings.person, len(model.design.names), study)
        study.facts["persons"], units = count, "persons"
    if settings.robust:
        sites = len(study.sites) - study.empty_sites
        robust.warn_of_few(count // sites, f"{units} at an average site", study)
    return (yield from meta.pool_fits(model, settings.meta_method, study, settings.formula.outcome))


def _has_small_site(question: SumIrls, person: str | None, study: StudyFacts) -> Asking[bool]:
    """Tell whether a site with an intercept of its own has a small count of the outcome."""
    whole = cells.count_outcome(question, person, study)
    if not (question.settings.site_intercepts and whole.outcome and cells.checks_outcome(study)):
        return False
    (sites,) = yield cells.FlagSmallOutcome(whole)
    return sites > 0


def hide_intercepts(question: SumIrls, rules: DisclosureRules) -> tuple[int, list[str]]:
    """Count the first coefficients that a result must not have, and say why."""
    if not question.settings.site_intercepts or rules.allows_site_figures:
        return 0, []
    note = "The sites' intercepts are not shown: not all sites allow their own figures."
    return len(question.design.intercepts), [note]


def _choose_measures(
    judged: StudyResult, settings: RegressSettingsV2, prepared: PreparedModel
) -> StudyResult:
    """Leave out the measures of fit that rest on an assumption which the study does not make."""
    facts, warnings = dict(judged.facts), list(judged.warnings)
    if settings.family == "linear" and isinstance(aic := facts.get("aic"), float):
        facts["aic_with_variance"] = aic + 2
    if settings.family == "poisson":
        advised = [f"{overdispersion} --robust allows for that." for overdispersion in warnings]
        warnings = [] if settings.robust else advised
    invalid: tuple[str, ...] = _OF_LIKELIHOOD if settings.person else ()
    if settings.propensity or (settings.robust and prepared.positive and settings.can_give_risks):
        invalid = _OF_LIKELIHOOD + _OF_RESIDUALS
    return StudyResult({}, {name: facts[name] for name in facts if name not in invalid}, warnings)


def _advise_on_risks(settings: RegressSettingsV2, prepared: PreparedModel) -> list[str]:
    if not settings.can_give_risks:
        return []
    outcome = f"The outcome {in_quotes(settings.formula.outcome.column)}"
    measures = "risk ratios" if settings.family == "poisson" else "risk differences"
    if prepared.codes and settings.robust:
        low, high = prepared.codes
        return [
            f"{outcome} has only the values {low} and {high}, which were taken as numbers. For "
            f"{measures}, name the event with --positive."
        ]
    if not prepared.positive or settings.robust:
        return []
    advice = f"For {measures} with valid ones, give --robust."
    if settings.random_intercept:
        advice = "Consider --family logistic."
    return [f"{outcome} has two values, so the intervals of this family can be wrong. {advice}"]


def _discloses(settings: RegressSettingsV2, rules: DisclosureRules) -> str:
    said = ["The other sites see the sums of products of all terms and the outcome."]
    if rules.cell_min > 1:
        said.append(cells.DISCLOSES)
        said.append(
            "A fit in which one row has nearly all the leverage or weight gives no result. By "
            "then the other sites have seen its sums, and how many sites have such a row."
        )
    said.append(
        "If a person has a rare value of a term, the sums or coefficients can show that person's "
        "outcome. So can many regressions on the same few rows."
    )
    if settings.formula.offsets:
        said.append("An offset can show the largest value of its column.")
    said.append(spline_discloses(settings.all_terms, rules))
    if settings.propensity:
        said.append(propensity.DISCLOSES)
    if settings.meta:
        said.append(meta.discloses(settings.meta_method, rules))
    elif settings.robust:
        said.append(robust.DISCLOSES)
    if settings.person:
        said.append(robust.DISCLOSES_PERSONS)
    if settings.random_intercept:
        said.append(mixed.discloses(rules))
    return " ".join(filter(None, said))


def _own_consent(settings: RegressSettingsV2) -> str:
    if settings.random_intercept:
        return mixed.OWN_CONSENT
    return meta.OWN_CONSENT if settings.meta else ""


ALGORITHM: Final = Algorithm(
    StudyKind("regress", 5),
    RegressSettingsV2,
    make_settings,
    needs,
    conduct,
    steps_max=3 + DESIGN_STEPS_MAX + propensity.PROPENSITY_STEPS_MAX + FIT_STEPS_MAX,
    discloses=_discloses,
    options=RegressOptions,
    checks=lambda settings: DataChecks(
        person=settings.person, can_cluster=not settings.random_intercept
    ),
    title="a regression",
    repeats=Repeatability.ALWAYS,
    terms=lambda settings: settings.all_terms,
    concerns=meta.find_concerns,
    own_consent=_own_consent,
    shows_own_sums=lambda settings: settings.random_intercept,
    usual_steps=lambda settings: 35 if settings.propensity else 20,
)
