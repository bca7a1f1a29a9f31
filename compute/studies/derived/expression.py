"""A derived column as the chain carries it: a list of steps from a fixed set of operators."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Annotated, Final

from compute.studies.spelling import level_key
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted

DERIVED_MAX: Final = 64
STEPS_MAX: Final = 256
DEPTH_MAX: Final = 48
VALUES_MAX: Final = 512
TEXT_BYTES_MAX: Final = 256
CONSTANT_MAX: Final = 1e15
NUMBER: Final = r"([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)?"

ARITHMETIC: Final = ("+", "-", "*", "/", "^", "%%", "%/%")
FUNCTIONS: Final = ("log", "log2", "log10", "log1p", "exp", "sqrt", "abs", "floor", "ceiling")
COMPARISONS: Final = ("<", "<=", ">", ">=", "==", "!=")
JOINTS: Final = ("and", "or", "not")
CONDITIONS: Final = (*COMPARISONS, *JOINTS, "in", "is.na")
"""Their values are 1, 0 or missing."""
CHOICES: Final = ("pmin", "pmax", "coalesce")
GROUPINGS: Final = ("cut", "factor", "fct_collapse")
OPERANDS: Final = {
    **dict.fromkeys(("column", "number", "text", "NA"), 0),
    **dict.fromkeys((*FUNCTIONS, *GROUPINGS, "negate", "round", "year", "as.numeric"), 1),
    **dict.fromkeys(("not", "in", "is.na", "as.Date"), 1),
    **dict.fromkeys((*ARITHMETIC, *COMPARISONS, *CHOICES, "and", "or"), 2),
    "ifelse": 3,
}

DerivedText = Annotated[str, Size(1, TEXT_BYTES_MAX)]
DerivedStep = Annotated[tuple[DerivedText, ...], Size(1, 1 + VALUES_MAX)]
"""An operator and its values."""


@dataclass(frozen=True, slots=True)
class CutBands:
    """The arguments of R's `cut`."""

    breaks: tuple[str, ...]
    labels: tuple[str, ...]
    is_right: bool
    """Whether a band includes its upper end, and not its lower one."""
    includes_ends: bool
    """Whether both the first and the last break belong to a band."""

    @staticmethod
    def read(values: Sequence[str]) -> "CutBands":
        is_right, includes_ends, *rest = values
        count = len(rest) // 2 + 1
        breaks, labels = tuple(rest[:count]), tuple(rest[count:])
        return CutBands(breaks, labels, is_right == "1", includes_ends == "1")

    @property
    def values(self) -> tuple[str, ...]:
        return (str(int(self.is_right)), str(int(self.includes_ends)), *self.breaks, *self.labels)

    @property
    def intervals(self) -> tuple[str, ...]:
        """Such as (50,65]."""
        texts, last = [], len(self.breaks) - 2
        for place, (low, high) in enumerate(pairwise(self.breaks)):
            has_low = not self.is_right or (self.includes_ends and place == 0)
            has_high = self.is_right or (self.includes_ends and place == last)
            texts.append(f"{'[' if has_low else '('}{low},{high}{']' if has_high else ')'}")
        return tuple(texts)


@dataclass(frozen=True, slots=True)
class RowExpression:
    """A calculation, or a part of one. Raises Invalid(`study_malformed`)."""

    operator: str
    operands: tuple["RowExpression", ...] = ()
    values: tuple[str, ...] = ()
    """A column's name, a constant, the list of `in`, the digits of `round`, `CutBands.values`, or
    for `factor` and `fct_collapse` each old level followed by its new one."""

    def __post_init__(self) -> None:
        _require(OPERANDS.get(self.operator) == len(self.operands), "the steps form no expression")
        _require(self.depth <= DEPTH_MAX, f"an expression has at most {DEPTH_MAX} levels")
        _check_values(self.operator, self.values)

    @property
    def depth(self) -> int:
        return 1 + max((operand.depth for operand in self.operands), default=0)

    def walk(self) -> Iterator["RowExpression"]:
        """All its parts, the innermost first, and at last itself."""
        for operand in self.operands:
            yield from operand.walk()
        yield self

    @property
    def steps(self) -> tuple[tuple[str, ...], ...]:
        return tuple((part.operator, *part.values) for part in self.walk())

    @property
    def columns(self) -> tuple[str, ...]:
        names = (part.values[0] for part in self.walk() if part.operator == "column")
        return tuple(dict.fromkeys(names))

    @property
    def new_levels(self) -> dict[str, str]:
        """For `factor` and `fct_collapse`: the new level of each old one."""
        return dict(zip(self.values[::2], self.values[1::2], strict=True))

    @property
    def levels(self) -> tuple[str, ...]:
        """All its values in their order, if it gives them one."""
        if self.operator == "cut":
            return tuple(dict.fromkeys(CutBands.read(self.values).labels))
        return tuple(dict.fromkeys(self.new_levels.values())) if self.operator == "factor" else ()


