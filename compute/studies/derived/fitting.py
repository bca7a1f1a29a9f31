"""Checks definitions against a table: its header, and in an exact study the kinds of its cells."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from compute.features.api import names_persons
from compute.studies.cohort import as_date, as_number
from compute.studies.derived.compact_dates import find_carried
from compute.studies.derived.expression import COMPARISONS, DerivedColumn, RowExpression
from compute.studies.derived.wording import spell_expression
from compute.studies.rows import CellKind, match_column
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted

_NOUNS: Final = {"number": "numbers", "date": "dates", "text": "text"}


def fit_header(derived: Sequence[DerivedColumn], offered: Collection[str]) -> list[DerivedColumn]:
    """Choose the definitions that this table needs. A withheld column counts as one that it lacks.

    Raises Invalid: `unknown_column`, `study_column_unfit`.
    """
    own_keys, names, fitted = {*map(column_key, offered)}, [*offered], []
    for column in derived:
        subject = f"the derived column {quoted(column.name)}"
        if column_key(column.name) in own_keys:
            if column.is_implied:
                continue
            why = f"{subject} has the name of a column of the table; give it a new name"
            raise Invalid("study_column_unfit", why)
        for source in column.expression.columns:
            if (own := match_column(source, names)) not in names:
                why = f"column {quoted(source)} of {subject} is not offered"
                raise Invalid("unknown_column", why)
            if own in offered and names_persons(own):
                why = f"{subject} cannot use {quoted(source)}, which is an identifier by its name"
                raise Invalid("study_column_unfit", why)
        names.append(column.name)
        fitted.append(column)
    return fitted


@dataclass(frozen=True, slots=True)
class KindChecker:
    """Finds the kind of a derived column. A column without any value fits everywhere."""

    kinds: Mapping[str, CellKind]
    derived: Sequence[DerivedColumn]
    may_have_codes: Callable[[str], bool]
    """Whether a column of text may have numbers among its words."""
    has_compact_dates: Callable[[str], bool]
    """Whether the numbers of a column are dates such as 20241231."""

    def check(self, column: DerivedColumn) -> CellKind:
        """Raises Invalid(`study_column_unfit`)."""
        try:
            return self._kind(column.expression)
        except Invalid as fault:
            why = f"in the derived column {quoted(column.name)}, {fault.message}"
            raise Invalid(fault.code, why) from None

    def refuse_compact_dates(self, names: Iterable[str]) -> None:
        """Refuse to calculate with dates that are numbers. Raises Invalid(`study_column_unfit`)."""
        definitions = {column.name: column.expression for column in self.derived}
        carried = {match_column(name, self.kinds) for name in names}
        for name in reversed(definitions):
            if name in carried:
                sources = find_carried(definitions[name])
                carried.update(match_column(source, self.kinds) for source in sources)
        for name in sorted(carried - definitions.keys()):
            if self.has_compact_dates(name):
                raise Invalid(
                    "study_column_unfit",
                    f"{quoted(name)} has dates as numbers such as 20241231, whose differences are "
                    "no days; store them as dates, or write 2024-12-31",
                )

    def _kind(self, part: RowExpression) -> CellKind:
        match part.operator:
            case "column":
                return self.kinds[match_column(part.values[0], self.kinds)]
            case "text":
                return "date" if as_date(part.values[0]) else "text"
            case "NA":
                return "empty"
            case "ifelse":
                self._shared(part.operands[:1], "number")
                return self._shared(part.operands[1:], "number", "date", "text")
            case "coalesce":
                return self._shared(part.operands, "number", "date", "text")
            case "pmin" | "pmax":
                return self._shared(part.operands, "number", "date")
            case "as.Date":
                return self._shared(part.operands, "date")
            case "cut":
                self._shared(part.operands, "number")
                return "text"
            case "factor" | "fct_collapse":
                self._check_listed(part.operands[0], [*part.new_levels])
                return "text"
        self._check_number(part)
        return "number"

    def _check_number(self, part: RowExpression) -> None:
        """Check the operands of what gives a number."""
        constants = [side for side in part.operands if side.operator in ("number", "text")]
        if part.operator in ("in", "is.na"):
            self._check_listed(part.operands[0], part.values)
        elif part.operator in ("==", "!=") and len(constants) == 1:
            (tested,) = (side for side in part.operands if side not in constants)
            self._check_listed(tested, constants[0].values)
        elif part.operator in ("==", "!="):
            self._shared(part.operands, "number", "date", "text")
        elif part.operator == "-":
            self._shared(part.operands, "number", "date")
            self.refuse_compact_dates(find_carried(part))
        elif part.operator == "+":
            self._shared(part.operands, "number")
            self.refuse_compact_dates(find_carried(part))
        elif part.operator in COMPARISONS:
            self._shared(part.operands, "number", "date")
        elif part.operator == "year":
            self._shared(part.operands, "date")
        elif part.operator == "as.numeric":
            self._shared(part.operands, "number", "text")
        else:
            self._shared(part.operands, "number")

    def _shared(self, parts: Sequence[RowExpression], *allowed: CellKind) -> CellKind:
        """The one kind that all these parts must have."""
        held = {kind: part for part in parts if (kind := self._kind(part)) != "empty"}
        said = {kind: f"{spell_expression(part)} has {_NOUNS[kind]}" for kind, part in held.items()}
        for kind in held:
            if kind not in allowed:
                needed = " or ".join(_NOUNS[other] for other in allowed)
                raise Invalid("study_column_unfit", f"{said[kind]}, where it needs {needed}")
        if len(held) > 1:
            why = f"{', but '.join(said.values())}; both must be of one type"
            raise Invalid("study_column_unfit", why)
        return next(iter(held), "empty")

    def _check_listed(self, part: RowExpression, values: Sequence[str]) -> None:
        """Refuse constants that no cell can equal, since the answer would be no in every row."""
        kind, are_numbers = self._kind(part), [as_number(value) is not None for value in values]
        if kind == "number":
            can_match = any(are_numbers)
        elif kind == "date":
            can_match = all(map(as_date, values))
        elif kind == "text" and part.operator == "column" and all(are_numbers):
            can_match = self.may_have_codes(match_column(part.values[0], self.kinds))
        else:
            can_match = True
        if values and not can_match:
            why = f"{spell_expression(part)} has {_NOUNS[kind]}, unlike {quoted(values[0])}"
            raise Invalid("study_column_unfit", why)
