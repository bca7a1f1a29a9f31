"""Local steps with the correction of SCAFFOLD (Karimireddy et al., arXiv:1910.06378).

A site's gradients pull towards its own rows. Its correction is what they lacked, in earlier
rounds, of the mean over all sites, so that each step goes where one on the pooled rows would.

Deviations: all sites take equally many steps, so the joint control variate follows from the mean
change, and nothing more is sent. The corrected gradient is clipped, and corrections fade.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, Protocol, runtime_checkable

import numpy as np

from compute.exact.quantize import Float32s, Int32s, Int64s
from compute.models.local_data import LocalData
from compute.models.overtime import check_overtime
from p2p_aios.types.model import TrainingPlan

GRADIENT_NORM_MAX: Final = 1.0
KEPT_SHARE: Final = 0.98
"""Of a correction, from one round to the next. The corrections of all sites add up to zero, unless
a site has missed the mean of a round that it was in. This lets such a rest fade."""


@dataclass(frozen=True, slots=True)
class CorrectedSteps:
    """What a site does in a round, in place of the passes of its plan."""

    count: int
    correction: Float32s = field(repr=False)
    """It is added to each gradient: (parameters,), with zeros for running statistics."""

    def draw_batches(self, rows: int, batch: int, seed: bytes) -> Iterator[Int64s]:
        """The places of the rows for each step. Raises Unavailable(`training_too_slow`)."""
        for places in islice(_shuffle_forever(rows, min(batch, rows), seed), self.count):
            yield places
            check_overtime()


@runtime_checkable
class CorrectedFamily(Protocol):
    """A `ModelFamily` that can take such steps."""

    def train_corrected(
        self, plan: TrainingPlan, steps: CorrectedSteps, base: Int32s, data: LocalData, seed: bytes
    ) -> Float32s:
        """As `train` for one model, by SGD without momentum: (parameters,)."""


def correct_gradient(gradient: Float32s, correction: Float32s) -> None:
    """Add the correction and clip the sum, in place."""
    gradient += correction
    gradient *= GRADIENT_NORM_MAX / max(GRADIENT_NORM_MAX, float(np.linalg.norm(gradient)))


def _shuffle_forever(rows: int, batch: int, seed: bytes) -> Iterator[Int64s]:
    """Only whole batches, because BatchNorm cannot take a last one with a single row."""
    random = np.random.default_rng(int.from_bytes(seed, "big"))
    while True:
        yield from random.permutation(rows)[: rows - rows % batch].reshape(-1, batch)
