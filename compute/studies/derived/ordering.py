"""At the submitter: from `--where`, `--derive` and the columns of a study to its cohort."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from compute.studies.cohort import (
    COHORT_BYTES_MAX,
    QUOTED,
    Cohort,
    enclose,
    parse_where,
    read_cohort,
    spell_column,
)
from compute.studies.derived.expression import ColumnLabel, DerivedColumn
from compute.studies.derived.identifiers import refuse_identifiers
from compute.studies.derived.parsing import parse_definition, parse_implied
from compute.studies.regression.terms import EXPRESSION
from compute.studies.rows import RowNeeds, distinct_columns
from compute.studies.settings import write_settings
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key

Definitions = str | Sequence[str] | Mapping[str, str] | None
"""Texts of `--derive`, or a dict from what stands before their `=` to what follows it."""
COMPOUND_NAME: Final = re.compile(r"[\w.]+(-[\w.]+|/[^\W\d][\w.]*)+")
"""`follow-up` and `time/days` are names, not calculations."""


def order_cohort(
    where: str | None, derive: Definitions, needs: RowNeeds, options: Mapping[str, Any]
) -> str:
    """Make `SubmitStudy.cohort`.

    Raises Invalid: `where_malformed`, `study_malformed`, `study_column_unfit`.
    """
    parsed = [parse_definition(text) for text in _list_texts(derive)]
    derived = [entry for entry in parsed if isinstance(entry, DerivedColumn)]
    labels = tuple(entry for entry in parsed if isinstance(entry, ColumnLabel))
    if parsed and needs.app:
        raise Invalid("study_malformed", "--derive needs a table, but an app reads its own data")
    named = {column_key(column.name) for column in derived}
    wanted = distinct_columns(needs.columns or needs.named)
    derived += _find_implied([name for name in wanted if column_key(name) not in named], options)
    if not (where or derived or labels):
        return ""
    cohort = Cohort(parse_where(where or "").terms, tuple(derived), labels)
    refuse_identifiers(cohort, options.get("person"))
    text = write_settings(cohort)
    if len(text.encode()) > COHORT_BYTES_MAX:
        why = "--derive and --where are too long together; leave out what this study does not use"
        raise Invalid("study_malformed", why)
    return text


def drop_implied(text: str, is_column: Callable[[str], bool]) -> str:
    """Leave out of a cohort what only looked like an expression, and is the name of a column."""
    cohort = read_cohort(text)
    kept = tuple(own for own in cohort.derived if not (own.is_implied and is_column(own.name)))
    if kept == cohort.derived:
        return text
    cohort = replace(cohort, derived=kept)
    return "" if cohort == Cohort() else write_settings(cohort)


def _list_texts(derive: Definitions) -> list[str]:
    if isinstance(derive, Mapping):
        return [_join(str(name), str(text)) for name, text in derive.items()]
    if derive is None or isinstance(derive, str):
        return [derive] if derive else []
    if not isinstance(derive, Sequence) or not all(isinstance(text, str) for text in derive):
        why = "`derive` takes a text such as 'old = age >= 65', a list of them, or a dict"
        raise Invalid("study_malformed", why)
    return list(derive)


def _join(name: str, text: str) -> str:
    if not name.startswith("label("):
        return f"{spell_column(name)} = {text}"
    label = text if re.fullmatch(QUOTED, text) else enclose(text, "'")
    return f"{name} = {label}"


def _find_implied(names: Sequence[str], options: Mapping[str, Any]) -> Iterator[DerivedColumn]:
    times = options.get("time"), options.get("start")
    formulas = " ".join(
        str(options.get(name) or "") for name in ("formula", "adjust", "propensity")
    )
    for name in names:
        is_wrapped = EXPRESSION.fullmatch(name)
        is_quoted = any(enclose(name, mark) in formulas for mark in "'\"`")
        if is_wrapped and formulas.strip() and not is_quoted:
            yield parse_implied(name)
        elif is_wrapped or (name in times and not COMPOUND_NAME.fullmatch(name)):
            with suppress(Invalid):  # Then it can only be a name, such as `time (days)`.
                if (column := parse_implied(name)).expression.operands:
                    yield column
