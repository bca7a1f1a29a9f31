"""What a random intercept shows of single sites, and the consent that it therefore needs.

Masks cannot hide these figures. In a linear model with the ratio g of the two variances, a site
with n rows and the sums t adds t / (1 + ng) to a total, so the totals at a few values of g give
every n and t. The totals of a logistic model give the rows and events in the same way. So the fit
asks for each site's sums outright, which also saves most of its steps.
"""

from dataclasses import dataclass
from typing import Final

from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid

_SHOWN: Final = "(1 | site) shows each site's number of rows and its means to the other sites"
OWN_CONSENT: Final = f"{_SHOWN}. Real sites must agree with --allow-site-figures"


def discloses(rules: DisclosureRules) -> str:
    if not rules.allows_site_figures:
        return "It has a random intercept, so the study ends without --allow-site-figures."
    return (
        "For the random intercept, the other sites see your number of rows, and your own sum of "
        "each term and of the outcome, also where that is a small count. The result says how much "
        "the sites differ."
    )


def check_sites(study: StudyFacts) -> Asking[None]:
    """Refuse before any site's own sums leave.

    Raises Invalid: `model_disclosive`, `cohort_too_small`.
    """
    if not study.rules.allows_site_figures:
        raise Invalid(
            "model_disclosive",
            f"{_SHOWN}, and not all sites allow that (--allow-site-figures); "
            "use --site-intercepts or --meta in its place",
        )
    if len(study.sites) - study.empty_sites < 2:
        raise Invalid("cohort_too_small", "(1 | site) needs rows at two sites or more")
    (small,) = yield FlagSmallSite(study.rules.cell_min)
    if small:
        why = f"(1 | site) needs {study.rules.cell_min} rows at each site that has any"
        raise Invalid("model_disclosive", f"{why}; leave out the smallest, or widen the cohort")


@dataclass(frozen=True, slots=True)
class FlagSmallSite:
    TAG = "FlagSmallSite"

    cell_min: int

    @property
    def layout(self) -> SumLayout:
        return ((1, 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        return [0 < rows.count < self.cell_min]
