"""Reads a formula such as `y ~ age * sex + C(cp)`. Only the submitter does: sites get `terms`."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import chain
from typing import Annotated, Final, NoReturn

from compute.studies.derived.expression import TEXT_BYTES_MAX
from compute.studies.derived.parsing import parse_implied
from compute.studies.regression.splines import SPLINE_ADVICE, read_spline
from compute.studies.regression.terms import (
    CATEGORY,
    FACTORS_MAX,
    NUMERAL,
    PLAIN,
    SPLINE,
    TRANSFORMS,
    WITH_REFERENCE,
    Factor,
    ModelTerm,
    ModelTerms,
    check_width,
)
from compute.studies.rows import spell_level
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

DEPTH_MAX: Final = 20
_WORD: Final = r"""[^\s~+\-*:()`'",=/^|]++"""
_TEXT: Final = r"""'[^']+'|"[^"]+\""""
_COLUMN: Final = rf"(`[^`]+`|Q\((?:{_TEXT})\)|(?![0-9.]++(?!\w)){_WORD})(?!\s*\()"
_FUNCTION: Final = r"((?:\w+::)?[A-Za-z][\w.]*)\s*\("
_REFERENCES: Final = {
    "relevel": rf"(?:ref\s*=\s*)?({_TEXT})",
    "C": rf"Treatment\(\s*(?:reference\s*=\s*)?({_TEXT}|{NUMERAL.pattern})\s*\)",
}
"""Their second arguments. R would take a bare number in `relevel` for the place of a level."""
_R_CATEGORIES: Final = ("factor({})", "as.factor({})")
_R_SPELLINGS: Final = {
    **dict.fromkeys(_R_CATEGORIES, CATEGORY),
    "I({}^2)": "I({} ** 2)",
    "I({}^3)": "I({} ** 3)",
}
_ADVICE: Final = {
    r"\^|\*\*": "write a power as I(x^2), and all interactions of pairs as (a + b + c)^2",
    r"/|%in%": "write a quotient as I(a / b), nested terms as a + a:b, and a name in `backticks`",
    r"\.(?![\w.])": "name each term, since '.' cannot stand for the other columns",
    r"(relevel|C)\s*\(": (
        "write a category as factor(x), or with its reference level in quotes as "
        "relevel(factor(x), ref = 'level')"
    ),
    r"poly\s*\(": "write a polynomial as x + I(x^2) + I(x^3), or a spline as ns(x, df = 3)",
    r"(\w+::)?(ns|bs|rcs|cr|s|pspline)\s*\(": SPLINE_ADVICE,
    r"(scale|center|standardize)\s*\(": "give the centre and the unit, as in I((age - 60) / 10)",
    r"strata\s*\(": (
        "only a Cox model has strata, added as + strata(x); write factor(x) to adjust for a "
        "category"
    ),
    r"cluster\s*\(": "name the column with --person, for robust errors by person",
    r"([01][^|`]*)?\||frailty[.\w]*\s*\(": (
        "only the formula of regress can have a random intercept, as (1 | site); there are no "
        "random slopes, and no further levels of random effects"
    ),
    r"(\w+::)?(mi|mice|impute|aregImpute)\s*\(": (
        "imputation is not supported; rows with a missing value are left out and counted"
    ),
    r"offset\s*\(": "add an offset as a term of its own, as in + offset(log(years))",
    r"cbind\s*\(": "the outcome must be one column, with a row for each person",
    r"Surv\s*\(": "use `aios study survival` with --time and --event",
}
"""For what R or patsy would read, by the text at which this reader stops."""
_PATTERNS: Final = {
    form: r"\s*".join(
        part if part == "{}" else re.escape(part)
        for part in re.findall(r"\{\}|\*\*|[\w.]+|\S", form)
    ).format(_COLUMN, f"({_TEXT}|-?{_WORD})")
    for form in (*TRANSFORMS, CATEGORY, *WITH_REFERENCE, *_R_SPELLINGS)
}


@dataclass(frozen=True, slots=True)
class ModelFormula:
    TAG = "ModelFormula"

    outcome: Factor
    terms: ModelTerms
    has_intercept: bool
    offsets: Annotated[tuple[Factor, ...], Size(0, 8)]

    def __str__(self) -> str:
        parts = [":".join(map(str, term)) for term in self.terms]
        parts += (f"offset({factor})" for factor in self.offsets)
        return f"{self.outcome} ~ {' + '.join(parts) or 1}{'' if self.has_intercept else ' - 1'}"


def parse_formula(text: str) -> ModelFormula:
    """Raises Invalid: `formula_malformed`, `study_too_large`."""
    reader = _FormulaReader(text)
    outcome = reader.factor()
    reader.expect("~", "'~' between the outcome and the terms")
    terms = reader.rest()
    return ModelFormula(outcome, terms, reader.has_intercept, tuple(dict.fromkeys(reader.offsets)))


def parse_terms(text: str) -> ModelTerms:
    """A right side without offset or choice of intercept. Raises as `parse_formula`."""
    reader = _FormulaReader(text)
    terms = reader.rest()
    if reader.offsets or not reader.has_intercept:
        raise Invalid("formula_malformed", "these terms can have neither an offset nor '- 1'")
    return terms


def parse_factor(text: str) -> Factor:
    """For an option: what is not written as in a formula is a column's name."""
    reader = _FormulaReader(text)
    try:
        factor = reader.factor()
        reader.expect("$", "its end")
    except Invalid:
        return Factor(text)
    return factor


class _FormulaReader:
    def __init__(self, text: str) -> None:
        self._text = text.strip()
        self.has_intercept = True
        self.offsets: list[Factor] = []

    def rest(self) -> ModelTerms:
        terms = self._sum(0)
        self.expect("$", "+, -, : or * (put a name with blanks or signs in `backticks`)")
        return terms

    def factor(self) -> Factor:
        if not re.match(r"\w+::", self._text) and (factor := self._simple_factor()):
            return factor
        if not (function := re.match(_FUNCTION, self._text)):
            self._refuse("a column, factor(x), log(x), ns(x, df = 3) or I(an expression)")
        first, others, rest = _split_arguments(self._text[function.end() :])
        factor = _read_call(function[1], first, others)
        if factor is None:
            self._advise()
            factor = Factor(_column_of(self._text.removesuffix(rest)))
        self._text = rest.lstrip()
        return factor

    def _simple_factor(self) -> Factor | None:
        for form, pattern in _PATTERNS.items():
            if match := self._take(pattern):
                level = _read_level(match[2]) if form in WITH_REFERENCE else ""
                # In the released forms, such as C(a>1), these signs are part of a name.
                column = _column_of(match[1]) if form in _R_CATEGORIES else _unquote(match[1])
                return Factor(column, _R_SPELLINGS.get(form, form), level)
        return None

    def expect(self, pattern: str, wanted: str) -> None:
        if not self._take(pattern):
            self._refuse(wanted)

    def _sum(self, depth: int) -> ModelTerms:
        terms: ModelTerms = ()
        sign = self._take("[+-]?")
        while sign:
            is_added = sign[0] != "-"
            if not depth and (constant := self._take(f"[01](?!{_WORD})")):
                self.has_intercept = is_added == (constant[0] == "1")
            elif not depth and is_added and self._take(r"offset\s*\("):
                self.offsets.append(self.factor())
                self.expect(r"\)", "')'")
            elif is_added:
                terms = _distinct((*terms, *self._product(depth)))
            else:
                removed = set(map(frozenset, self._product(depth)))
                if not removed & set(map(frozenset, terms)):
                    why = "'-' removes no term; put a name with a hyphen in `backticks`"
                    raise Invalid("formula_malformed", why)
                terms = tuple(term for term in terms if frozenset(term) not in removed)
            sign = self._take("[+-]")
        return terms

    def _product(self, depth: int) -> ModelTerms:
        terms = self._interaction(depth)
        while self._take(r"\*(?!\*)"):
            right = self._interaction(depth)
            terms = _distinct((*terms, *right, *(a + b for a in terms for b in right)))
        return terms

    def _interaction(self, depth: int) -> ModelTerms:
        terms = self._atom(depth)
        while self._take(":"):
            right = self._atom(depth)
            terms = _distinct(a + b for a in terms for b in right)
        return terms

    def _atom(self, depth: int) -> ModelTerms:
        if depth == DEPTH_MAX or not self._take(r"\("):
            return ((self.factor(),),)
        terms = base = self._sum(depth + 1)
        self.expect(r"\)", "')'")
        # R reads (x)^2 as x, which nobody means.
        if len(base) > 1 and (power := self._take(r"(?:\^|\*\*)\s*([1-9])(?![\w.])")):
            for _ in range(int(power[1]) - 1):
                terms = _distinct(chain(terms, (a + b for a in terms for b in base)))
        return terms

    def _take(self, pattern: str) -> re.Match[str] | None:
        if match := re.match(pattern, self._text):
            self._text = self._text[match.end() :].lstrip()
        return match

    def _refuse(self, wanted: str) -> NoReturn:
        self._advise()
        place = quoted(self._text) if self._text else "its end"
        raise Invalid("formula_malformed", f"at {place}, the formula needs {wanted}")

    def _advise(self) -> None:
        for pattern, advice in _ADVICE.items():
            if re.match(pattern, self._text):
                why = f"at {quoted(self._text)} in the formula: {advice}"
                raise Invalid("formula_malformed", why)


def _split_arguments(text: str) -> tuple[str, str, str]:
    """Divide the text after a '(' into the first argument, the others, and what follows its ')'."""
    depth, commas = 0, list[int]()
    for token in re.finditer(r"""`[^`]*`|'[^']*'|"[^"]*"|[(),]""", text):
        depth += {"(": 1, ")": -1}.get(token[0], 0)
        if depth < 0:
            cut = commas[0] if commas else token.start()
            return text[:cut].strip(), text[cut + 1 : token.start()].strip(), text[token.end() :]
        if token[0] == "," and not depth:
            commas.append(token.start())
    raise Invalid("formula_malformed", "at its end, the formula needs ')'")


def _read_call(function: str, first: str, others: str) -> Factor | None:
    """Read a function that formulas have. Any other may be one of derived columns."""
    if function in ("ns", "splines::ns"):
        return Factor(_column_of(first), SPLINE, str(read_spline(others)))
    if function in _REFERENCES and (level := re.fullmatch(_REFERENCES[function], others)):
        if wrapped := re.match(r"(?:C|factor|as\.factor)\s*\(", first):
            inner, *surplus = _split_arguments(first[wrapped.end() :])
            first = first if any(surplus) else inner
        return Factor(_column_of(first), WITH_REFERENCE[0], _read_level(level[1]))
    form = PLAIN if function == "I" else function + "({})"
    form = _R_SPELLINGS.get(form, form)
    if others or form not in (CATEGORY, *TRANSFORMS):
        return None
    return Factor(_column_of(first), form)


def _column_of(argument: str) -> str:
    """Name the column that an argument is, or the one that the sites derive from it."""
    if re.fullmatch(_COLUMN, argument) and not re.match(r"[^`(]*[<>&!%]", argument):
        return _unquote(argument)
    name = f"I({argument})"
    if len(name.encode(errors="replace")) > TEXT_BYTES_MAX:
        raise Invalid("formula_malformed", f"{quoted(name)} is too long; name it with --derive")
    try:
        parse_implied(name)
    except Invalid as fault:
        raise Invalid("formula_malformed", fault.message) from None
    return name


def _read_level(text: str) -> str:
    return spell_level(float(text)) if NUMERAL.fullmatch(text) else _unquote(text)


def _distinct(terms: Iterable[ModelTerm]) -> ModelTerms:
    kept: dict[frozenset[Factor], ModelTerm] = {}
    for term in terms:
        if len(kept.setdefault(frozenset(term), tuple(dict.fromkeys(term)))) > FACTORS_MAX:
            raise Invalid("study_too_large", f"an interaction has more than {FACTORS_MAX} factors")
        check_width(len(kept))
    return tuple(kept.values())


def _unquote(text: str) -> str:
    text = text[2:-1] if text.startswith("Q(") else text
    return text[1:-1] if text.startswith(("`", "'", '"')) else text
