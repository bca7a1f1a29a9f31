"""Reads a formula such as `y ~ age * sex + C(cp)`. Only the submitter does: sites get `terms`."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated, Final, NoReturn

from compute.studies.regression.terms import (
    CATEGORY,
    FACTORS_MAX,
    NUMERAL,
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
_R_SPELLINGS: Final = {
    "factor({})": CATEGORY,
    "as.factor({})": CATEGORY,
    "I({}^2)": "I({} ** 2)",
    "I({}^3)": "I({} ** 3)",
}
_ADVICE: Final = {
    r"\^|\*\*": "write a power as I(x^2), and (a + b)^2 as a + b + a:b",
    r"/|%in%": "write nested terms as a + a:b, and a name with '/' in `backticks`",
    r"\.(?![\w.])": "name each term, since '.' cannot stand for the other columns",
    r"(relevel|C|factor|as\.factor)\s*\(": (
        "write a category as C(x), or with its reference level as C(x, Treatment('level'))"
    ),
    r"poly\s*\(": "write a polynomial as x + I(x^2) + I(x^3)",
    r"(np\.)?log\s*\([^()]*\+\s*1\s*\)": "write log(x + 1) as log1p(x)",
    r"(scale|center|standardize)\s*\(": "name the column itself, for a coefficient in its own unit",
    r"strata\s*\(": "write C(x) to adjust for a category; a Cox model is stratified only by site",
    r"([01][^()|`]*)?\|": "there are no random effects; regress has --site-intercepts",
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
    return ModelFormula(outcome, reader.rest(), reader.has_intercept, tuple(reader.offsets))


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
        for form, pattern in _PATTERNS.items():
            if match := self._take(pattern):
                level = match[2] if form in WITH_REFERENCE else ""
                level = spell_level(float(level)) if NUMERAL.fullmatch(level) else _unquote(level)
                return Factor(_unquote(match[1]), _R_SPELLINGS.get(form, form), level)
        known = ", ".join(form.format("x") for form in TRANSFORMS if "np." not in form)
        self._refuse(
            f"a column as {known}, C(x) or C(x, Treatment('level')); anything else must be a "
            "column in the sites' tables"
        )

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
        terms = self._sum(depth + 1)
        self.expect(r"\)", "')'")
        return terms

    def _take(self, pattern: str) -> re.Match[str] | None:
        if match := re.match(pattern, self._text):
            self._text = self._text[match.end() :].lstrip()
        return match

    def _refuse(self, wanted: str) -> NoReturn:
        place = quoted(self._text) if self._text else "its end"
        for pattern, advice in _ADVICE.items():
            if re.match(pattern, self._text):
                raise Invalid("formula_malformed", f"at {place} in the formula: {advice}")
        raise Invalid("formula_malformed", f"at {place}, the formula needs {wanted}")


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
