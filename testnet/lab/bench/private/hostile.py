"""What hostile members do to a task with masked groups and shared noise.

They know more than they could: what every other member sends. Nobody sees what they send.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from statistics import mean
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s, Int32s
from compute.planning.api import TaskWishes
from compute.privacy.sums import update_of_sum
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.types.masking import MaskedMember
from p2p_aios.types.shared_noise import SUM_MAX, noise_share
from p2p_aios.units import AIOS, Address
from testnet.lab.bench.private.protocol import SentValues
from testnet.lab.bench.private.simulation import (
    HonestValues,
    PrivateTables,
    SimulatedTask,
    clipped_sum,
)

CONTRIBUTORS: Final = 20
GROUPS: Final = 5
HOSTILE: Final = 2
HONEST: Final = "honest"
ATTACKS: Final = ("garbage", "largest", "flipped", "steady", "hidden", "dropping")
UNDEFENDED: Final = "undefended"
"""The attack `largest` on a plain mean without screening. It shows that there is an attack."""


@dataclass(frozen=True, slots=True)
class HostileMembers:
    """The first contributors of a task, whose label must have two classes."""

    run: SimulatedTask
    attack: str

    def tamper(self, base: Int32s, group: HonestValues, everybody: HonestValues) -> SentValues:
        sent: dict[Address, Int32s | None] = dict(group)
        reverse = -np.stack([*everybody.values()]).astype(np.float64).sum(axis=0)
        for address in [*self.run.data][:HOSTILE]:
            if address in group:
                others = [own for a, own in sent.items() if a != address and own is not None]
                sent[address] = self._forge(base, address, group[address], others, reverse)
        return sent

    def _forge(
        self, base: Int32s, address: Address, own: Int32s, others: list[Int32s], reverse: Float64s
    ) -> Int32s | None:
        """others: what the rest of its group sends. reverse: the opposite of the sum of all."""
        data, size = self.run.data[address], len(others) + 1
        noise = noise_share(self.run.task).deviation * np.sqrt(size * len(own))
        match self.attack:
            case "garbage":
                return self.run.random.integers(-(2**31), 2**31, len(own), np.int32)
            case "largest":  # its group then has the longest sum that is not taken for garbage
                rest: Int32s = np.sum(others, axis=0, dtype=np.int32)
                return self._longest(reverse, size) - rest
            case "flipped":
                return self.run.sum_of(base, replace(data, y=1 - data.y))
            case "steady":  # always towards one class, and as long as the noise of its group
                ones = replace(data, y=np.ones_like(data.y))
                return own + _with_length(clipped_sum(self.run.task, 0 * base, ones), noise)
            case "hidden":
                return own + _with_length(reverse, noise)
            case "dropping":
                return None
        return own

    def _longest(self, direction: Float64s, size: int) -> Int32s:
        named = self.run.task.contributors[0]
        group = [MaskedMember(named.address, named.rows * AIOS, b"", b"", 0)] * size
        low, high = 0, 2 * SUM_MAX
        while high - low > 1:
            middle = (low + high) // 2
            update = update_of_sum(self.run.task, 0, group, _with_length(direction, middle))
            low, high = (low, middle) if update is None else (middle, high)
        return _with_length(direction, low)


def measure_hostile(
    tables: PrivateTables, seeds: int, rounds: int | None, report: Callable[[str], None]
) -> dict[str, float]:
    """The mean accuracy at ε = 1 without an attack and with each, and what the worst one costs."""
    wishes, found = TaskWishes(epsilon=1, masked=True, mask_groups=GROUPS, rounds=rounds), {}
    for attack in (HONEST, *ATTACKS, UNDEFENDED):
        percents = []
        for seed in range(seeds):
            run = SimulatedTask(tables, CONTRIBUTORS, wishes, seed)
            run.tamper = HostileMembers(run, "largest" if attack == UNDEFENDED else attack).tamper
            if attack == UNDEFENDED:
                run.task = replace(run.task, aggregation=Aggregation(AggregationRule.MEAN))
            percents.append(run.accuracy_percent())
        report(f"{attack}: {', '.join(f'{percent:.2f}' for percent in percents)} %")
        found[attack] = mean(percents)
    figures = {f"groups_{attack}_percent": percent for attack, percent in found.items()}
    return figures | {"hostile_loss_points": found[HONEST] - min(map(found.__getitem__, ATTACKS))}


def _with_length(direction: Float64s, length: float) -> Int32s:
    scaled: Int32s = np.rint(direction * (length / np.linalg.norm(direction))).astype(np.int32)
    return scaled
