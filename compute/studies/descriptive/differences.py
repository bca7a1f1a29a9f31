"""Which site has other units or codes, for version 1 of `describe`? Later studies ask `quality`.

A site compares its column with the total at home, and answers with a flag. Each site counts once
in that total, whatever its size: the pooled rows would make a large odd site look usual.
"""

from bisect import bisect_right
from dataclasses import dataclass
from fractions import Fraction
from itertools import accumulate
from typing import Final

import numpy as np

from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts, ask, in_slot, together
from compute.studies.descriptive.levels import HashedColumn, Levels
from compute.studies.descriptive.moments import Moments, find_moments, pool_moments
from compute.studies.quality.differences import DIFFERENCES
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows

MISSING_CODES: Final = (0, -1, 9, -9, 99, -99, 999, -999, 9999, -9999, 99999)
_VALUES_MIN: Final = 10
"""A site with fewer values is not compared."""
_SURPRISE: Final = 5
"""Rows that must be expected before their absence counts."""
_OCTAVE, _SIZES = 8, 768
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

    def measure(self, rows: SiteRows) -> list[int]:
        coded, levels, sizes = self.profile(rows)
        lacking = [0 if count else sum(coded) + sum(sizes) for count in coded]
        median = self.percentiles(sizes, 50)
        votes = (size in median for size in range(_SIZES))
        return [*coded, *lacking, any(levels), *map(bool, levels), *votes]

    def profile(self, rows: SiteRows) -> tuple[list[int], list[int], list[int]]:
        """A site's rows with each of `MISSING_CODES`, with each level, and of each other size."""
        total, codes = rows.add(self._count), len(MISSING_CODES)
        return total[:codes], total[codes:-_SIZES], total[-_SIZES:]

    def percentiles(self, sizes: list[int], *percents: int) -> list[int]:
        if self.levels or sum(sizes) < max(_VALUES_MIN, self.cell_min):
            return []
        return [bisect_right([*accumulate(sizes)], sum(sizes) * p // 100) for p in percents]

    def _count(self, chunk: RowChunk) -> list[int]:
        values = chunk.numbers(self.column)
        plain = np.abs(values[~np.isnan(values) & ~np.isin(values, MISSING_CODES)])
        sizes = np.clip((np.log2(plain) + 32) * _OCTAVE, 0, _SIZES - 1).astype(np.int64)
        codes = chunk.codes(self.column, self.levels) if self.levels else sizes[:0]
        return [
            *((values == code).sum() for code in MISSING_CODES),
            *np.bincount(codes[codes >= 0], minlength=len(self.levels)).tolist(),
            *np.bincount(sizes, minlength=_SIZES).tolist(),
        ]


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

    def measure(self, rows: SiteRows) -> list[int]:
        coded, levels, sizes = self.poll.profile(rows)
        signs = {
            "units": self._has_other_units(sizes) and self._varies(rows),
            "codes": self._has_other_codes(levels),
            "missing_code": any(
                count >= self.poll.cell_min
                and count * others >= _SURPRISE * sum(coded + sizes)
                and self._stands_alone(code, rows)
                for code, count, others in zip(MISSING_CODES, coded, self.lacking, strict=True)
            ),
        }
        flag = next((place for place, name in enumerate(DIFFERENCES) if signs.get(name)), 0)
        return in_slot([flag], rows.site, self.sites)

    def _stands_alone(self, code: int, rows: SiteRows) -> bool:
        """An age of 99 is no code if others are 97. But no positive value explains -999."""

        def has_neighbour(chunk: RowChunk) -> bool:
            values = chunk.numbers(self.poll.column)
            gaps = np.abs(values[(values < 0) | (code >= -1)] - code)
            return bool(((gaps > 0) & (gaps < max(self.deviation / 2, abs(code) / 8))).any())

        return not any(rows.chunks.map(has_neighbour))

    def _varies(self, rows: SiteRows) -> bool:
        """A constant, such as the number of a hospital's beds, may differ by any factor."""
        return HashedColumn(self.poll.column, 1, b"").tally(rows) is None

    def _has_other_units(self, sizes: list[int]) -> bool:
        """A factor of about 2 counts for a narrow distribution, and one of 8 for a wide one."""
        if not (own := self.poll.percentiles(sizes, 5, 20, 50, 80, 95)):
            return False
        return any(
            abs(usual - own[2]) >= gap and not low <= usual <= high
            for usual in self.usual_sizes
            for gap, low, high in ((_OCTAVE - 1, own[0], own[4]), (3 * _OCTAVE, own[1], own[3]))
        )

    def _has_other_codes(self, own: list[int]) -> bool:
        """Whether the site lacks a usual level, and has an unusual one.

        That is no sign if it has only one class, or unless most other sites agree on two levels.
        """
        here, elsewhere = sum(own), sum(count for count, _ in self.levels) - sum(own)
        lacks_usual, has_unusual, agreed = False, False, 0
        for count, (total, lead) in zip(own, self.levels, strict=True):
            lacks_usual |= lead >= 0 and not count and total * here >= _SURPRISE * elsewhere
            has_unusual |= lead <= 0 and count >= max(_SURPRISE, self.poll.cell_min, here // 50)
            agreed += lead > (1 if count else -1)
        return lacks_usual and has_unusual and max(own) < here and agreed > 1
