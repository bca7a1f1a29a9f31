"""`--accept`: the findings of the checks with which a study goes on. All others end it."""

import shlex
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

from compute.studies.algorithm import StudyFacts
from compute.studies.cohort import COHORT_BYTES_MAX, read_cohort
from compute.studies.result import in_quotes, list_names
from compute.studies.rows import RowNeeds
from compute.studies.sealing import REASON_BYTES
from compute.studies.settings import write_settings
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key

REPEATED_IDS: Final = "repeated-ids"
"""In place of a column, this says that rows are independent although an identifier repeats."""
ACCEPT_REPEATS: Final = f"--accept {REPEATED_IDS}"
EMPTY_SITES: Final = "empty-sites"
"""In place of a column, this says that a site may have no rows for the study."""
WARNING_VERSION_MAX: Final = 4
"""Up to this version of an algorithm, no finding ends a study."""
_MESSAGE_BYTES_MAX: Final = REASON_BYTES - 64
"""A site seals a refusal together with its code."""
_NAMES_BYTES_MAX: Final = 300


def add_accepted(cohort: str, accept: object, needs: RowNeeds) -> str:
    """Add the names of `--accept` to `SubmitStudy.cohort`. Raises Invalid(`study_malformed`)."""
    if accept is None:
        return cohort
    names = [accept] if isinstance(accept, str) else accept
    if not isinstance(names, Collection) or not all(isinstance(n, str) and n for n in names):
        why = f"--accept takes names of columns, {REPEATED_IDS} or {EMPTY_SITES}"
        raise Invalid("study_malformed", why)
    if not names:
        return cohort
    if needs.app:
        raise Invalid("study_malformed", "--accept needs a table, but an app reads its own data")
    text = write_settings(replace(read_cohort(cohort), accepted=tuple(sorted(set(names)))))
    if len(text.encode(errors="replace")) > COHORT_BYTES_MAX:
        why = "--accept is too long; a name such as 'gene_*' stands for all that begin so"
        raise Invalid("study_malformed", why)
    return text


def is_accepted(column: str, accepted: Sequence[str]) -> bool:
    """Whether the request names this column. A last `*` of a name stands for any ending."""
    key = column_key(column)
    return any(
        key == column_key(name) or (name.endswith("*") and key.startswith(column_key(name[:-1])))
        for name in accepted
    )


def is_refused(column: str, study: StudyFacts) -> bool:
    """Whether a finding about this column ends the study. Otherwise it is a warning."""
    return study.version > WARNING_VERSION_MAX and not is_accepted(column, study.accepted)


def require_all_sites(filled: int, study: StudyFacts, needed: Sequence[str]) -> None:
    """Refuse to go on without a site, since other codes or units may have emptied its cohort.

    filled: the number of sites with rows. needed: the columns in which a row must have a value.
    Raises Invalid(`sites_differ`).
    """
    count = len(study.sites)
    if filled >= count or study.version <= WARNING_VERSION_MAX or EMPTY_SITES in study.accepted:
        return
    cause = "Check that all sites use the codes and units of --where, and have the needed values."
    for column in needed:
        if column in study.kinds and (sites := study.sites_with(column, "empty")):
            cause = f"Column {in_quotes(column)} has no values at {list_names(sites, 2)}."
    raise Invalid(
        "sites_differ",
        f"Only {filled} of the {count} sites have complete rows in the cohort. {cause} To go on "
        f"without the others, give --accept {EMPTY_SITES}.",
    )


def refuse_columns(
    columns: Collection[str], findings: Sequence[str], more: str = "", code: str = "sites_differ"
) -> Invalid:
    """Make the error for columns that differ. If it gets too long, the findings are cut short.

    more: a last sentence, about another finding.
    """
    names = ",".join(_spell(name) for name in sorted(columns))
    if len(names.encode()) > _NAMES_BYTES_MAX:
        way = f"name these {len(columns)} columns in --accept, where 'gene_*' stands for all that "
        way += "begin so"
    else:
        way = f"give --accept {shlex.quote(names)}"
    ending = f" If the values are right as they are, {way}. {more}".rstrip()
    said, room = " ".join(findings).encode(), _MESSAGE_BYTES_MAX - len(ending.encode())
    if len(said) > room:
        said = said[: room - 4] + b" ..."
    return Invalid(code, said.decode(errors="ignore") + ending)


def refuse_row_epsilon(finding: str) -> Invalid:
    """Make the error for an ε that would seem to protect a person with several rows."""
    return Invalid(
        "persons_repeated",
        f"{finding}, but an ε holds for one row, and a person with k rows gets k times as much. "
        f"Use one row for each person, without --person. Or give {ACCEPT_REPEATS} with --person, "
        "and divide the ε that you want for a person by k.",
    )


def _spell(name: str) -> str:
    """Quote a name as a list with commas needs it."""
    return '"' + name.replace('"', '""') + '"' if "," in name or '"' in name else name
