"""`--where`: the conditions that select the rows of a study. Derived columns travel with them.

The submitter parses the text. Sites get only its structure, and apply it with the three-valued
logic of SQL: a comparison with a missing value is unknown, and so is its negation.
"""

import math
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Final, TypeVar

from compute.studies.derived.expression import (
    DERIVED_MAX,
    NUMBER,
    ColumnLabel,
    DerivedColumn,
    check_names,
)
from compute.studies.derived.lineage import find_sources
from compute.studies.settings import read_settings, write_settings
from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

ALL_ROWS: Final = "all rows"
COHORT_BYTES_MAX: Final = 8192
NESTING_MAX: Final = 32
ORDERINGS: Final = {"<": "less", "<=": "less_equal", ">": "greater", ">=": "greater_equal"}
"""The name of Arrow's function for each comparison."""
_OPERANDS: Final = {"and": 2, "or": 2, "not": 1, "in": 0, "missing": 0}
_NUMBER: Final = f"[-+]?{NUMBER}"
DATE: Final = r"\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d)?)?"
NAME: Final = r"(?!(?i:and|or|not|in|is)$)[^\W\d][\w.]*"
QUOTED: Final = "|".join(f"{mark}([^{mark}]|{mark}{mark})*{mark}" for mark in "'\"`")
_TOKEN: Final = re.compile(rf"{QUOTED}|({DATE}|{_NUMBER})(?![\w.])|[\w.]+|[<>=!]=|<>|\S")

