"""Rows are not people: does an identifier of persons repeat among a site's rows?"""

from dataclasses import dataclass
from typing import Final

from compute.studies.algorithm import Asking, StudyFacts, in_slot
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows

NAME_BYTES_MAX: Final = 64


def find_repeats(study: StudyFacts) -> Asking[dict[str, str]]:
    """Find the sites where an identifier repeats, each with the name of its column."""
    names = yield NameRepeated(len(study.sites), study.rules.cell_min)
    return {
        site: name.to_bytes(NAME_BYTES_MAX).lstrip(b"\0").decode(errors="ignore")
        for site, name in zip(study.sites, names, strict=True)
        if name
    }


@dataclass(frozen=True, slots=True)
class NameRepeated:
    """Each site names its column, unless only a small count of rows repeats. No count leaves."""

    TAG = "NameRepeated"

    sites: int
    cell_min: int

    @property
    def layout(self) -> SumLayout:
        return ((self.sites, 8 * NAME_BYTES_MAX + 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        repeated = rows.repeated
        name = repeated.column if repeated and repeated.rows >= self.cell_min else ""
        return in_slot([int.from_bytes(name.encode()[:NAME_BYTES_MAX])], rows.site, self.sites)
