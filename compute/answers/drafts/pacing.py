"""Measures what drafts cost and gain, so that their length follows that.

All that is measured is forgotten in time, and what is not known is assumed to be cheap. So drafts
that have faded are tried again.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s

TRUSTED_STEPS: Final = (8, 64, 256)
"""For so many steps a time counts, if it was measured once, twice, or more often."""
SHARE_STEPS: Final = 256
"""In about so many steps, a share forgets what it has counted."""
SHARE_GUESSES: Final = 64
"""It also does so in about so many guesses of its grade."""
_PRIOR_GUESSES: Final = 4
"""A prior weighs as much as so many guesses."""
_FASTER: Final = 0.8
"""A time that falls to this share of itself shows that all others are out of date."""
_HOPED_ROWS: Final = 16
_HOPED_SHARE: Final = 0.9
"""Beyond what is measured, a row is taken to cost this share of a measured one, and at least as
much as if reading the weights cost `_HOPED_ROWS` rows."""
_SPEEDUP_STEPS: Final = 32
_AHEAD_ROWS: Final = 4
"""Kernels take rows in tiles. So the cost of a row is spread over up to so many."""


@dataclass(slots=True)
class _Timing:
    seconds: deque[float] = field(default_factory=lambda: deque(maxlen=len(TRUSTED_STEPS)))
    """The latest ones. Only the least counts, because a disturbance only adds time."""
    trusted_until: int = 0


class Timings:
    """The seconds that a pass takes, by the number of its rows."""

    def __init__(self) -> None:
        self._by_rows: dict[int, _Timing] = {}
        self._step = 0

    def age(self) -> None:
        """Let a step go by."""
        self._step += 1

    def record(self, rows: int, seconds: float) -> None:
        timing = self._by_rows.setdefault(rows, _Timing())
        if len(timing.seconds) == len(TRUSTED_STEPS) and seconds < _FASTER * min(timing.seconds):
            self._by_rows = {rows: timing}
        timing.seconds.append(seconds)
        timing.trusted_until = self._step + TRUSTED_STEPS[len(timing.seconds) - 1]

    def estimate(self, rows_max: int) -> Float64s:
        """The seconds for 0 to so many rows. They never fall, and are 0 if nothing is known."""
        known = sorted(
            (rows, min(timing.seconds))
            for rows, timing in self._by_rows.items()
            if timing.trusted_until >= self._step
        )
        rows, seconds = map(list, zip((0, 0.0), *known, strict=True))
        row_s = seconds[-1] / (rows[-1] + _HOPED_ROWS)
        if len(known) > 1:
            row_s = max(row_s, _HOPED_SHARE * (seconds[-1] - seconds[1]) / (rows[-1] - rows[1]))
        seconds.append(seconds[-1] + rows_max * row_s)
        rows.append(rows[-1] + rows_max)
        rising = np.minimum.accumulate(seconds[::-1])[::-1]
        return np.interp(np.arange(rows_max + 1), rows, rising)


class Shares:
    """How often the guesses of one drafter are right, for each of its grades."""

    def __init__(self, priors: Sequence[float]) -> None:
        self._priors = np.array(priors, np.float64)
        self._judged, self._right, self._frequencies = np.zeros((3, len(priors)))
        self.chances = self._priors
        """For each grade. They are renewed by `age`."""

    def record(self, grade: int, is_right: bool) -> None:
        kept = 1 - 1 / SHARE_GUESSES
        self._judged[grade] = kept * self._judged[grade] + 1
        self._right[grade] = kept * self._right[grade] + is_right
        self._frequencies[grade] += 1

    def age(self) -> None:
        """Let a step go by."""
        for counts in (self._judged, self._right, self._frequencies):
            counts *= 1 - 1 / SHARE_STEPS
        right = self._right + _PRIOR_GUESSES * self._priors
        self.chances = right / (self._judged + _PRIOR_GUESSES)

    def expect_gain(self, chance: float) -> float:
        """By how much one more guess is expected to exceed a chance that is already at hand."""
        # Until the grades have been counted, the sure ones are taken to be the frequent ones.
        frequencies = self._frequencies + self._priors**2
        return float(np.maximum(self.chances - chance, 0) @ frequencies / frequencies.sum())


@dataclass(frozen=True, slots=True)
class StepPrices:
    """What time costs in one step. The unit is a token: what the time would yield otherwise."""

    second: float
    rows: Float64s
    """For 0, 1, 2 and more drafted rows, beyond a step without any."""

    def next_row(self, drafted: int) -> float:
        """The price of a further row, after so many. It is infinite if there is no room."""
        ahead = self.rows[drafted + 1 : drafted + 1 + _AHEAD_ROWS].tolist()
        each = ((price - self.rows[drafted]) / count for count, price in enumerate(ahead, 1))
        return float(min(each, default=np.inf))

    def choose_rows(self, chances: Sequence[float]) -> int:
        """How many rows gain most. chances: that each gives a token, from high to low."""
        gains = np.cumsum([0, *chances])[: len(self.rows)]
        return int((gains - self.rows[: len(gains)]).argmax())


class Pacing:
    """The costs of the model's own passes."""

    def __init__(self) -> None:
        self._timings = Timings()
        self._tokens = self._time = 1.0
        """Moving averages, each in the unit of a step without drafts."""

    def quote(self, texts: int, drafted_max: int) -> StepPrices | None:
        """None until a step has been timed."""
        seconds = self._timings.estimate(texts + drafted_max)[texts:]
        if seconds[0] <= 0:
            return None
        second = float(texts / seconds[0]) * max(1.0, self._tokens / self._time)
        return StepPrices(second, (seconds - seconds[0]) * second)

    def record_pass(self, rows: int, seconds: float) -> None:
        self._timings.age()
        self._timings.record(rows, seconds)

    def record_yield(self, texts: int, tokens: int, price: float) -> None:
        """price: of all that the step has spent on drafts, by its `StepPrices`."""
        speedup = max(1.0, self._tokens / self._time)
        self._tokens += (tokens / texts - self._tokens) / _SPEEDUP_STEPS
        self._time += (1 + price / (texts * speedup) - self._time) / _SPEEDUP_STEPS
