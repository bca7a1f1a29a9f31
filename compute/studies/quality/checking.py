"""Runs the checks beside an algorithm's own steps, and acts on what they find."""

from collections.abc import Mapping
from dataclasses import replace
from decimal import Decimal
from typing import Final

from compute.studies.algorithm import (
    Asking,
    DataChecks,
    JointQuestion,
    StudyFacts,
    SumQuestion,
    relay,
    together,
)
from compute.studies.descriptive.codes import compare_codebooks
from compute.studies.quality.accepting import (
    ACCEPT_REPEATS,
    REPEATED_IDS,
    WARNING_VERSION_MAX,
    is_refused,
    refuse_columns,
)
from compute.studies.quality.differences import DIFFERENCES, OddSites, compare_columns
from compute.studies.quality.intervals import find_design_effect, widen_intervals
from compute.studies.quality.persons import Repeats, find_repeats
from compute.studies.result import StudyResult, in_quotes, list_names
from compute.studies.ring import layout_bytes, layout_values
from compute.studies.rounds.training import RunRounds
from compute.studies.training.doubts import NO_BETTER, is_no_better
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key

COLUMNS_MAX: Final = 2000
"""Only an array has more. With 64 sites, their votes take a third of a message."""
CAUSES_MAX: Final = 2
"""The differences that an error tells, since its length is limited."""
_ADVICE: Final = {
    "absent": "If it has another name, change that in the site's table, or with its --rename.",
    "type": "Look for words or value labels where other sites have numbers.",
    "empty": "Check the site's table, or leave the column out.",
    "units": "If so, the site must convert it in its table.",
    "codes": "If so, change them in the site's table, or with its --recode.",
    "missing_code": (
        "If so, empty these cells, or name the number with the site's --missing, unless it is a "
        "real value in another column."
    ),
    "unit": "Durations count as seconds, so the site must have seconds, or durations too.",
    "zone": "Its times would count as UTC, so the site must add the zone in its table.",
}
_SHIFTED_LABEL: Final = (
    "At {}, the label {} is much larger or smaller than elsewhere. That may be real, but check "
    "that all sites use the same units."
)


def with_checks(
    conducting: Asking[StudyResult], checks: DataChecks, study: StudyFacts, bytes_max: int
) -> Asking[StudyResult]:
    """End an algorithm with what the checks find, or add it to its warnings or to its error.

    They join its first two steps that have room for them, so they cost no step of their own.
    Raises Invalid: `sites_differ`, `persons_repeated`.
    """
    comparing = compare_columns(_choose_columns(checks, study), checks, study)
    beside = _ChecksBeside(comparing, checks, study, bytes_max)
    try:
        result = yield from relay(conducting, beside.join)
    except Invalid as fault:
        # After a refusal for lack of consent, nothing more may leave.
        if fault is beside.refusal or not beside.has_begun:
            raise
        yield from beside.finish()
        if not (causes := word_differences(beside.differences, study, checks.label)[:CAUSES_MAX]):
            raise
        why = f"{fault.message.removesuffix('.')}. This may be the cause: {' '.join(causes)}"
        raise Invalid(fault.code, why, *fault.traits, **fault.details) from None
    yield from beside.finish()
    beside.require_accepted()
    if beside.design_effect > 1:
        result = widen_intervals(result, beside.design_effect)
        if is_no_better(result.tables["metrics"]):
            study.warnings.append(NO_BETTER)
    return replace(result, warnings=[*beside.word(), *result.warnings])


def check_codebooks(column: str, checks: DataChecks | None, study: StudyFacts) -> Asking[None]:
    """Compare the labels of codes that count as numbers. Raises Invalid(`sites_differ`)."""
    findings = yield from compare_codebooks(column, study)
    if findings and checks and checks.refuses_differences and is_refused(column, study):
        raise refuse_columns([column], findings)
    study.warnings.extend(findings)


def refuse_differences(
    differences: Mapping[str, OddSites], checks: DataChecks, study: StudyFacts, more: str = ""
) -> Invalid | None:
    """Make the error for the columns that differ, are used, and are not accepted, if there are any.

    more: as for `refuse_columns`.
    """
    unused, refused = {*map(column_key, study.unused)}, {}
    for column, flagged in differences.items():
        odd = flagged | study.unlike.get(column_key(column), {})
        if odd and column_key(column) not in unused and is_refused(column, study):
            refused[column] = odd
    if not refused:
        return None
    return refuse_columns(refused, word_differences(refused, study, checks.label), more)


