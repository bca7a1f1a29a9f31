"""The pooled life table: events and censored rows by time and group. Only the sites see it.

A time's *key* is its 64 bits as an integer, which sorts as the time does. The sites add the keys of
their events, and the squares, in ranges. Without variance, a range holds one time: its mean. Other
ranges are divided, until all times are known or there are too many.
"""

import struct
from dataclasses import dataclass
from decimal import Decimal
from itertools import accumulate, pairwise
from typing import Final

import numpy as np

from compute.exact.quantize import Int64s
from compute.studies.algorithm import COUNT_BITS, Asking
from compute.studies.distributions import round_step
from compute.studies.kinds.survival.follow_up import FollowUp
from compute.studies.kinds.survival.settings import GRID_MAX
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows

SEARCH_STEPS_MAX: Final = 16
EVENT_TIMES_MAX: Final = 10_000
CELLS_MAX: Final = 50_000
"""Event times × groups. Beyond either limit, times are rounded."""
_SHIFTS: Final = (0, 16, 32, 48)
"""Keys are added in four parts, so that a chunk's sums of squares are exact in floating point."""

KeyRanges = list[tuple[int, int, int]]
"""Start, stop and number of events, in ascending order."""


def key_of(time: float) -> int:
    return int.from_bytes(struct.pack(">d", time))


def time_of(key: int) -> float:
    return float(struct.unpack(">d", key.to_bytes(8))[0])


def find_event_times(follow_up: FollowUp, times_max: int) -> Asking[KeyRanges]:
    """At most 4 × `times_max` ranges (or one for each power of 16) that hold all events."""
    exact: KeyRanges = []
    asked = list(pairwise([*range(0, 511 << 54, 1 << 54), key_of(float("inf"))]))
    for _ in range(SEARCH_STEPS_MAX):
        total, mixed = (yield SumEventKeys(follow_up, tuple(asked))), {}
        for place, (start, stop) in enumerate(asked):
            count, squares, *sums = total[place :: len(asked)]
            mean = sum(n << shift for n, shift in zip(sums, _SHIFTS, strict=True)) // (count or 1)
            if count * squares != sum(n * n for n in sums):
                mixed[start, stop, count] = mean
            elif count:
                exact.append((mean, mean + 1, count))
        if not mixed or len(exact) + len(mixed) > times_max:
            break
        asked, events = [], sum(abs(count) for _, _, count in mixed)
        for (start, stop, count), mean in mixed.items():
            parts = min(16 * count, max(times_max * count // events, times_max // len(mixed)))
            # The cut at the mean also parts times that differ only in their last bit.
            cuts = {mean + 1, *(start + (stop - start) * n // parts for n in range(parts + 1))}
            asked += pairwise(sorted(cuts))
    return sorted([*exact, *mixed])


def limit_times(groups: int) -> int:
    return min(EVENT_TIMES_MAX, CELLS_MAX // groups)


def round_times(ranges: KeyRanges, cell_min: int, tolerance: float) -> list[float]:
    """A grid whose first 20 times cover 95 % of the events. The last events do not affect it."""
    later = list(accumulate(count for _, _, count in reversed(ranges)))
    skipped = sum(count < max(cell_min, later[-1] // 20) for count in later)
    reach = max(0.0, time_of(ranges[-1 - skipped][0]) - tolerance)
    step = round_step(Decimal(repr(reach or 20)) / 20)
    return [float(step * n) for n in range(1, GRID_MAX + 1)]


@dataclass(frozen=True, slots=True)
class SumEventKeys:
    TAG = "SumEventKeys"

    follow_up: FollowUp
    ranges: tuple[tuple[int, int], ...]

    @property
    def layout(self) -> SumLayout:
        return ((len(self.ranges), COUNT_BITS), (len(self.ranges), 72), (4 * len(self.ranges), 56))

    def measure(self, rows: SiteRows) -> list[int]:
        follow_up, (starts, stops) = self.follow_up, np.array(self.ranges).T

        def add(chunk: RowChunk) -> Int64s:
            keys = keys_of(chunk, follow_up.time)[follow_up.events(chunk)]
            places = starts.searchsorted(keys, "right") - 1
            inside = (places >= 0) & (keys < stops[places])
            parts = np.array([keys[inside] >> shift & 0xFFFF for shift in _SHIFTS])
            weights = (None, (parts**2).sum(0), *parts)
            return np.array([np.bincount(places[inside], w, len(stops)) for w in weights], np.int64)

        return list(np.ravel(sum(rows.chunks.map(add))))


@dataclass(frozen=True, slots=True)
class CountExits:
    """For each group, from each key up to the next: censored rows, then events."""

    TAG = "CountExits"

    follow_up: FollowUp
    keys: tuple[int, ...]
    by: str | None
    groups: tuple[str, ...]

    @property
    def layout(self) -> SumLayout:
        return ((2 * len(self.keys) * len(self.groups), COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        return list(np.ravel(sum(rows.chunks.map(self._count))))

    def _count(self, chunk: RowChunk) -> Int64s:
        places = np.searchsorted(self.keys, keys_of(chunk, self.follow_up.time), "right") - 1
        if self.by is not None:
            places += chunk.codes(self.by, self.groups) * len(self.keys)
        cells = 2 * places + self.follow_up.events(chunk)
        return np.bincount(cells[cells >= 0], minlength=self.layout[0][0])


def keys_of(chunk: RowChunk, column: str) -> Int64s:
    # Adding zero turns -0.0 into 0.0.
    return (chunk.numbers(column) + 0.0).view(np.int64)
