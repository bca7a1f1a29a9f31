"""The terms of a model as data, and their columns, as statsmodels (patsy) codes and names them."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations, product
from typing import Annotated, Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.regression.splines import NaturalSpline, SplinePiece, read_spline
from compute.studies.rows import RowChunk
from compute.studies.spelling import match_level
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

TERMS_MAX: Final = 200
"""The most terms of a formula, and also the most coefficients that its levels may make of them."""
FACTORS_MAX: Final = 5
"""The most factors of one interaction."""
PLAIN: Final = "{}"
CATEGORY: Final = "C({})"
WITH_REFERENCE: Final = ("C({}, Treatment({}))", "C({}, Treatment(reference={}))")
SPLINE: Final = "ns({}, {})"
TRANSFORMS: Final[Mapping[str, Callable[[Float64s], Float64s]]] = {
    PLAIN: np.asarray,
    "I({} ** 2)": np.square,
    "I({} ** 3)": lambda x: x * x * x,
    **{
        prefix + function.__name__ + "({})": function
        for function in (np.log, np.log2, np.log10, np.log1p, np.sqrt)
        for prefix in ("", "np.")
    },
}
NUMERAL: Final = re.compile(r"-?[0-9]+(\.[0-9]*)?")
EXPRESSION: Final = re.compile(r"I\((?![\w\x80-\U0010ffff]+\)$)(.+)\)", re.DOTALL)
"""The name of a column that the sites derive from its text. `I(mA)` is an ordinary name."""


@dataclass(frozen=True, slots=True)
class Factor:
    TAG = "Factor"
    JOINED_BY = ":"

    column: Annotated[str, Size(1, 256)]
    form: Annotated[str, Size(1, 32)] = PLAIN
    """`CATEGORY`, `SPLINE`, or one of `WITH_REFERENCE` or `TRANSFORMS`. Text is a category, too."""
    reference: Annotated[str, Size(0, 256)] = ""
    """The reference level. A spline has its degrees of freedom or knots here: see `read_spline`."""

    @property
    def name(self) -> str:
        is_bare = self.form == SPLINE or NUMERAL.fullmatch(self.reference)
        # The released forms keep `I()`, because a table's own column can have such a name.
        column = bare_expression(self.column) if self.form == SPLINE else self.column
        return self.form.format(column, self.reference if is_bare else f"'{self.reference}'")

    def __str__(self) -> str:
        return self.name

    def numbers(self, chunk: RowChunk) -> Float64s:
        with np.errstate(all="ignore"):
            return TRANSFORMS[self.form](chunk.numbers(self.column))


ModelTerm = Annotated[tuple[Factor, ...], Size(1, FACTORS_MAX)]
ModelTerms = Annotated[tuple[ModelTerm, ...], Size(0, TERMS_MAX)]
_NamedParts = list[tuple[str, str | SplinePiece | None]]


@dataclass(frozen=True, slots=True)
class DesignColumn:
    TAG = "DesignColumn"

    name: str
    parts: tuple[tuple[Factor, str | SplinePiece | None], ...]
    """The column is their product: of indicators of levels, pieces of splines, and numbers."""
    term: ModelTerm = field(default=(), compare=False)
    """The term of the formula that it belongs to."""


def bare_expression(column: str) -> str:
    """Take `I()` off the name of a column that is an expression."""
    return match[1] if (match := EXPRESSION.fullmatch(column)) else column


def name_term(term: ModelTerm) -> str:
    return ":".join(factor.name for factor in term)


def columns_of(terms: Sequence[ModelTerm]) -> tuple[str, ...]:
    """The columns of the data that are read. Raises Invalid(`formula_malformed`)."""
    factors = [factor for term in terms for factor in term]
    if {factor.form for factor in factors} - {CATEGORY, SPLINE, *WITH_REFERENCE, *TRANSFORMS}:
        raise Invalid("formula_malformed", "a term has an unknown transform")
    splines = {(f.column, read_spline(f.reference)) for f in factors if f.form == SPLINE}
    if len(dict(splines)) < len(splines):  # Knots of one could lie close to those of the other.
        raise Invalid("formula_malformed", "all splines of one column must have the same knots")
    return tuple(dict.fromkeys(factor.column for factor in factors))


def categories_of(terms: Sequence[ModelTerm]) -> tuple[str, ...]:
    """The columns that are written as categories, and in no other form."""
    factors = [factor for term in terms for factor in term]
    others = {f.column for f in factors if f.form not in (CATEGORY, *WITH_REFERENCE)}
    return tuple(factor.column for factor in factors if factor.column not in others)


def check_width(count: int) -> None:
    """Raises Invalid(`study_too_large`)."""
    if count > TERMS_MAX:
        raise Invalid(
            "study_too_large",
            f"the model expands to more than {TERMS_MAX} terms; use fewer interactions or levels",
        )


def code_terms(
    terms: Sequence[ModelTerm],
    levels: Mapping[Factor, Sequence[str]],
    has_intercept: bool,
    splines: Mapping[Factor, NaturalSpline] | None = None,
) -> Iterator[DesignColumn]:
    """levels: of the categorical factors. Raises Invalid(`study_column_unfit`)."""
    by_numbers: dict[frozenset[Factor], list[ModelTerm]] = {frozenset(): []}
    for term in terms:
        by_numbers.setdefault(frozenset(term).difference(levels), []).append(term)
    for numbers, alike in by_numbers.items():
        spanned = {frozenset[Factor]()} if has_intercept and not numbers else set()
        for term in sorted(alike, key=len):
            for coding in _pick_codings([f for f in term if f in levels], spanned):
                factors = [f for f in term if f in numbers or f in coding]
                choices = [
                    _code_levels(f, levels[f], coding[f])
                    if f in coding
                    else _code_numbers(f, splines or {})
                    for f in reversed(factors)
                ]
                for choice in product(*choices):
                    names, chosen = zip(*reversed(choice), strict=True)
                    parts = tuple(zip(factors, chosen, strict=True))
                    yield DesignColumn(":".join(names), parts, term)


def _pick_codings(
    factors: Sequence[Factor], spanned: set[frozenset[Factor]]
) -> list[dict[Factor, bool]]:
    """a:b stands for 1 + a + b + a:b, less what earlier terms span. Two of these parts that differ
    by one factor are joined, and that factor keeps all its levels (True)."""
    subsets = [s for size in range(len(factors) + 1) for s in combinations(factors, size)]
    codings = [dict.fromkeys(s, False) for s in subsets if frozenset(s) not in spanned]
    spanned.update(map(frozenset, subsets))
    while True:
        for short, long in combinations(codings, 2):
            if len(long) == len(short) + 1 and short.items() <= long.items():
                long.update(dict.fromkeys(long.keys() - short.keys(), True))
                codings.remove(short)
                break
        else:
            return codings


def find_reference(factor: Factor, levels: Sequence[str]) -> str:
    """Raises Invalid(`study_column_unfit`)."""
    wanted = factor.reference if factor.form in WITH_REFERENCE else levels[0]
    if (reference := match_level(wanted, levels)) is None:
        raise Invalid(
            "study_column_unfit",
            f"column {quoted(factor.column)} has no level {quoted(wanted)} for a reference",
        )
    return reference


def _code_numbers(factor: Factor, splines: Mapping[Factor, NaturalSpline]) -> _NamedParts:
    if (spline := splines.get(factor)) is None:
        return [(factor.name, None)]
    return [(f"{factor.name}{n + 1}", SplinePiece(spline, n)) for n in range(len(spline))]


def _code_levels(factor: Factor, levels: Sequence[str], keeps_all: bool) -> _NamedParts:
    reference = find_reference(factor, levels)
    if keeps_all:
        return [(f"{factor.name}[{level}]", level) for level in levels]
    return [(f"{factor.name}[T.{level}]", level) for level in levels if level != reference]
