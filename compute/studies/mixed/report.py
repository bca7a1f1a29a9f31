"""What a random intercept adds to the report of a regression."""

from typing import Final

from compute.studies.mixed.quadrature import POINTS
from compute.studies.reports.blocks import ReportBlock, TextTable, show_figure
from compute.studies.result import StudyResult

_FACTS: Final = {
    "sites_fitted": "Sites with rows",
    "site_deviation": "Standard deviation between sites",
    "icc": "Intraclass correlation (ICC)",
    "reml_criterion": "REML criterion",
}


def present_mixed(result: StudyResult) -> tuple[list[ReportBlock], str]:
    """Return the table of the sites' variation, and sentences for the paragraph of methods."""
    facts = result.facts
    note = "In (1 | site), 'site' means the sites of this study, and no column of their tables."
    method = "restricted maximum likelihood (REML)"
    if "reml_criterion" not in facts:
        method = f"maximum likelihood, with adaptive Gauss-Hermite quadrature at {POINTS} points"
        note += (
            " The deviation is that of the log odds, and the ICC takes π²/3 as the variance within "
            "a site. The odds ratios are conditional on the site."
        )
    rows = [(label, show_figure(facts[name], 4)) for name, label in _FACTS.items() if name in facts]
    methods = (
        f"Each of the {facts['sites_fitted']} sites had a normally distributed random intercept. "
        f"This mixed model was estimated by {method}. The 95 % confidence intervals and two-sided "
        "p-values are those of Wald z tests, without correction for the number of sites or for "
        "multiple comparisons. The sites saw each other's sizes and means."
    )
    return [TextTable("Random intercept for the site", ("Measure", "Value"), rows, note)], methods
