"""What is needed to verify the stored studies of earlier versions of `regress`."""

from dataclasses import replace
from typing import Any, Final

from compute.studies.algorithm import Algorithm, Asking, StudyFacts
from compute.studies.kinds.regress import algorithm
from compute.studies.kinds.regress.fitting import RegressionModel
from compute.studies.kinds.regress.measures import judge_fit
from compute.studies.kinds.regress.preparing import prepare
from compute.studies.kinds.regress.settings import model_columns
from compute.studies.regression.estimates import tabulate_coefficients
from compute.studies.regression.irls import RegressSettings
from compute.studies.result import StudyResult
from compute.studies.rows import RowNeeds

_NEWEST: Final[Algorithm[Any]] = algorithm.ALGORITHM


def needs(settings: RegressSettings) -> RowNeeds:
    columns = model_columns(settings)
    return RowNeeds(columns, columns)


def conduct(settings: RegressSettings, study: StudyFacts) -> Asking[StudyResult]:
    prepared = yield from prepare(settings, study)
    fit, estimates = yield from RegressionModel(prepared.question).fit(study)
    hidden, notes = algorithm.hide_intercepts(prepared.question, study.rules)
    table, warnings = tabulate_coefficients(prepared.question.design, estimates, hidden)
    judged = judge_fit(prepared, fit, study.rows)
    return StudyResult({"coefficients": table}, judged.facts, [*warnings, *judged.warnings, *notes])


VERSIONS: Final = {
    1: replace(_NEWEST, settings=RegressSettings, needs=needs, conduct=conduct, steps_max=95),
    2: _NEWEST,
    3: _NEWEST,
    4: _NEWEST,
}