T = TypeVar("T")
_Text = Annotated[str, Size(0, COHORT_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class CohortTerm:
    operator: _Text
    """`and`, `or` and `not` join earlier terms. `in`, `missing` and `ORDERINGS` test a column."""
    column: _Text = ""
    values: Annotated[tuple[_Text, ...], Size(0, COHORT_BYTES_MAX)] = ()
    is_numeric: bool = False
    """Whether all values are numbers without quotes."""


@dataclass(frozen=True, slots=True)
class Cohort:
    """Raises Invalid(`study_malformed`)."""

    terms: Annotated[tuple[CohortTerm, ...], Size(0, COHORT_BYTES_MAX)] = ()
    """In postfix order. Empty: all rows."""
    derived: Annotated[tuple[DerivedColumn, ...], Size(0, DERIVED_MAX), Since(4)] = ()
    """Each can use the earlier ones, and the terms can use all."""
    labels: Annotated[tuple[ColumnLabel, ...], Size(0, COHORT_BYTES_MAX), Since(4)] = ()
    accepted: Annotated[tuple[_Text, ...], Size(0, COHORT_BYTES_MAX), Since(7)] = ()
    """The names of `--accept`: see `compute.studies.quality.accepting`."""

    def __post_init__(self) -> None:
        check_names(self.derived, self.labels)
        depth = 0
        for place, term in enumerate(self.terms, 1):
            depth += 1 - _OPERANDS.get(term.operator, 0)
            is_ordering = term.operator in ORDERINGS and len(term.values) == 1
            is_known = is_ordering or term.operator in _OPERANDS
            if not is_known or depth < 1 or (place == len(self.terms) and depth > 1):
                raise Invalid("study_malformed", "the terms of the cohort form no condition")

    @property
    def tests(self) -> list[CohortTerm]:
        return [term for term in self.terms if not _OPERANDS.get(term.operator)]

    @property
    def columns(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(term.column for term in self.tests))

    @property
    def sources(self) -> tuple[str, ...]:
        """The table's own columns that its terms and its definitions read."""
        return find_sources(self.derived, [*self.columns, *(own.name for own in self.derived)])

    def fold(self, test: Callable[[CohortTerm], T], join: Callable[[str, list[T]], T]) -> T:
        """The value of the whole condition, which must not be empty."""
        stack: list[T] = []
        for term in self.terms:
            if count := _OPERANDS.get(term.operator):
                stack[-count:] = [join(term.operator, stack[-count:])]
            else:
                stack.append(test(term))
        return stack[0]


def parse_where(text: str) -> Cohort:
    """Raises Invalid(`where_malformed`)."""
    if len(text) <= COHORT_BYTES_MAX:
        parser = _WhereParser(text.encode(errors="replace").decode())
        cohort = Cohort(tuple(parser.condition(0)) if parser.ahead else ())
        parser.expect("`and`, `or` or the end", "")
        with suppress(Invalid):
            if len(write_settings(cohort).encode()) <= COHORT_BYTES_MAX:
                return cohort
    raise Invalid("where_malformed", "--where is too long; `x in (1, 2)` is shorter than `or`")


def read_cohort(text: str) -> Cohort:
    """text: `SubmitStudy.cohort`. Raises Invalid(`study_malformed`)."""
    return read_settings(Cohort, text) if text else Cohort()


def describe_cohort(cohort: Cohort) -> str:
    """The cohort in the grammar of `--where`, without codes that a terminal would obey."""

    def join(operator: str, parts: list[tuple[str, str]]) -> tuple[str, str]:
        if operator == "not" and parts[0][1] == "missing":
            return parts[0][0].removesuffix("missing") + "not missing", operator
        looser = {"and", "or"} - {operator}
        texts = [f"({text})" if inner in looser else text for text, inner in parts]
        return ("not " if operator == "not" else "") + f" {operator} ".join(texts), operator

    if not cohort.terms:
        return ALL_ROWS
    text, _ = cohort.fold(lambda term: (_describe_test(term), term.operator), join)
    return printable(text)


def spell_column(name: str) -> str:
    return name if re.fullmatch(NAME, name) else enclose(name, "`")


def printable(text: str) -> str:
    return "".join(letter if letter.isprintable() else "\ufffd" for letter in text)


def as_number(value: str) -> float | None:
    value = {"true": "1", "false": "0"}.get(value.lower(), value)
    return float(value) if re.fullmatch(_NUMBER, value) and math.isfinite(float(value)) else None


def as_date(value: str) -> str | None:
    """As 2024-03-31, or as 2024-03-31 14:30:00 if it has a time."""
    with suppress(ValueError):
        if match := re.fullmatch(DATE, value):
            return str(datetime.fromisoformat(value))[: None if match[1] else len(value)]
    return None


def as_day(value: str) -> str | None:
    """The calendar day of a date, as 2024-03-31."""
    return value[: len("2024-03-31")] if as_date(value) else None


def _describe_test(term: CohortTerm) -> str:
    name = spell_column(term.column)
    is_bare = term.is_numeric and None not in map(as_number, term.values)
    values = ", ".join(value if is_bare else enclose(value, "'") for value in term.values)
    if term.operator == "in":
        return f"{name} == {values}" if len(term.values) == 1 else f"{name} in ({values})"
    return (
        f"{name} {term.operator} {values}" if term.operator in ORDERINGS else f"{name} is missing"
    )


def enclose(text: str, mark: str) -> str:
    return mark + text.replace(mark, 2 * mark) + mark


class _WhereParser:
    """Recursive descent. Each rule yields its terms in postfix order."""

    def __init__(self, text: str) -> None:
        self._tokens = list(_TOKEN.finditer(text))[::-1]

    @property
    def ahead(self) -> str:
        return self._tokens[-1][0] if self._tokens else ""

    def condition(self, depth: int, joint: str = "or") -> Iterator[CohortTerm]:
        def operand() -> Iterator[CohortTerm]:
            return self.condition(depth, "and") if joint == "or" else self._operand(depth)

        yield from operand()
        while self._accept(joint):
            yield from (*operand(), CohortTerm(joint))

    def expect(self, what: str, *words: str) -> None:
        if not self._accept(*words):
            raise self._fault(what)

    def _operand(self, depth: int) -> Iterator[CohortTerm]:
        if depth > NESTING_MAX:
            raise self._fault(f"at most {NESTING_MAX} levels of parentheses and `not`")
        if self._accept("not"):
            yield from (*self._operand(depth + 1), CohortTerm("not"))
        elif self._accept("("):
            yield from self.condition(depth + 1)
            self.expect("`and`, `or` or `)`", ")")
        elif re.fullmatch(f"{NAME}|`.+`", self.ahead):
            yield from self._test(self._take())
        else:
            raise self._fault("a column, such as age or `blood pressure` in backticks")

    def _test(self, column: str) -> Iterator[CohortTerm]:
        sign = self.ahead
        if self._accept("is"):
            is_negated = self._accept("not")
            self.expect("`missing` or `not missing`", "missing", "null")
            yield CohortTerm("missing", column)
        elif self._accept("=", "==", "!=", "<>", *ORDERINGS):
            is_negated = sign in ("!=", "<>")
            if sign in ORDERINGS and not _is_ordered(self.ahead.strip("'\"")):
                raise self._fault(f"a number, or a date such as 2024-12-31, after {sign}")
            value, is_numeric = self._value()
            yield CohortTerm(sign if sign in ORDERINGS else "in", column, (value,), is_numeric)
        else:
            is_negated = self._accept("not")
            self.expect("==, !=, <, <=, >, >=, `in` or `is` (put odd names in backticks)", "in")
            self.expect("a list such as (1, 2)", "(", "[")
            listed = [self._value()]
            while self._accept(","):
                listed.append(self._value())
            self.expect("`,` or `)`", ")", "]")
            values, are_numeric = zip(*listed, strict=True)
            yield CohortTerm("in", column, values, all(are_numeric))
        if is_negated:
            yield CohortTerm("not")

    def _value(self) -> tuple[str, bool]:
        token = self.ahead
        if not _is_ordered(token) and not (len(token) > 2 and token[0] in "'\""):
            raise self._fault("a number, a date or 'text' in quotes (for gaps, say `is missing`)")
        return self._take(), as_number(token) is not None

    def _take(self) -> str:
        token = self._tokens.pop()[0]
        return token[1:-1].replace(2 * token[0], token[0]) if token[0] in "'\"`" else token

    def _accept(self, *words: str) -> bool:
        if is_next := self.ahead.lower() in words:
            del self._tokens[-1:]
        return is_next

    def _fault(self, expected: str) -> Invalid:
        found = "ends"
        if self._tokens:
            found = f"has {quoted(self.ahead)} at character {self._tokens[-1].start() + 1}"
        return Invalid("where_malformed", f"--where {found}, where it needs {expected}")


def _is_ordered(value: str) -> bool:
    return as_number(value) is not None or as_date(value) is not None