@dataclass(frozen=True, slots=True)
class DerivedColumn:
    """Raises Invalid(`study_malformed`)."""

    name: DerivedText
    steps: Annotated[tuple[DerivedStep, ...], Size(1, STEPS_MAX)]
    """In postfix order."""
    is_implied: bool = False
    """Whether its name is its expression, as in `I(age/10)`. A table that has a column of this
    very name gives that column instead."""

    def __post_init__(self) -> None:
        _check_texts([self.name])
        _require(len(self.steps) <= STEPS_MAX, f"an expression has at most {STEPS_MAX} parts")
        _require(bool(self.expression.columns), "an expression needs a column")

    @property
    def expression(self) -> RowExpression:
        stack: list[RowExpression] = []
        for operator, *values in self.steps:
            first = max(0, len(stack) - OPERANDS.get(operator, 0))
            stack[first:] = [RowExpression(operator, tuple(stack[first:]), tuple(values))]
        _require(len(stack) == 1, "the steps form no expression")
        return stack[0]


@dataclass(frozen=True, slots=True)
class ColumnLabel:
    """What reports call a column. It changes no figure. Raises Invalid(`study_malformed`)."""

    column: DerivedText
    text: DerivedText

    def __post_init__(self) -> None:
        _check_texts([self.column, self.text])


def check_names(derived: Sequence[DerivedColumn], labels: Sequence[ColumnLabel]) -> None:
    """A name means one thing in the whole study. Raises Invalid(`study_malformed`)."""
    _require(len(derived) <= DERIVED_MAX, f"a study has at most {DERIVED_MAX} derived columns")
    taken: set[str] = set()
    for column in derived:
        taken.update(map(column_key, column.expression.columns))
        why = f"{quoted(column.name)} is defined twice, or used before it is defined"
        _require(column_key(column.name) not in taken, f"{why}; a derived column needs a new name")
        taken.add(column_key(column.name))
    labelled = {column_key(label.column) for label in labels}
    _require(len(labelled) == len(labels), "a column has two labels")


def _check_values(operator: str, values: Sequence[str]) -> None:
    _check_texts(values)
    _require(len(values) <= VALUES_MAX, f"a function takes at most {VALUES_MAX} values")
    match operator, values:
        case ("column" | "text", [_]) | ("in", [_, *_]):
            pass
        case "number", [number]:
            _check_number(number)
        case "round", [digits]:
            _require(bool(re.fullmatch("-?[0-9]", digits)), "round() takes -9 to 9 digits")
        case "cut", ["0" | "1", "0" | "1", _, _, _, *more] if len(more) % 2 == 0:
            _check_bands(CutBands.read(values))
        case "factor" | "fct_collapse", [_, _, *more] if len(more) % 2 == 0:
            old = values[::2]
            _require(len({*map(level_key, old)}) == len(old), "a level is listed twice")
            _check_labels(values[1::2])
        case "column" | "text" | "in" | "number" | "round" | "cut" | "fct_collapse", _:
            raise Invalid("study_malformed", f"{operator} lacks its values")
        case _:
            _require(not values, f"{operator} has too many values")


def _check_bands(bands: CutBands) -> None:
    for text in bands.breaks:
        if text not in ("-Inf", "Inf"):
            _check_number(text)
    is_rising = all(float(low) < float(high) for low, high in pairwise(bands.breaks))
    _require(is_rising, "the breaks of cut() must rise")
    _check_labels(bands.labels)


def _check_labels(labels: Sequence[str]) -> None:
    are_distinct = len({*map(level_key, labels)}) == len({*labels})
    _require(are_distinct, "two labels differ only in case or blanks")


def _check_number(text: str) -> None:
    _require(bool(re.fullmatch(f"-?{NUMBER}", text)), f"{quoted(text)} is no number")
    size = abs(float(text))
    is_usual = size == 0 or 1 / CONSTANT_MAX <= size <= CONSTANT_MAX
    _require(is_usual, "a number must be 0, or of a size from 1e-15 to 1e15")


def _check_texts(texts: Sequence[str]) -> None:
    for text in texts:
        is_plain = bool(column_key(text)) and not re.search("[\0-\x1f\x7f-\x9f\ud800-\udfff]", text)
        why = f"a name or text needs 1 to {TEXT_BYTES_MAX} bytes, without control codes"
        _require(is_plain and len(text.encode()) <= TEXT_BYTES_MAX, why)


def _require(holds: bool, why: str) -> None:
    if not holds:
        raise Invalid("study_malformed", why)
