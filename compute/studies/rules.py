"""Disclosure rules. They prevent accidents; only an ε bounds many questions together."""

from collections.abc import Sequence
from dataclasses import dataclass, fields
from typing import Annotated, Final

from p2p_aios.codec.limits import Range
from p2p_aios.codec.versions import Since

LEVELS_MAX: Final = 200


@dataclass(frozen=True, slots=True)
class DisclosureRules:
    """The rules of one site. Unlike DataSHIELD's, they judge totals, which can be falsified."""

    TAG = "DisclosureRules"

    cell_min: Annotated[int, Range(1, 10**6)] = 3
    """Least rows behind a figure. A count of zero is shown."""
    cohort_min: Annotated[int, Range(1, 10**9)] = 10
    """Least rows of a study, at all sites together. A site with fewer asks its owner."""
    parameters_percent: Annotated[int, Range(1, 100)] = 33
    """Most parameters of a model, and most levels of a column, for 100 rows."""
    levels_max: Annotated[int, Range(2, LEVELS_MAX)] = 40
    allows_two_sites: bool = False
    """Of two sites, each sees the other's sums."""
    allows_site_figures: bool = False
    """Whether a result may have figures of this site alone."""
    allows_trees: bool = False
    """Their exact histograms show single rows to the other sites."""
    allows_wide_models: bool = False
    """Whether a training may fit a linear model beyond the limit on parameters."""
    allows_publishing: bool = False
    """Whether a trained model may get a record on the chain."""
    allows_averaging: bool = False
    """Whether a study may average models that the sites have trained. Their mean can show rows."""
    absences_max: Annotated[int, Range(0, 62), Since(6)] = 0
    """So many sites may be missing from a round. Two sums then estimate a missing site's update."""

    @property
    def sites_min(self) -> int:
        """Least sites that have rows in the cohort."""
        return 3 if not self.allows_two_sites else 1 if self.allows_site_figures else 2


PERMISSIONS: Final = tuple(f.name for f in fields(DisclosureRules) if f.default is False)
"""Each needs an option of its own. No kind of study and no approval implies one."""


def strictest(rules: Sequence[DisclosureRules]) -> DisclosureRules:
    return DisclosureRules(
        max(site.cell_min for site in rules),
        max(max(site.cohort_min, site.cell_min) for site in rules),
        min(site.parameters_percent for site in rules),
        min(site.levels_max for site in rules),
        **{name: all(getattr(site, name) for site in rules) for name in PERMISSIONS},
        absences_max=min(site.absences_max for site in rules),
    )
