"""The balance and the weights of a propensity model, and its sentences of methods."""

from collections.abc import Mapping

from compute.studies.propensity.balance import BALANCED_MAX
from compute.studies.regression.formula import ModelFormula
from compute.studies.reports.blocks import NO_FIGURE, BarPlot, ReportBlock, TextTable, show_figure
from compute.studies.reports.labels import label_of
from compute.studies.reports.terms import describe_terms, label_term
from compute.studies.result import Figure, StudyResult


def present_balance(model: ModelFormula, result: StudyResult) -> tuple[list[ReportBlock], str]:
    treatment = label_of(model.outcome.column, result)
    terms = ", ".join(label_term(term, result) for term in model.terms)
    methods = (
        "Rows were weighted by stabilised inverse probabilities of treatment, for the average "
        f"treatment effect. The propensity score came from one logistic regression of {treatment} "
        f"on {terms}, fitted to the rows of all sites. Weights were capped at "
        f"{result.facts['weight_cap']}, and were taken as known in the robust errors. Balance was "
        "judged by standardised differences, with the pooled standard deviation before weighting."
    )
    if knots := result.tables.get("propensity_knots"):
        splines = describe_terms(StudyResult({"spline_knots": knots}))
        methods += f" In the propensity model: {splines}"
    return [*_present_differences(model, result), _present_weights(treatment, result)], methods


def _present_differences(model: ModelFormula, result: StudyResult) -> list[ReportBlock]:
    first, second = (str(row[0]) for row in result.tables["weights"].rows)
    labels = {f.name: label_term((f,), result) for term in model.terms for f in term}
    rows, names, before, after = [], [], [], []
    for line in result.tables["balance"].records():
        name = labels.get(str(line["term"])) or label_of(str(line["term"]), result)
        if line["level"] is not None:
            name += f": {line['level']}"
        rows.append((name, *_show_line(line, "before"), *_show_line(line, "after")))
        if line["smd_before"] is not None and line["smd_after"] is not None:
            names.append(name)
            before.append(abs(float(line["smd_before"])))
            after.append(abs(float(line["smd_after"])))
    note = (
        f"Means or shares by {label_of(model.outcome.column, result)}: {second} vs {first}. SMD is "
        f"their standardised difference; up to {BALANCED_MAX} either way counts as balanced."
    )
    if len(names) < len(rows):
        note += f" {NO_FIGURE} hides a column in which very few rows stand out from their group."
    head = ("Term", "Before weighting", "SMD", "After weighting", "SMD")
    table = TextTable("Balance", head, rows, note)
    series = [("Before weighting", before), ("After weighting", after)]
    plot = BarPlot("Balance plot", "Absolute standardised difference", names, series)
    return [table, plot] if names else [table]


def _show_line(line: Mapping[str, Figure], stage: str) -> list[str]:
    if (difference := line[f"smd_{stage}"]) is None:
        return [NO_FIGURE] * 2
    means = [float(line[f"mean_{group}_{stage}"] or 0) for group in (1, 0)]
    shown = [show_figure(mean) if line["level"] is None else f"{mean:z.1%}" for mean in means]
    return [" vs ".join(shown), f"{difference:z.3f}"]


def _present_weights(treatment: str, result: StudyResult) -> TextTable:
    facts = result.facts
    capped = show_figure(facts["weights_capped"])
    if bound := facts.get("weights_capped_below"):
        capped = f"fewer than {bound:,}"
    head = (treatment, "Rows", "Sum of weights", "Effective sample size")
    rows = [[show_figure(cell) for cell in row] for row in result.tables["weights"].rows]
    note = f"Rows whose weight was capped at {facts['weight_cap']}: {capped}."
    return TextTable("Propensity weights", head, rows, note)
