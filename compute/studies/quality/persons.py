"""Rows are not people: does an identifier of persons repeat among a site's rows?"""

from dataclasses import dataclass
from itertools import compress

from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from p2p_aios.tables.names import column_key


@dataclass(frozen=True, slots=True)
class Repeats:
    sites: tuple[str, ...]
    """Empty unless all sites allow figures of their own."""
    columns: tuple[str, ...]
    """Only those that the study reads, since a site has approved no others."""


def find_repeats(study: StudyFacts) -> Asking[Repeats | None]:
    """Find out whether an identifier repeats at any site."""
    sites, columns = study.sites if study.rules.allows_site_figures else (), tuple(study.kinds)
    flagged, *flags = yield FlagRepeats(len(sites), columns, study.rules.cell_min)
    if not flagged:
        return None
    return Repeats(tuple(compress(sites, flags)), tuple(compress(columns, flags[len(sites) :])))


@dataclass(frozen=True, slots=True)
class FlagRepeats:
    """Whether more than a small count of rows repeats: at all, at each site, and in each column."""

    TAG = "FlagRepeats"

    sites: int
    columns: tuple[str, ...]
    cell_min: int

    @property
    def layout(self) -> SumLayout:
        return ((1 + self.sites + len(self.columns), 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        if not rows.repeated or rows.repeated.rows < self.cell_min:
            return [0] * self.layout[0][0]
        key = column_key(rows.repeated.column)
        sites = (site == rows.site for site in range(self.sites))
        return [1, *sites, *(column_key(name) == key for name in self.columns)]
