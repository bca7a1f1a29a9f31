"""Which of the two values of an outcome is modelled."""

from collections.abc import Sequence
from dataclasses import dataclass

from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.descriptive.levels import Levels, find_levels, order_levels, refuse_merged
from compute.studies.outcomes import is_yes, known_positive, names_censoring
from compute.studies.regression.design import check_counts
from compute.studies.regression.terms import NUMERAL
from compute.studies.result import in_quotes
from compute.studies.rows import spell_level
from compute.studies.spelling import match_level
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted
from p2p_aios.tables.variables import means_missing


@dataclass(frozen=True, slots=True)
class ModelledValue:
    level: str
    rows: int
    alternative: str | None = None
    """The other level, if only their order has decided."""


def find_two_values(column: str, role: str, study: StudyFacts) -> Asking[Levels]:
    """role: the column in a message. Raises Invalid: `study_column_unfit`, `model_disclosive`."""
    refuse_merged(column, study)
    found = yield from find_levels(column, study, most=2)
    check_counts([found.rare], column, study)
    if len(found.names) != 2 or found.rare:
        raise Invalid("study_column_unfit", f"{role} needs the same two values at all sites")
    return order_levels(found, column, study)


def find_positive(
    column: str, wanted: str | None, study: StudyFacts, is_logistic: bool
) -> Asking[ModelledValue]:
    """Take the wanted value, the event of a known pair, or else the later value, with a warning.

    Raises Invalid: `study_column_unfit`, `study_events_unclear`, `model_disclosive`.
    """
    outcome = f"the logistic outcome {quoted(column)}" if is_logistic else quoted(column)
    role = outcome if is_logistic or wanted else f"the outcome {outcome} needs numbers, or else it"
    found = yield from find_two_values(column, role, study)
    levels, rows = found.names, dict(zip(found.names, found.counts, strict=True))
    if wanted or study.version == 1:
        level = _read_wanted(wanted or levels[1], levels, outcome)
        return ModelledValue(level, rows[level])
    event = known_positive(levels)
    if event is None:
        other, later = levels
        chances, turned = ("odds", "inverse ratios") if is_logistic else ("risks", "other value")
        said = (
            "are modelled, only because it has the higher code. For the"
            if found.is_coded and not means_missing(later)
            else "are modelled, only because it sorts last. For the"
        )
        study.warnings.append(
            f"The {chances} of {in_quotes(later)} in column {in_quotes(column)} {said} "
            f"{turned}, give --positive {in_quotes(other)}."
        )
        return ModelledValue(later, rows[later], other)
    if is_yes(event) and names_censoring(column):
        raise Invalid(
            "study_events_unclear",
            f"the name of {outcome} suggests that {quoted(event)} means no event; "
            f"say with --positive which value is modelled: {listed(levels)}",
        )
    return ModelledValue(event, rows[event])


def _read_wanted(wanted: str, levels: Sequence[str], outcome: str) -> str:
    number = {"true": "1", "false": "0"}.get(wanted.lower(), wanted)
    spellings = wanted, wanted.lower(), NUMERAL.fullmatch(number) and spell_level(float(number))
    for level in spellings:
        if level and (meant := match_level(level, levels)):
            return meant
    raise Invalid("study_column_unfit", f"--positive is no value of {outcome}: {listed(levels)}")
