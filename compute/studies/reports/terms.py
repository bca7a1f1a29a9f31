"""The terms of a fitted model in a reader's words, from the result's table `term_coding`."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from compute.studies.regression.splines import SplineArguments
from compute.studies.regression.terms import PLAIN, SPLINE, TRANSFORMS, ModelTerm, bare_expression
from compute.studies.reports.labels import label_of
from compute.studies.result import Figure, StudyResult

TIMES: Final = " \N{MULTIPLICATION SIGN} "
_POWERS: Final = {"I({} ** 2)": "²", "I({} ** 3)": "³"}
_GROUPED: Final = re.compile(
    r"I\((?:cut|factor|ordered|fct_collapse)"
    r"\(\s*([\w.\x80-\U0010ffff]+|`[^`]+`)\s*,(?:[^()]|\([^()]*\))*\)\)"
)
"""Bands or merged levels of one column. Their names say the rest."""


@dataclass(frozen=True, slots=True)
class LabelledFactor:
    """One factor of one coefficient."""

    label: str
    level: Figure
    """The level of a category, or the number of a spline's column."""
    reference: Figure
    is_spline: bool

    def __str__(self) -> str:
        return self.label if self.level is None else f"{self.label}: {self.level}"


@dataclass(frozen=True, slots=True)
class LabelledTerm:
    name: str
    """As in the table `term_tests`."""
    coefficients: Mapping[str, Sequence[LabelledFactor]]

    @property
    def factors(self) -> Sequence[LabelledFactor]:
        """In a:b without a, some coefficients lack a factor."""
        return max(self.coefficients.values(), key=len)

    @property
    def label(self) -> str:
        return TIMES.join(factor.label for factor in self.factors)

    @property
    def reference(self) -> Figure:
        """Only a category that stands alone has one, and only if a level has no coefficient."""
        first, *others = self.factors
        levels = [factors[0].level for factors in self.coefficients.values()]
        return None if others or first.reference in levels else first.reference


def read_terms(result: StudyResult) -> list[LabelledTerm]:
    """List the terms in the order of the formula."""
    terms: dict[str, dict[str, list[LabelledFactor]]] = {}
    for term, coefficient, column, form, level, reference in rows_of("term_coding", result):
        label = label_factor(str(column), str(form), result)
        factors = terms.setdefault(str(term), {}).setdefault(str(coefficient), [])
        factors.append(LabelledFactor(label, level, reference, form == SPLINE))
    return [LabelledTerm(name, coefficients) for name, coefficients in terms.items()]


def rows_of(table: str, result: StudyResult) -> Sequence[Sequence[Figure]]:
    return result.tables[table].rows if table in result.tables else ()


def label_factor(column: str, form: str, result: StudyResult) -> str:
    if grouped := _GROUPED.fullmatch(column):
        column = grouped[1].strip("`")
    label = bare_expression(label_of(column, result))
    if form in _POWERS:
        return (f"({label})" if " " in label else label) + _POWERS[form]
    if form == SPLINE:
        return f"{label} (spline)"
    return (form.removeprefix("np.") if form in TRANSFORMS else PLAIN).format(label)


def label_term(term: ModelTerm, result: StudyResult) -> str:
    return TIMES.join(label_factor(factor.column, factor.form, result) for factor in term)


def label_coefficients(result: StudyResult) -> dict[str, str]:
    """Give each coefficient's name a label that can stand alone, such as `Sex: male`."""
    labels = {str(row[0]): str(row[0]) for row in rows_of("coefficients", result)}
    for term in read_terms(result):
        labels |= {name: TIMES.join(map(str, own)) for name, own in term.coefficients.items()}
    return labels


def describe_terms(result: StudyResult) -> str:
    """Write the sentences of the methods on splines and on tests of whole terms, if any apply."""
    knots: dict[str, list[float]] = {}
    for _, column, _, value in rows_of("spline_knots", result):
        knots.setdefault(str(column), []).append(float(value or 0))
    sentences = []
    for column, (low, *inner, high) in knots.items():
        arguments = SplineArguments(len(inner) + 1, tuple(inner), (low, high))
        sentences.append(
            f"A natural cubic spline was used for {label_factor(column, PLAIN, result)}, as by "
            f"ns({bare_expression(column)}, {arguments}) in R."
        )
    tests = rows_of("term_tests", result)
    if tests and any(len(term.coefficients) > 1 for term in read_terms(result)):
        statistic = "F" if tests[0][1] == "F" else "χ²"
        sentences.append(f"Whole terms were tested by Wald's {statistic}, given all other terms.")
    return " ".join(sentences)
