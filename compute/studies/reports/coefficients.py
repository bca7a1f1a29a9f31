"""The table and the plots of a regression or a Cox model."""

from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any

from compute.studies.course import DECIMALS
from compute.studies.regression.terms import PLAIN
from compute.studies.reports.blocks import (
    EffectPlot,
    ForestPlot,
    ReportBlock,
    TextTable,
    show_figure,
    show_interval,
    show_p,
)
from compute.studies.reports.terms import (
    TIMES,
    LabelledTerm,
    label_coefficients,
    label_factor,
    read_terms,
    rows_of,
)
from compute.studies.result import Figure, StudyResult


def present_coefficients(result: StudyResult, measure: str) -> list[ReportBlock]:
    """measure: such as "Hazard ratio". A ratio is the exponential of a coefficient."""
    if "term_coding" not in result.tables:
        return _present_first_version(result, measure)
    terms, is_ratio = read_terms(result), measure.endswith("ratio")
    blocks: list[ReportBlock] = [_tabulate(terms, result, measure)]
    if plotted := list(_forest_rows(terms, result)):
        blocks.append(ForestPlot("Forest plot", measure, plotted, is_ratio))
    return [*blocks, *_plot_splines(terms, result, measure)]


def name_baseline(measure: str) -> str:
    """An intercept is no ratio or difference, but the odds, the rate or the risk itself."""
    return measure.removesuffix(" ratio").removesuffix(" difference")


def show_estimate(estimate: Figure, low: Figure, high: Figure, is_ratio: bool) -> str:
    """Write a coefficient with its interval, or the ratio that it is the logarithm of."""
    value, *ends = (_ratio(figure) if is_ratio else figure for figure in (estimate, low, high))
    # A ratio for one dollar or one day lies so near 1 that three digits would hide it.
    digits = next((n for n in range(3, 9) if len({show_figure(e, n) for e in ends}) > 1), 9)
    return show_interval(value, ends[0], ends[1], digits)


def _ratio(value: Figure) -> Figure:
    if value is None:
        return None
    if abs(float(value)) > 700:
        return f"exp({show_figure(value)})"
    return float(DECIMALS.exp(Decimal(value)))


def _tabulate(terms: Sequence[LabelledTerm], result: StudyResult, measure: str) -> TextTable:
    is_ratio = measure.endswith("ratio")
    cells = {
        str(name): (show_estimate(estimate, low, high, is_ratio), show_p(p))
        for name, estimate, _, low, high, p, *_ in result.tables["coefficients"].rows
    }
    tests = {row[0]: row[-1] for row in rows_of("term_tests", result)}
    curves = {row[0] for row in rows_of("spline_curves", result)}
    coded = {name for term in terms for name in term.coefficients}
    rows = [[name, *own, ""] for name, own in cells.items() if name not in coded]
    if not terms and (baseline := name_baseline(measure)) != measure:
        return TextTable(baseline, ["Term", f"{baseline} (95 % CI)"], [row[:2] for row in rows])
    notes = ["An intercept is the baseline, where all other terms are 0."] if rows else []
    for term in terms:
        first, whole = next(iter(term.coefficients)), show_p(tests.get(term.name))
        if all(factor.level is None for factor in term.factors):
            rows.append([term.label, *cells[first], whole])
        elif term.name in curves and len(term.coefficients) > 1:
            rows.append([term.label, "see its curve", "", whole])
        else:
            rows += ([term.label, "", "", whole], *_level_rows(term, cells, is_ratio))
    head = ["Term", f"{measure} (95 % CI)", "p"]
    if tests and any(len(term.coefficients) > 1 for term in terms):
        head.append("p of the term")
        notes.append("The p of a term tests that all its coefficients are 0.")
    shown = [row[: len(head)] for row in rows]
    return TextTable(f"{measure}s", head, shown, " ".join([*notes, *_explain(terms, result)]))


