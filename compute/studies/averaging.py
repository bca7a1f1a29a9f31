"""Federated averaging on a flat vector, as the superseded versions of two kinds have it.

FedAvg is that of McMahan et al. (https://arxiv.org/abs/1602.05629), and the server's momentum that
of Hsu et al. (https://arxiv.org/abs/1909.06335). It repeats stored studies from their totals.

    model = JointWeights(start, len(study.sites), momentum=0.9)
    for _ in range(rounds):
        totals = yield from model.run_round(step)      # then `model.weights` are the new ones

A round has two steps. In the first, each site trains, and sends its share and the size of its
largest change in each block of values. In the second it sends the changes, as integers that are
just wide enough for those sizes. So no value is clipped, and small changes take four bytes.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, Protocol

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.algorithm import Asking, refuse_measuring
from compute.studies.ring import SumLayout
from compute.studies.training.summing import bits_for, packed_layout, unpack_array
from p2p_aios.errors import Invalid

BLOCK_VALUES: Final = 1 << 16
ERROR_BITS: Final = 24
"""The mean change is within 2^-24 of the exact one."""
_WIDE_BITS: Final = 160
_POINT: Final = 64
"""The fractional bits of shares and sizes."""


class LocalStep(Protocol):
    """A frozen dataclass, as a `SumQuestion` is."""

    @property
    def layout(self) -> SumLayout:
        """Of `RoundTotals.sums`."""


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
        """Raises Invalid(`update_diverged`)."""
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

    measure = refuse_measuring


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

    measure = refuse_measuring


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


def _diverged(why: str) -> Invalid:
    return Invalid("update_diverged", why)
