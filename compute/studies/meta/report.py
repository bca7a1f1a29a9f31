"""What a meta-analysis adds to a report: heterogeneity, and with consent the sites' estimates."""

from typing import Final

from compute.studies.meta.pooling import DERSIMONIAN_LAIRD, REML
from compute.studies.reports.blocks import ForestPlot, ReportBlock, TextTable, show_figure, show_p
from compute.studies.reports.coefficients import name_baseline, show_estimate
from compute.studies.reports.terms import label_coefficients
from compute.studies.result import Figure, StudyResult

_FORESTS_MAX: Final = 12
_METHODS: Final = {
    DERSIMONIAN_LAIRD: "the method of DerSimonian and Laird",
    REML: "restricted maximum likelihood (REML)",
}


def present_meta(result: StudyResult, measure: str) -> tuple[list[ReportBlock], str]:
    """Return the blocks that follow the coefficients, and sentences for the paragraph of methods.

    measure: such as "Odds ratio".
    """
    labels = label_coefficients(result)
    rows = [
        (labels[str(term)], str(sites), show_figure(tau2), _percent(i2), show_figure(q), show_p(p))
        for term, sites, tau2, i2, q, p in result.tables["heterogeneity"].rows
    ]
    scale = f"log {measure.lower()}" if measure.endswith("ratio") else measure.lower()
    note = f"τ² is the variance of the {scale} between sites, and p is that of Cochran's Q."
    plotted = []
    if "site_estimates" in result.tables:
        plotted = [term for term in labels if term != "Intercept"] or list(labels)
    else:
        note += " The sites' estimates are not shown: not all sites allow their own figures."
    if len(plotted) > _FORESTS_MAX:
        note += f" The first {_FORESTS_MAX} terms follow by site; site_estimates.csv has all."
    head = ("Term", "Sites", "τ²", "I²", "Q", "p")
    blocks: list[ReportBlock] = [TextTable("Heterogeneity between sites", head, rows, note)]
    for term in plotted[:_FORESTS_MAX]:
        blocks += _present_sites(term, labels[term], measure, result)
    methods = (
        "Each coefficient was pooled separately in a random-effects meta-analysis with "
        "inverse-variance weights, over the sites that could estimate it within the disclosure "
        "rules. The variance between sites (τ²) was estimated by "
        f"{_METHODS[str(result.facts['meta_method'])]}. The 95 % confidence intervals and "
        "two-sided p-values are those of z tests, without adjustment for multiple comparisons."
    )
    return blocks, methods


def _present_sites(term: str, label: str, measure: str, result: StudyResult) -> list[ReportBlock]:
    lines = [row for row in result.tables["site_estimates"].records() if row["term"] == term]
    pooled = next(row for row in result.tables["coefficients"].records() if row["term"] == term)
    weights = [float(row["weight_percent"] or 0) / 100 for row in lines if not row["left_out"]]
    if pooled["estimate"] is not None:
        lines.append({**pooled, "site": "Pooled (random effects)", "weight_percent": 100.0})
    is_ratio, rows, plotted = measure.endswith("ratio"), [], []
    for line in lines:
        site, value, low, high = (
            line[key] for key in ("site", "estimate", "conf_low", "conf_high")
        )
        if value is None or low is None or high is None:
            shown = f"left out: {line['left_out']}"
        else:
            shown = show_estimate(value, low, high, is_ratio)
            plotted.append((str(site), float(value), float(low), float(high)))
        rows.append((str(site), shown, _percent(line["weight_percent"])))
    if term == "Intercept":
        measure = name_baseline(measure)
    head = ("Site", f"{measure} (95 % CI)", "Weight")
    table = TextTable(f"By site: {label}", head, rows, is_printed=False)
    forest = ForestPlot(f"Forest plot of the sites: {label}", measure, plotted, is_ratio, weights)
    return [table, forest] if plotted else [table]


def _percent(value: Figure) -> str:
    return f"{value:.1f} %" if isinstance(value, float) else show_figure(value)
