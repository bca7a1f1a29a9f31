"""Curves of survival or cumulative incidence, their tests, and a Cox model stratified by site."""

from collections.abc import Iterable
from typing import Final

from compute.studies.algorithm import (
    Algorithm,
    Asking,
    DataChecks,
    Repeatability,
    StudyFacts,
    together,
)
from compute.studies.descriptive.levels import LEVEL_STEPS_MAX
from compute.studies.kinds.survival import cox_model, ties
from compute.studies.kinds.survival.cox_strata import split_strata
from compute.studies.kinds.survival.curves import CURVE_STEPS_MAX, estimate_curves
from compute.studies.kinds.survival.episodes import check_episodes
from compute.studies.kinds.survival.follow_up import (
    CompetingFollowUp,
    FollowUp,
    find_outcomes,
    is_among,
    name_outcomes,
    read_follow_up,
    require_clear_event,
)
from compute.studies.kinds.survival.options import SurvivalOptions
from compute.studies.kinds.survival.settings import SurvivalSettings, SurvivalSettingsV2, read_times
from compute.studies.meta import api as meta
from compute.studies.options import as_tuple
from compute.studies.propensity import weights as propensity
from compute.studies.regression.design import DESIGN_STEPS_MAX, Design, plan_design
from compute.studies.regression.formula import parse_terms
from compute.studies.regression.knots import spline_discloses
from compute.studies.regression.outcome_cells import DISCLOSES, refuse_small
from compute.studies.regression.terms import (
    CATEGORY,
    WITH_REFERENCE,
    Factor,
    ModelTerms,
    categories_of,
    check_width,
    columns_of,
)
from compute.studies.result import StudyResult
from compute.studies.rows import RowNeeds, distinct_columns
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted
from p2p_aios.types.studies import StudyKind

LIFE_TABLE_DISCLOSES: Final = (
    "The other sites see the time of every event, with its group, and how many rows are "
    "censored between these times. Whoever knows when a person left the study can tell "
    "whether it was by the event."
)
_CATEGORIES: Final = (CATEGORY, *WITH_REFERENCE)


def make_settings(options: SurvivalOptions) -> SurvivalSettingsV2:
    """Read the options.

    Raises Invalid: `formula_malformed`, `study_events_unclear`, `study_malformed`,
    `study_too_large`.
    """
    text, strata = split_strata(" + ".join(as_tuple(options.adjust)))
    terms, group = parse_terms(text) if text else (), None
    if by := options.by:
        coded = (f for term in terms for f in term if f.column == by and f.form in _CATEGORIES)
        group = next(coded, Factor(by, CATEGORY))
        recoded = (tuple(group if f == Factor(by) else f for f in term) for term in terms)
        terms = tuple(dict.fromkeys([(group,), *recoded]))
    times, competing = options.times, _as_texts(options.competing)
    value = None if options.event_value is None else str(options.event_value)
    require_clear_event(options.event, value)
    settings = SurvivalSettingsV2(
        time=options.time,
        event=options.event,
        event_value="1" if competing and value is None else value,
        by=group,
        terms=terms,
        times=_as_texts(times.replace(",", " ").split() if isinstance(times, str) else times),
        start=options.start,
        strata=strata,
        competing=competing,
        robust=bool(options.robust or options.person or options.propensity),
        person=options.person,
        propensity=propensity.parse_propensity(options.propensity) if options.propensity else None,
        meta=options.meta,
        meta_method=options.meta_method,
    )
    needs(settings)
    return settings


def _as_texts(values: Iterable[object] | float | None) -> tuple[str, ...]:
    if isinstance(values, Iterable) and not isinstance(values, str):
        return tuple(map(str, values))
    return () if values is None else (str(values),)


def common_needs(settings: SurvivalSettings) -> RowNeeds:
    """Check the settings that all versions have."""
    read_times(settings)
    check_width(len(settings.terms))
    columns = (settings.time, settings.event, *columns_of(settings.terms))
    if len(set(columns)) < len(columns):
        raise Invalid("study_malformed", "time and event need two columns that no term uses")
    if (by := settings.by) and (by.form not in _CATEGORIES or (by,) not in settings.terms):
        raise Invalid("study_malformed", "the groups must be a category among the terms")
    return RowNeeds(columns, columns, settings.time if settings.terms else None)


def needs(settings: SurvivalSettingsV2) -> RowNeeds:
    common = common_needs(settings)
    _check_options(settings)
    outcome, columns = (settings.time, settings.event), list(common.complete)
    weighing = propensity.propensity_columns(settings.propensity) if settings.propensity else ()
    if weighing and column_key(weighing[0]) not in map(column_key, columns_of(settings.terms)):
        why = f"the treatment {quoted(weighing[0])} of --propensity must be in --by or --adjust"
        raise Invalid("study_malformed", why)
    for option, names, taken in (
        ("--start", as_tuple(settings.start), outcome),
        ("--propensity", weighing, outcome),
        ("strata()", settings.strata, (*outcome, *([settings.by.column] if settings.by else []))),
        ("--person", as_tuple(settings.person), columns),
    ):
        for name in names:
            if column_key(name) in map(column_key, taken):
                why = f"{option} cannot use column {quoted(name)}, which has another part"
                raise Invalid("study_malformed", why)
        columns += names
    read = distinct_columns(columns)
    levels = (*categories_of(_all_terms(settings)), *settings.strata, *as_tuple(settings.person))
    times = (settings.time, *as_tuple(settings.start))
    return RowNeeds(read, read, common.descending, categories=levels, elapsed=times)