def _level_rows(
    term: LabelledTerm, cells: Mapping[str, tuple[str, str]], is_ratio: bool
) -> Iterator[list[str]]:
    if term.reference is not None:
        yield [f"  {term.reference}", f"{1 if is_ratio else 0} (reference)", "", ""]
    for name, factors in term.coefficients.items():
        if len(factors) < len(term.factors):
            words = list(map(str, factors))
        else:
            words = [
                f"piece {f.level}" if f.is_spline else str(f.level or f.label) for f in factors
            ]
        yield [f"  {TIMES.join(words)}", *cells[name], ""]


def _explain(terms: Sequence[LabelledTerm], result: StudyResult) -> Iterator[str]:
    crossed = [factor for term in terms if len(term.factors) > 1 for factor in term.factors]
    if crossed:
        bases = {f"{f.label} = {f.reference}": None for f in crossed if f.reference is not None}
        references = f" or at their reference ({', '.join(bases)})" if bases else ""
        yield (
            "The figures of a term that is part of an interaction hold where the other parts are "
            f"0{references}."
        )
    if any(factor.is_spline for factor in crossed):
        yield "A spline is 0 at its lower boundary knot."
    curves = {row[0] for row in rows_of("spline_curves", result)}
    if any(f.is_spline for term in terms if term.name not in curves for f in term.factors):
        yield "The pieces of a spline have no meaning one by one."


def _forest_rows(
    terms: Sequence[LabelledTerm], result: StudyResult
) -> Iterator[tuple[str, float, float, float]]:
    labels = label_coefficients(result)
    points = {
        name: (labels[str(name)], float(estimate), float(low), float(high))
        for name, estimate, _, low, high, *_ in result.tables["coefficients"].rows
        if estimate is not None and low is not None and high is not None
    }
    for term in terms:
        rows = [points[name] for name in term.coefficients if name in points]
        if not rows or any(factor.is_spline for factor in term.factors):
            continue
        if term.reference is not None:
            yield f"{term.label}: {term.reference} (ref.)", 0.0, 0.0, 0.0
        yield from rows


def _plot_splines(
    terms: Sequence[LabelledTerm], result: StudyResult, measure: str
) -> Iterator[EffectPlot]:
    columns = {term: str(column) for term, column, *_ in rows_of("spline_knots", result)}
    for term in terms:
        rows: list[Any] = [row for row in rows_of("spline_curves", result) if row[0] == term.name]
        if not rows:
            continue
        label = label_factor(columns[term.name], PLAIN, result)
        effect = "Difference" if measure == "Coefficient" else measure
        title = f"{effect} by {label}, compared with {rows[0][2]:,.6g}"
        if conditions := _hold_partners(term, terms):
            title += f", where {' and '.join(conditions)}"
        points = [(value, estimate, low, high) for _, value, _, estimate, low, high in rows]
        yield EffectPlot(title, label, f"{effect} (95 % CI)", points, measure.endswith("ratio"))


def _hold_partners(spline: LabelledTerm, terms: Sequence[LabelledTerm]) -> list[str]:
    """Say where the factors that interact with a spline add nothing to its curve."""
    crossed = [term for term in terms if spline.label in (f.label for f in term.factors)]
    partners = (f for term in crossed for f in term.factors if f.label != spline.label)
    return sorted({f"{factor.label} = {factor.reference or 0}" for factor in partners})


def _present_first_version(result: StudyResult, measure: str) -> list[ReportBlock]:
    """The pages of release 0.13.0 have the names and the order of `coefficients.csv`."""
    is_ratio, rows, plotted, notes = measure.endswith("ratio"), [], [], set()
    for term, estimate, _, low, high, p in result.tables["coefficients"].rows:
        rows.append((str(term), show_estimate(estimate, low, high, is_ratio), show_p(p)))
        if "[T." in str(term):
            notes.add(f"[T.x] compares level x with the reference: {result.facts['references']}.")
        if str(term).partition("[")[0] == "Intercept":
            notes.add("An intercept is the baseline, where all other terms are 0.")
        elif estimate is not None and low is not None and high is not None:
            plotted.append((str(term), float(estimate), float(low), float(high)))
    head = ("Term", f"{measure} (95 % CI)", "p")
    text = TextTable(f"{measure}s", head, rows, " ".join(sorted(notes)))
    return [text, ForestPlot("Forest plot", measure, plotted, is_ratio)] if plotted else [text]