class _ChecksBeside:
    """The checks, while they wait for steps of the algorithm."""

    def __init__(
        self,
        comparing: Asking[dict[str, OddSites]],
        checks: DataChecks,
        study: StudyFacts,
        bytes_max: int,
    ) -> None:
        self._checks, self._study, self._bytes_max = checks, study, bytes_max
        self.design_effect = Decimal(1)
        self.has_begun = False
        self.differences: dict[str, OddSites] = {}
        self.repeats: Repeats | None = None
        self.refusal: Invalid | None = None
        # A column that a training leaves out may differ, so its choice comes first.
        self._awaits_inputs = checks.holds_back and checks.columns is None
        self._asking = together(comparing, self._check_persons())
        self._question: SumQuestion | None = next(self._asking, None)

    def join(self, question: SumQuestion) -> Asking[list[int]]:
        """Ask a question of the algorithm, with that of the checks if both fit into a message."""
        if isinstance(question, RunRounds):  # They share no step, and their start sees all checks.
            yield from self.finish()
            self.require_accepted()
            return (yield question)
        if self._question is None and (self._study.inputs or not self._awaits_inputs):
            self.require_accepted()
        parts = question.parts if isinstance(question, JointQuestion) else (question,)
        joint = self._question and JointQuestion((*parts, self._question))
        if joint is None or layout_bytes(joint.layout) > self._bytes_max:
            return (yield question)
        total, count = (yield joint), layout_values(question.layout)
        self._advance(total[count:])
        return total[:count]

    def finish(self) -> Asking[None]:
        while self._question is not None:
            self._advance((yield self._question))

    def require_accepted(self) -> None:
        """Raise the refusal for all that the ended checks have found, if there is one."""
        checks, study, of_persons = self._checks, self._study, ""
        if study.version <= WARNING_VERSION_MAX:
            return
        if self.repeats and checks.refuses_repeats and REPEATED_IDS not in study.accepted:
            of_persons = _refuse_repeats(self.repeats, checks)
        if checks.refuses_differences:
            self.refusal = refuse_differences(self.differences, checks, study, of_persons)
        if of_persons and not self.refusal:
            self.refusal = Invalid("persons_repeated", of_persons)
        if self.refusal:
            raise self.refusal

    def word(self) -> list[str]:
        warnings = word_differences(self.differences, self._study, self._checks.label)
        if self.repeats:
            warnings.append(_word_repeats(self.repeats, self._checks))
        return warnings

    def _check_persons(self) -> Asking[None]:
        checks, study = self._checks, self._study
        if not checks.person:
            self.repeats = yield from find_repeats(study)
        elif checks.holds_back and study.version > WARNING_VERSION_MAX:
            self.design_effect = yield from find_design_effect(checks.person, study)

    def _advance(self, total: list[int]) -> None:
        self.has_begun = True
        try:
            self._question = self._asking.send(total)
        except StopIteration as end:
            self._question = None
            self.differences, _ = end.value
            self._study.checked.extend(self.word())


def _choose_columns(checks: DataChecks, study: StudyFacts) -> list[str]:
    keys = {*map(column_key, study.kinds if checks.columns is None else checks.columns)}
    keys -= {*map(column_key, (*checks.ignored, checks.person or ""))}
    return sorted(column for column in study.kinds if column_key(column) in keys)[:COLUMNS_MAX]


def word_differences(
    differences: Mapping[str, OddSites], study: StudyFacts, label: str | None
) -> list[str]:
    """Write one warning for all columns that differ at the same sites in the same way."""
    unused = {*map(column_key, study.unused)}
    filled = {site for c in study.kinds for site in study.sites_with(c, "number", "text", "date")}
    alike: dict[tuple[str, tuple[str, ...]], list[str]] = {}
    of_label = []
    for column, flagged in differences.items():
        if column_key(column) in unused:
            continue
        odd = flagged | {
            site: "empty" for site in study.sites_with(column, "empty") if site in filled
        }
        for difference in _ADVICE:
            sites = tuple(sorted(site for site in odd if odd[site] == difference))
            if sites and difference == "units" and column_key(column) == column_key(label or ""):
                of_label.append(_SHIFTED_LABEL.format(list_names(sites), in_quotes(column)))
            elif sites:
                alike.setdefault((difference, sites), []).append(column)
    return of_label + [
        f"At {list_names(sites)}, {'each of the columns' if columns[1:] else 'column'} "
        f"{list_names(columns)} {DIFFERENCES[difference]}. {_ADVICE[difference]}"
        for (difference, sites), columns in alike.items()
    ]


def _name_repeats(repeats: Repeats, most: int = 8) -> str:
    sites = list_names(repeats.sites, most) or "one site or more"
    if repeats.columns:
        return f"At {sites}, the identifier {list_names(repeats.columns, most)} repeats."
    return f"At {sites}, an identifier of persons repeats; the table's owner is told which."


def _refuse_repeats(repeats: Repeats, checks: DataChecks) -> str:
    harm = "the scores too good" if checks.holds_back else "intervals and p-values wrong"
    way = "Choose one row for each person with --where."
    if checks.holds_back or checks.can_cluster:
        way = "Name its column with --person, or choose one row for each person with --where."
    return (
        f"{_name_repeats(repeats, 2)} Several rows of one person would make {harm}. {way} If the "
        f"rows are independent, give {ACCEPT_REPEATS}."
    )


def _word_repeats(repeats: Repeats, checks: DataChecks) -> str:
    said = _name_repeats(repeats)
    if checks.holds_back:
        return (
            f"{said} A person's rows can be both learned and held back, which makes the scores too "
            "good. Name the column with --person."
        )
    advice = "Choose one row for each person, as with --where."
    if checks.can_cluster:
        advice += " Or name the identifier with --person, for errors that allow for several rows."
    return (
        f"{said} Each row counts as a person of its own, so counts are too high, and intervals and "
        f"p-values can be wrong. {advice}"
    )
