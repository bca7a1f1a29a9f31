"""Which site has other units or codes, for version 1 of `describe`? Later studies ask `quality`.

A site compares its column with the total at home, and answers with a flag. Each site counts once
in that total, whatever its size: the pooled rows would make a large odd site look usual.
"""

from bisect import bisect_right
from dataclasses import dataclass
from fractions import Fraction
from itertools import accumulate
from typing import Final

from compute.studies.algorithm import (
    COUNT_BITS,
    Asking,
    StudyFacts,
    ask,
    refuse_measuring,
    together,
)
from compute.studies.descriptive.levels import Levels
from compute.studies.descriptive.moments import Moments, find_moments, pool_moments
from compute.studies.quality.differences import DIFFERENCES
from compute.studies.ring import SumLayout

MISSING_CODES: Final = (0, -1, 9, -9, 99, -99, 999, -999, 9999, -9999, 99999)
_SIZES: Final = 768
"""Absolute values are counted in eight bins for each doubling, from 2^-32 to 2^64."""


def compare_values(column: str, levels: Levels, study: StudyFacts) -> Asking[dict[str, str]]:
    """levels: none, unless the column has categories."""
    poll = PollSites(column, levels.names, study.rules.cell_min)
    total, (moments,) = yield from together(ask(poll), find_moments(column))
    codes = len(MISSING_CODES)
    coded, lacking = total[:codes], total[codes : 2 * codes]
    voters, *users = total[2 * codes : -_SIZES]
    votes = list(accumulate(total[-_SIZES:]))
    middle = ((votes[-1] - 1) // 2, votes[-1] // 2) if votes[-1] else ()
    suspects = [
        Moments(-count, Fraction(-count * code), Fraction(-count * code**2))
        for code, count, others in zip(MISSING_CODES, coded, lacking, strict=True)
        if others
    ]
    rest = pool_moments([moments, *suspects])
    flags = yield FlagDifference(
        poll,
        len(study.sites),
        tuple(bisect_right(votes, rank) for rank in middle),
        tuple(
            others
            * (code < -1 or (code - rest.mean) ** 2 > 7 * rest.variance)
            * bool(code or not users)
            for code, others in zip(MISSING_CODES, lacking, strict=True)
        ),
        float(rest.deviation),
        tuple((count, 2 * n - voters) for count, n in zip(levels.counts, users, strict=True)),
    )
    return {site: [*DIFFERENCES][n] for site, n in zip(study.sites, flags, strict=True) if n}


@dataclass(frozen=True, slots=True)
class PollSites:
    """How many sites have each level, and each size of the median?

    For each of `MISSING_CODES` also its rows, and the rows of the sites that do not have it.
    """

    TAG = "PollSites"

    column: str
    levels: tuple[str, ...]
    cell_min: int

    @property
    def layout(self) -> SumLayout:
        return ((2 * len(MISSING_CODES), COUNT_BITS), (1 + len(self.levels) + _SIZES, 16))

    measure = refuse_measuring


@dataclass(frozen=True, slots=True)
class FlagDifference:
    TAG = "FlagDifference"

    poll: PollSites
    sites: int
    usual_sizes: tuple[int, ...]
    """The lower and the upper median of the sites' medians."""
    lacking: tuple[int, ...]
    """For each of `MISSING_CODES` below -1 or far from other values: rows of sites without it."""
    deviation: float
    """The standard deviation of those other values."""
    levels: tuple[tuple[int, int], ...]
    """The rows of each, and the sites with it minus those without."""

    @property
    def layout(self) -> SumLayout:
        return ((self.sites, 16),)

    measure = refuse_measuring
