"""Version 1 of `regress`, for the studies and sites of release 0.13.0."""

from typing import Final

from compute.studies.algorithm import Algorithm, Asking, Repeatability, StudyFacts
from compute.studies.kinds.regress import algorithm
from compute.studies.kinds.regress import settings as newest
from compute.studies.kinds.regress.fitting import RegressionModel
from compute.studies.kinds.regress.measures import judge_fit
from compute.studies.kinds.regress.options import RegressOptions
from compute.studies.kinds.regress.preparing import prepare
from compute.studies.regression.estimates import tabulate_coefficients
from compute.studies.regression.formula import require_first_version
from compute.studies.regression.irls import RegressSettings
from compute.studies.result import StudyResult
from compute.studies.rows import RowNeeds
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind


def make_settings(options: RegressOptions) -> RegressSettings:
    """Read the options. Raises Invalid(`study_malformed`) for those of later versions."""
    asked = newest.make_settings(options)
    if asked.additions:
        why = f"{asked.additions[0]} needs a release after 0.13.0 at every site"
        raise Invalid("study_malformed", why)
    model = asked.formula
    typed = f"{options.formula} {options.offset or ''}"
    require_first_version([(model.outcome,), *model.terms, model.offsets], typed)
    needs(asked.plain)
    return asked.plain


def needs(settings: RegressSettings) -> RowNeeds:
    model, columns = settings.formula, newest.model_columns(settings)
    if settings.positive is not None and settings.family != "logistic":
        raise Invalid("study_malformed", "--positive needs --family logistic")
    require_first_version([(model.outcome,), *model.terms, model.offsets], None)
    return RowNeeds(columns, columns)


def conduct(settings: RegressSettings, study: StudyFacts) -> Asking[StudyResult]:
    prepared = yield from prepare(settings, study)
    fit, estimates = yield from RegressionModel(prepared.question).fit(study)
    hidden, notes = algorithm.hide_intercepts(prepared.question, study.rules)
    table, warnings = tabulate_coefficients(prepared.question.design, estimates, hidden)
    judged = judge_fit(prepared, fit, study.rows)
    return StudyResult({"coefficients": table}, judged.facts, [*warnings, *judged.warnings, *notes])


def _discloses(settings: RegressSettings, _rules: DisclosureRules) -> str:
    said = [
        "The other sites see the sums of products of all terms.",
        "If one person alone has a value of a term, the coefficients can show that person's "
        "outcome. So can many regressions on the same few rows.",
    ]
    if settings.formula.offsets:
        said.append("An offset can show the largest value of its column.")
    return " ".join(said)


ALGORITHM: Final = Algorithm(
    StudyKind("regress", 1),
    RegressSettings,
    make_settings,
    needs,
    conduct,
    steps_max=95,
    discloses=_discloses,
    options=RegressOptions,
    title=algorithm.ALGORITHM.title,
    repeats=Repeatability.ALWAYS,
    terms=lambda settings: settings.formula.terms,
)
