"""A network of any family, as the sites know it in the rounds of all versions."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import INT32_MAX, ONE, Int32s, Int64s, quantize
from compute.exact.shard import Shard
from compute.export.api import AllowedFamily
from compute.features.document import NumberLabel, outputs_of
from compute.models.family import ModelFamily
from compute.models.local_data import LocalData
from compute.models.opening import family_of
from compute.studies.algorithm import COUNT_BITS, Asking
from compute.studies.kinds.fedavg.inputs import HELD_FOLD, NetworkTable
from compute.studies.kinds.fedavg.planned import PlannedNetwork, as_allowed
from compute.studies.kinds.fedavg.settings import NetworkSettings
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from p2p_aios.crypto.hashing import sha256
from p2p_aios.types.learning import Score
from p2p_aios.types.model import Objective

SCORED_CELLS_MAX: Final = 1 << 22


@dataclass(frozen=True, slots=True, eq=False)
class JointNetwork:
    """What all sites know of the network, and what each does with it."""

    settings: NetworkSettings
    inputs: NetworkTable
    planned: PlannedNetwork

    @property
    def family(self) -> AllowedFamily:
        """It runs no module."""
        return AllowedFamily(self.planned.spec, documents=self.planned.recipes)

    @contextmanager
    def opened(self, rows: SiteRows) -> Iterator[ModelFamily]:
        with as_allowed(rows, self.settings, self.inputs.features, self.planned.recipes):
            yield family_of(self.planned.spec)

    def seed(self, *numbers: int) -> bytes:
        return sha256(repr((self.settings.seed, *numbers)).encode())

    @property
    def loss_name(self) -> str:
        return "rmse" if isinstance(self.inputs.features.label, NumberLabel) else "log_loss"

    def in_units(self, loss: Decimal) -> Decimal:
        """From one of `TrainedNetwork.losses` to the figure that `loss_name` names."""
        label = self.inputs.features.label
        return loss.sqrt() * Decimal(label.scale) if isinstance(label, NumberLabel) else loss

    def held_parts(self, rows: SiteRows) -> Iterator[LocalData]:
        """The held-back rows, in portions that fit into memory."""
        held = self.inputs.divide(rows)[1]
        step = max(1, SCORED_CELLS_MAX // held.x.shape[1])
        return (held.select(slice(at, at + step)) for at in range(0, len(held.y), step))

    def score_held(self, rows: SiteRows, parameters: Int32s) -> Score:
        loss = correct = count = 0
        with self.opened(rows) as family:
            has_numbers = family.spec.objective is Objective.REGRESSION
            for part in self.held_parts(rows):
                labels = quantize(part.y).astype(np.int64) if has_numbers else part.y
                shard = Shard(quantize(part.x), labels, has_numbers)
                score = family.score([parameters], [shard], None)[0][0]
                loss, correct, count = (
                    loss + score.loss,
                    correct + score.correct,
                    count + len(labels),
                )
        return Score(loss, correct, count)

    def held_outputs(self, parameters: Int32s, _fit: int, rows: SiteRows, places: Int64s) -> Int32s:
        """With its parameters, a `HeldOutputs`."""
        held = np.flatnonzero(self.inputs.read(rows).folds == HELD_FOLD)
        with self.opened(rows) as family:
            x = self.inputs.divide(rows)[1].x[held.searchsorted(places)]
            return family.outputs(parameters, quantize(x))


@dataclass(frozen=True, slots=True)
class TrainedNetwork:
    parameters: Int32s = field(repr=False)
    best: int
    """The round that they are from."""
    losses: Mapping[int, Decimal]
    """By the round, on the held-back rows: the log loss, or the scaled squared error."""
    held_rows: int


def find_trivial_loss(network: JointNetwork) -> Asking[Decimal | None]:
    """The least log loss of a constant on the held-back rows. None for a regression."""
    classes, objective = outputs_of(network.inputs.features)
    if objective is Objective.REGRESSION:
        return None
    counts = yield CountHeldClasses(network, classes)
    shares = [Decimal(count) / sum(counts) for count in counts if count]
    return -sum((share * share.ln() for share in shares), Decimal(0))


@dataclass(frozen=True, slots=True)
class CountHeldClasses:
    TAG = "CountHeldClasses"

    network: JointNetwork = field(compare=False)
    classes: int

    @property
    def layout(self) -> SumLayout:
        return ((self.classes, COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        coded = self.network.inputs.read(rows)
        held = coded.labels[coded.folds == HELD_FOLD].astype(np.int64)
        return [*map(int, np.bincount(held, minlength=self.classes))]


def fix_weights(weights: NDArray[Any]) -> Int32s:
    """Round them to fixed point, whose range limits them."""
    return quantize(weights.astype(np.float64).clip(-INT32_MAX / ONE, INT32_MAX / ONE))
