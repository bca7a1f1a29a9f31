"""What a study asks, in words, so that the owner of a site can judge it."""

from collections.abc import Sequence
from dataclasses import fields, is_dataclass
from typing import Any, Final

from compute.studies.cohort import describe_cohort, read_cohort, spell_column
from compute.studies.derived.expression import DerivedColumn
from compute.studies.derived.lineage import find_sources
from compute.studies.derived.wording import describe_derived, spell_derived
from compute.studies.registry import find_algorithm, find_kind, read_asked
from compute.studies.rounds.terms import disclose_rounds
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.types.studies import SubmitStudy

_COMPARED: Final = (
    "To find other units and codes, the sites see each other's rough medians and shares of "
    "frequent values, without names. Your site is named if it seems to have a code such as 999."
)
_REPEATS: Final = (
    "A flag leaves if any offered identifier of persons repeats, with its name only if the study "
    "uses it."
)


def describe_request(spec: SubmitStudy) -> dict[str, str]:
    """The texts are not escaped. A request that this program cannot read stays as it is."""
    try:
        algorithm, cohort = find_algorithm(spec.kind), read_cohort(spec.cohort)
        columns = algorithm.needs(asked := read_asked(spec)).columns
    except Invalid as fault:
        return {"settings": spec.settings, "cohort": spec.cohort, "unreadable": fault.message}
    words = _spell_fields(asked)
    if cohort.labels:
        words["labels"] = ", ".join(f"{label.column} as {label.text!r}" for label in cohort.labels)
    if cohort.accepted:
        words["accepted"] = ", ".join(cohort.accepted)
    if derived := cohort.derived:
        words["derived"] = " ".join(describe_definition(column, derived) for column in derived)
    read = "all on offer"
    if columns is not None:
        read = ", ".join(find_sources(derived, columns + cohort.sources))
    return words | {"columns_read": read, "cohort": describe_cohort(cohort)}


def describe_definition(column: DerivedColumn, derived: Sequence[DerivedColumn]) -> str:
    """One of these derived columns in plain words, with its sources and its exact definition."""
    sources = ", ".join(map(spell_column, find_sources(derived, [column.name])))
    return f"{describe_derived(column)}. It is made from {sources} by [{spell_derived(column)}]."


def describe_disclosure(spec: SubmitStudy, rules: DisclosureRules) -> str:
    """The most that its kind discloses under the rules of one site."""
    algorithm = find_algorithm(spec.kind)
    asked = read_asked(spec)
    said = algorithm.discloses(asked, rules)
    if checks := algorithm.checks_of(asked):
        said += f" {_COMPARED}" if checks.person else f" {_COMPARED} {_REPEATS}"
        if checks.person and checks.holds_back:
            said += " The sites add up the squares of how many rows each person has."
    if algorithm.plan_rounds:
        said += f" {disclose_rounds(spec, rules)}"
    if not (algorithm.has_model or find_kind(spec.kind.name).runs_app):
        return said
    publishes = getattr(asked, "publishes", False)
    record = "It gets no record on the chain, but they can pass it on."
    if publishes and rules.allows_publishing:
        record = "It may be published on the chain, with its weights, features, scores and any ε."
    elif publishes:
        record = "It is meant to be published, so the study ends without --allow-publishing."
    return f"{said} The submitter and all sites get the model. {record}"


def _spell_fields(asked: Any) -> dict[str, str]:
    return {f.name: _spell(value) for f in fields(asked) if (value := getattr(asked, f.name))}


def _spell(value: object) -> str:
    """A part of the settings can word itself, with `__str__`."""
    match value:
        case tuple():
            return str(getattr(value[0], "JOINED_BY", ", ")).join(map(_spell, value))
        case PretrainedBase():
            return value.title
        case _ if is_dataclass(value) and str(value) == repr(value):
            return ", ".join(map(" ".join, _spell_fields(value).items()))
        case _:
            return "yes" if value is True else str(value)
