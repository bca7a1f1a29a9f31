"""Adds a standing rule, and finds what its owner may have overlooked."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from compute.contributor.approval.desk import RequestDesk
from compute.contributor.approval.fingerprints import fingerprint_of_key
from compute.contributor.approval.request import TASK_REQUEST, RequestParty, name_study_request
from compute.contributor.approval.standing import StandingRule
from compute.contributor.log.store import SiteLog
from compute.studies.registry import KINDS
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import escape

if TYPE_CHECKING:
    from compute.studies.cohort import Cohort


def list_rule_kinds() -> set[str]:
    """The kinds of request that a rule can name."""
    return {TASK_REQUEST, *(name_study_request(kind.name) for kind in KINDS)}


def add_rule(folder: Path, rule: StandingRule, definitions: Sequence[str] = ()) -> list[str]:
    """Store a rule whose cohorts are as the owner has typed them. Returns lines of warnings.

    definitions: the texts of `--derive`.
    Raises Invalid: `where_malformed`, `study_malformed`, and as `RequestDesk.add_rule`.
    """
    from compute.contributor.approval.definitions import list_allowed
    from compute.studies.cohort import describe_cohort
    from compute.studies.derived.expression import DerivedColumn
    from compute.studies.derived.lineage import find_sources
    from compute.studies.derived.parsing import parse_definition

    desk, conditions = RequestDesk(folder), [_parse_cohort(text) for text in rule.cohorts]
    cohorts = tuple(dict.fromkeys(map(describe_cohort, conditions)))
    parsed = map(parse_definition, dict.fromkeys(definitions))
    derived = [entry for entry in parsed if isinstance(entry, DerivedColumn)]  # Labels are free.
    desk.add_rule(replace(rule, cohorts=cohorts, derived=list_allowed(derived)))
    tested = [name for condition in conditions for name in condition.columns]
    read = find_sources(derived, [*tested, *(column.name for column in derived)])
    return [
        *_warn_of_unconfirmed(desk, rule.submitters),
        *_warn_of_unlisted(folder, [*rule.tables, *rule.columns, *read]),
    ]


def _parse_cohort(text: str) -> "Cohort":
    """Raises Invalid(`where_malformed`)."""
    from compute.studies.cohort import ALL_ROWS, Cohort, parse_where

    if " ".join(text.lower().split()) == ALL_ROWS:
        return Cohort()
    advice = f'--cohort takes "{ALL_ROWS}", or a condition such as "age >= 65"'
    if not text.strip():
        raise Invalid("where_malformed", advice)
    try:
        return parse_where(text)
    except Invalid as fault:
        raise Invalid(fault.code, f"{advice}. {fault.message.replace('--where', 'It')}") from None


def _warn_of_unconfirmed(desk: RequestDesk, submitters: Sequence[RequestParty]) -> Iterator[str]:
    """The key of a name comes from a node, whose operator can invent a researcher."""
    known = desk.known()
    for party in submitters:
        if party.name and not known.has_confirmed(party):
            yield from (
                f"you have not confirmed {escape(party.name)}. Call them: `aios key show` must "
                "give them this fingerprint, or else remove the rule:",
                f"  {fingerprint_of_key(party.address)}",
            )


def _warn_of_unlisted(folder: Path, names: list[str]) -> Iterator[str]:
    """By the latest description in the log, which reads `table (column, column); table (...)`."""
    if names and (log := SiteLog(folder)).path.exists():
        ((_, offered),) = log.run(
            "SELECT max(entry), detail FROM entries WHERE kind = 'DescribeSite'"
        )
        for name in names if offered else ():
            if not re.search(rf"(?i)(^|\(|[,;] ){re.escape(name)}(,|\)| \()", offered):
                yield f"is {name!r} mistyped? The site lists: {escape(offered)}"