def _check_options(settings: SurvivalSettingsV2) -> None:
    meta.check_method(settings.meta, settings.meta_method)
    value = settings.event_value
    if settings.competing and (value is None or is_among(value, settings.competing)):
        raise Invalid("study_malformed", "--competing needs an --event-value that differs from it")
    if (settings.person or settings.propensity) and not settings.robust:
        raise Invalid("study_malformed", "--person and --propensity need robust errors")
    of_model = {
        "--propensity": settings.propensity,
        "--robust": settings.robust and not settings.person,
        "--meta": settings.meta,
        "strata()": settings.strata,
    }
    for option, is_given in of_model.items():
        if is_given and not settings.terms:
            why = f"{option} is for the Cox model, which needs --by or a term in --adjust"
            raise Invalid("study_malformed", why)


def conduct(settings: SurvivalSettingsV2, study: StudyFacts) -> Asking[StudyResult]:
    if settings.meta:
        meta.require_consent(settings.meta_method, study.rules)
    (follow_up, events, notes), design, outcomes, tolerance, weighted = yield from together(
        read_follow_up(
            settings.time, settings.event, settings.event_value, study, settings.competing
        ),
        plan_design(settings.terms, study),
        find_outcomes(settings.event, study),
        ties.find_tolerance(settings.time),
        _weigh(settings, study),
    )
    weights, balance = weighted
    value = follow_up.event_value
    ends = CompetingFollowUp(settings.time, settings.event, value, settings.competing)
    has_curves, cautions = yield from check_episodes(settings, ends, study, tolerance)
    can_compare = yield from _check_events(settings, follow_up, design, study)
    groups = dict(design.levels)[settings.by] if settings.by else ("all",)
    estimating = estimate_curves(settings, ends, groups, study, tolerance, has_curves, can_compare)
    if settings.terms and can_compare:
        fitting = cox_model.fit_cox(settings, follow_up, design, events, study, tolerance, weights)
        curves, fit = yield from together(estimating, fitting)
        survival = [(line.time, float(line.estimate)) for line in curves.pooled if line.events]
        model = yield from cox_model.assess_cox(fit, survival)
    else:
        curves, model = (yield from estimating), StudyResult({})
    censored = curves.pooled[-1].after.censored
    named, doubts = name_outcomes(ends, outcomes, censored, study)
    facts = {"event_value": value, "references": design.references, **named}
    result = StudyResult({}, facts, [*notes, *doubts, *cautions])
    return result.joined(curves.result).joined(model).joined(balance)


def _check_events(
    settings: SurvivalSettingsV2, follow_up: FollowUp, design: Design, study: StudyFacts
) -> Asking[bool]:
    """Tell whether tests and hazard ratios would keep the few events of a level hidden.

    Curves hide them, so --by alone still gets these. Raises Invalid(`model_disclosive`).
    """
    small = yield from cox_model.find_few_events(follow_up, design, settings.person, study)
    if settings.meta:  # Each site judges its own fit, but the groups are also tested together.
        small = [term for term in small if term == (settings.by,)]
    if not small:
        return True
    if settings.terms != ((settings.by,),):
        refuse_small(small, settings.person, study)
    study.warnings.append(
        "The groups have no test and no hazard ratio, since these would show a small count of "
        "events. To compare them, merge groups with fct_collapse() in --derive."
    )
    return False


def _weigh(
    settings: SurvivalSettingsV2, study: StudyFacts
) -> Asking[tuple[propensity.PropensityWeights | None, StudyResult]]:
    if not settings.propensity:
        return None, StudyResult({})
    return (yield from propensity.fit_propensity(settings.propensity, study))


def _all_terms(settings: SurvivalSettingsV2) -> ModelTerms:
    return (*settings.terms, *(settings.propensity.terms if settings.propensity else ()))


def _discloses(settings: SurvivalSettingsV2, rules: DisclosureRules) -> str:
    said = [LIFE_TABLE_DISCLOSES]
    if settings.competing:
        said.append("The same holds for competing events.")
    if settings.start:
        said.append("They see how many rows enter between these times.")
    if settings.start or settings.person:
        said.append("They learn at how many sites a person's rows or events repeat.")
    if settings.by:
        said.append("They see the sums of the log-rank test within sites.")
    if settings.terms:
        said.append(cox_model.cox_discloses(settings, rules))
        said.append(DISCLOSES if rules.cell_min > 1 else "")
    if settings.propensity:
        said.append(propensity.DISCLOSES)
    said.append(spline_discloses(_all_terms(settings), rules))
    said.append(
        "They see the mean and variance of all times, and the count of each value of the event's "
        "column. The result names its common values."
    )
    if rules.cell_min == 1:
        said.append("Its curves show the exact time and the group of every event.")
    else:
        said.append(
            f"Its curves step after {rules.cell_min} or more events, which shows the time of the "
            "last of them, nearly or exactly. A median and the ends of its interval are the "
            "exact times of single persons."
        )
    return " ".join(filter(None, said))


ALGORITHM: Final = Algorithm(
    StudyKind("survival", 5),
    SurvivalSettingsV2,
    make_settings,
    needs,
    conduct,
    steps_max=max(2 * LEVEL_STEPS_MAX + 3, DESIGN_STEPS_MAX, propensity.PROPENSITY_STEPS_MAX)
    + 2  # check_episodes, _check_events
    + max(cox_model.COX_STEPS_MAX, CURVE_STEPS_MAX)
    + 1,  # assess_cox
    discloses=_discloses,
    options=SurvivalOptions,
    checks=lambda settings: DataChecks(
        event=settings.event, person=settings.person, can_cluster=True
    ),
    title="a survival analysis",
    repeats=Repeatability.ALWAYS,
    terms=_all_terms,
    concerns=meta.find_concerns,
    own_consent=lambda settings: meta.OWN_CONSENT if settings.meta else "",
)
