"""Keeps identifiers out of `--where` and `--derive`, whose constants stay on the chain for good.

The submitter has no rows, so the name of a column and the shape of a constant decide.
"""

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from compute.features.api import (
    PRIVATE_SHAPE,
    may_number_persons,
    name_words,
    names_amount,
    names_persons,
    names_thing,
)
from compute.studies.cohort import Cohort, as_date, as_number
from compute.studies.derived.expression import CONDITIONS, GROUPINGS, CutBands, RowExpression
from compute.studies.quality.accepting import is_accepted
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted

_CONTACT: Final = re.compile(r"^name$|(e.?mail(.?address)?|phone(.?number)?)$")
_RECORD: Final = re.compile(
    r"(visit|encounter|admission|hadm|stay|episode|sample|specimen|accession|order|claim)"
    r"[ _.-]?(id|no|nr|number)$"
)
"""Numbers of one person's visits or samples. Short ones count them within each person."""
_GENE_LETTERS_MAX: Final = 4
"""ID1 and PAT2 have the shape of an identifier, too."""
_MATCHES: Final = ("==", "!=", "in", "factor", "fct_collapse")
_SERIAL: Final = re.compile(r"(?<![\d.])\d{4,}")
_ORDINARY: Final = re.compile(r"-?((19|20)\d\d([01]\d([0-3]\d)?)?|\d\d?0{2,}|([789])\5{2,}\d)")
"""A year, a date such as 20241231, a round number, or a code for a gap such as 9999."""
_CODE_LIST: Final = re.compile(
    r"\b(icd|dx|diag|cpt|loinc|snomed|atc|ndc|rxnorm|concept|itemid|zip|postcode|cent(er|re))\b"
)


def refuse_identifiers(cohort: Cohort, person: str | None) -> None:
    """person: the column of `--person`. Raises Invalid(`study_column_unfit`)."""
    for option, column, _, constants in _list_comparisons(cohort):
        is_person = person is not None and column_key(column) == column_key(person)
        if constants and (is_person or _are_identifiers(column, constants)):
            raise Invalid(
                "study_column_unfit",
                f"{option} has a value of {quoted(column)} that looks like an identifier, and "
                "would stay on the chain for good; select by other columns, or let the sites "
                "remove these rows from their tables, or mark them in a new column",
            )


def refuse_serials(cohort: Cohort) -> None:
    """Refuse a match with a value such as 4711 or 'K-00317', unless the request accepts its column.

    The name `v1` does not tell a code from an identifier, so the submitter must.
    Raises Invalid(`study_column_unfit`).
    """
    for option, column, operator, constants in _list_comparisons(cohort):
        has_codes = names_thing(column) or _CODE_LIST.search(name_words(column))
        if has_codes or names_amount(column) or is_accepted(column, cohort.accepted):
            continue
        if operator in _MATCHES and any(map(_is_serial, constants)):
            raise Invalid(
                "study_column_unfit",
                f"{option} has a value of {quoted(column)} that may be an identifier, and would "
                "stay on the chain for good; let the sites remove these rows or mark them in a "
                f"new column, or if it identifies nobody, give --accept {shlex.quote(column)}",
            )


def _is_serial(text: str) -> bool:
    return bool(_SERIAL.search(text)) and not (_ORDINARY.fullmatch(text) or as_date(text))


def _list_comparisons(cohort: Cohort) -> Iterator[tuple[str, str, str, Sequence[str]]]:
    """List each option with a column of the table, an operator, and the constants that it meets."""
    behind: dict[str, set[str]] = {}
    for column in cohort.derived:
        for part in column.expression.walk():
            if part.operator in (*CONDITIONS, *GROUPINGS, "+", "-"):
                for operand in part.operands:
                    for name in sorted(_find_copied(operand, behind)):
                        yield "--derive", name, part.operator, _list_constants(part)
        behind[column_key(column.name)] = _find_copied(column.expression, behind)
    for term in cohort.tests:
        for name in sorted(behind.get(column_key(term.column), {term.column})):
            yield "--where", name, term.operator, term.values


def _find_copied(part: RowExpression, behind: Mapping[str, set[str]]) -> set[str]:
    """Find the columns whose values an expression passes on. behind: those of derived columns."""
    if part.operator == "column":
        return behind.get(column_key(part.values[0]), {part.values[0]})
    if part.operator in (*CONDITIONS, "cut", "*", "/"):
        return set()
    operands = part.operands[1:] if part.operator == "ifelse" else part.operands
    return {name for operand in operands for name in _find_copied(operand, behind)}


def _list_constants(part: RowExpression) -> list[str]:
    written = [side.values[0] for side in part.operands if side.operator in ("number", "text")]
    listed = CutBands.read(part.values).breaks if part.operator == "cut" else part.values
    return [*written, *listed]


def _are_identifiers(column: str, constants: Sequence[str]) -> bool:
    if names_persons(column):
        return True
    name = column_key(column)
    # `patient == 1` and `student == 'yes'` name a role.
    numbered = [
        text for text in constants if re.search(r"\d", text) and as_number(text) not in (0, 1)
    ]
    if may_number_persons(column) and numbered:
        return True
    if _RECORD.search(name) and any(re.search(r"\d{3}", text) for text in constants):
        return True
    texts = [text for text in constants if as_number(text) is None]
    if _CONTACT.search(name) and (numbered or {*map(str.lower, texts)} - {"yes", "no"}):
        return True
    return any(len(text) > _GENE_LETTERS_MAX and PRIVATE_SHAPE.fullmatch(text) for text in texts)
