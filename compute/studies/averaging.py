"""Rounds of federated averaging on a flat vector, from masked sums.

FedAvg is that of McMahan et al. (https://arxiv.org/abs/1602.05629), and the server's momentum that
of Hsu et al. (https://arxiv.org/abs/1909.06335). No server exists: every site runs this.

    model = JointWeights(start, len(study.sites), momentum=0.9)
    for _ in range(rounds):
        totals = yield from model.run_round(step)      # then `model.weights` are the new ones

A round has two steps. In the first, each site trains, and sends its share and the size of its
largest change in each block of values. In the second it sends the changes, as integers that are
just wide enough for those sizes. So no value is clipped, and small changes take four bytes.
"""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s
from compute.studies.algorithm import Asking
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from compute.studies.training.summing import bits_for, pack_array, packed_layout, unpack_array
from p2p_aios.errors import Invalid, invariant

ROUND_STEPS: Final = 2
BLOCK_VALUES: Final = 1 << 16
ERROR_BITS: Final = 24
"""The mean change is within 2^-24 of the exact one."""
CHANGE_MAX: Final = float(1 << 24)
"""Of one value at one site in one round."""
SHARE_MAX: Final = float(1 << 48)
_WIDE_BITS: Final = 160
_POINT: Final = 64
"""The fractional bits of shares and sizes."""


@dataclass(frozen=True, slots=True)
class LocalUpdate:
    """What a site has made of the joint weights."""

    weights: NDArray[Any]
    """Flat, of any type of real numbers."""
    share: float
    """The site's weight in the mean, such as its rows. With 0, `weights` do not count."""
    sums: Sequence[int] = ()
    """Further values to add, as `LocalStep.layout` says."""


class LocalStep(Protocol):
    """A frozen dataclass, as a `SumQuestion` is."""

    @property
    def layout(self) -> SumLayout:
        """Of `LocalUpdate.sums`."""

    def train(self, rows: SiteRows, weights: Float64s, number: int) -> LocalUpdate:
        """number: of the round, from 1 on. It runs again if the site restarts within the round."""


@dataclass(frozen=True, slots=True)
class RoundTotals:
    share: float
    """Of all sites. If it is 0, the weights have stayed as they were."""
    sums: list[int]


@dataclass(slots=True)
class JointWeights:
    """The state that a server would have. It has the same bits at every site."""

    weights: Float64s = field(repr=False)
    """Each round replaces the array, and changes none."""
    sites: int
    momentum: float | Float64s = 0.0
    """An array gives one for each value, so that counters and running variances can have none."""
    rounds: int = 0
    """How many have begun."""
    _velocity: Float64s | None = field(default=None, repr=False)

    def run_round(self, step: LocalStep) -> Asking[RoundTotals]:
        """Raises Invalid(`update_diverged`), here or at a site."""
        self.rounds += 1
        training = TrainLocally(step, self.rounds, self.weights)
        share, *rest = yield training
        sizes, sums = rest[: training.blocks], rest[training.blocks :]
        if share > 0:
            change = yield from _mean_change(training, share, sizes, self.sites)
            if np.any(self.momentum):
                if self._velocity is not None:
                    change += self._velocity * self.momentum
                self._velocity = change
            self.weights = self.weights + change
        return RoundTotals(share / (1 << _POINT), sums)


@dataclass(frozen=True, slots=True)
class TrainLocally:
    TAG = "TrainLocally"

    step: LocalStep
    number: int
    weights: Float64s = field(compare=False, repr=False)

    @property
    def blocks(self) -> int:
        return -(-len(self.weights) // BLOCK_VALUES)

    @property
    def layout(self) -> SumLayout:
        return ((1 + self.blocks, _WIDE_BITS), *self.step.layout)

    def measure(self, rows: SiteRows) -> list[int]:
        update = self.train(rows)
        sizes = [update.share * float(np.abs(part).max()) for part in self.changes(update)]
        return [*map(_fix, [update.share, *sizes]), *update.sums]

    def train(self, rows: SiteRows) -> LocalUpdate:
        known, update = rows.memo.get(TrainLocally, (None, None))
        if known is not self:
            rows.memo.pop(TrainLocally, None)
            update = self.step.train(rows, self.weights, self.number)
            invariant(update.weights.shape == self.weights.shape, "training keeps the shape")
            rows.memo[TrainLocally] = self, update
        if not 0 <= update.share <= SHARE_MAX:
            raise _diverged("a site's weight in the mean is negative, or beyond 2^48")
        trained: LocalUpdate = update
        return trained

    def changes(self, update: LocalUpdate) -> Iterator[Float64s]:
        for start in range(0, len(self.weights), BLOCK_VALUES):
            old = self.weights[start : start + BLOCK_VALUES]
            change = (update.weights[start : start + BLOCK_VALUES] if update.share else old) - old
            if not np.abs(change).max() <= CHANGE_MAX:
                why = "a weight is not finite, or has changed by more than 2^24"
                raise _diverged(f"in round {self.number}, {why}; lower the learning rate")
            yield change


@dataclass(frozen=True, slots=True)
class AddChanges:
    TAG = "AddChanges"

    training: TrainLocally
    shift: int
    """A site sends change × share × 2^shift."""
    runs: SumLayout
    """One for each block."""
    sites: int

    @property
    def layout(self) -> SumLayout:
        return ((1, _WIDE_BITS), *packed_layout(self.runs))

    def measure(self, rows: SiteRows) -> list[int]:
        update = self.training.train(rows)
        factor, packed = math.ldexp(update.share, self.shift), [_fix(update.share)]
        for run, change in zip(self.runs, self.training.changes(update), strict=True):
            values = np.rint(change * factor)
            if np.abs(values).max() * self.sites >= 1 << run[1] - 1:
                raise _diverged("a site has trained again after a restart, with other results")
            packed += pack_array((run,), values.astype(np.int64))
        return packed


def _mean_change(
    training: TrainLocally, share: int, sizes: Sequence[int], sites: int
) -> Asking[Float64s]:
    """share, sizes: the totals of `training`."""
    # Each site rounds by half a unit, and all shares together get at least sites × 2^23 units.
    shift = ERROR_BITS + (sites - 1).bit_length() - (share.bit_length() - _POINT)
    starts = range(0, len(training.weights), BLOCK_VALUES)
    # Twice the size: a site that restarts trains again, perhaps with another outcome.
    widths = [bits_for(2 * sites * (math.ldexp(size, shift - _POINT) + 1)) for size in sizes]
    if max(widths, default=0) > 64:
        raise _diverged("the changes are too large")
    counts = (min(BLOCK_VALUES, starts.stop - start) for start in starts)
    runs = tuple(zip(counts, widths, strict=True))
    share, *packed = yield AddChanges(training, shift, runs, sites)
    change, divisor = np.empty(starts.stop), math.ldexp(share, shift - _POINT)
    if divisor <= 0:
        raise _diverged("the sites have no weight in the mean")
    for start, run, total in zip(starts, runs, packed, strict=True):
        change[start : start + BLOCK_VALUES] = unpack_array((run,), [total]) / divisor
    return change


def _fix(value: float) -> int:
    return math.ceil(math.ldexp(value, _POINT))


def _diverged(why: str) -> Invalid:
    return Invalid("update_diverged", why)
