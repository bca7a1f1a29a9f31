"""A private task from its plan to its best model, in one process and without a chain.

The planner, the training, the noise, the masks and the judge are those of the product. This module
does only what the chain would: it deals the seats, and keeps the model with the least loss.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.parameters import read_model, write_parameters
from compute.exact.quantize import Float64s, Int32s
from compute.exact.shard import Shard, make_shard
from compute.features.api import transform_labelled
from compute.models.evaluate import evaluate
from compute.models.local_data import LocalData
from compute.planning.api import TaskPlan, TaskWishes, make_task, round_rows
from compute.planning.steps import plan_task
from compute.privacy.budget import PrivacyBudget
from compute.privacy.consent import Consent
from compute.privacy.masks import round_context
from compute.privacy.sums import noisy_sum
from compute.training.local import plan_of_round, sum_gradients
from compute.training.trainer import TaskDemands, Trainer
from compute.verify.judge import judge
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import require
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.learning_work import EarlierWork, JudgeRound
from p2p_aios.types.masking import RoundMasks
from p2p_aios.types.shared_noise import noise_share
from p2p_aios.types.workload import compared_rounds
from p2p_aios.units import AIOS, FIXED_ONE, ZERO_HASH, Address, Cid, Hash
from testnet.lab.bench.private.protocol import (
    MaskedSum,
    SentValues,
    mask_singly,
    name_members,
)

VERSION: Final = 3
"""Of the chapter `learning`."""

HonestValues = Mapping[Address, Int32s]
Tampering = Callable[[Int32s, HonestValues, HonestValues], SentValues]
"""From the base, what a group should send, and what all should: what the group does send."""


@dataclass(frozen=True, slots=True)
class PrivateTables:
    given: pa.Table
    """It is divided among the contributors."""
    public: pa.Table
    """Gives the features, and chooses the best round."""
    unseen: pa.Table
    label: str
    sizes: tuple[int, ...] = ()
    """The rows of each site, in the order of `given`. Empty: they are dealt equally, at random."""


def plan_private(tables: PrivateTables, contributors: int, wishes: TaskWishes) -> TaskPlan:
    rows = tables.sizes or [tables.given.num_rows // contributors] * contributors
    return plan_task(tables.public, tables.public, tables.label, rows, wishes)


def simulated_task(plan: TaskPlan) -> SubmitTask:
    return make_task(plan, name_members(len(plan.rows)))


def clipped_sum(task: SubmitTask, base: Int32s, data: LocalData) -> Float64s:
    """As `Trainer.sum_gradients`, before the noise."""
    clip = require(task.protection, "a guarantee needs a protection").clip / FIXED_ONE
    return sum_gradients(task.model, task.plan, base, data, clip, round_rows(len(data.y)))


class SimulatedTask:
    """Raises as `plan_task`. seed: of the shares of the rows, the groups, and shared noise. The
    noise of open rounds is always secret."""

    def __init__(
        self, tables: PrivateTables, contributors: int, wishes: TaskWishes, seed: int
    ) -> None:
        planned = plan_private(tables, contributors, wishes)
        self.task, self.random = simulated_task(planned), np.random.default_rng(seed)
        self.mask: Callable[[bytes, SentValues, int], MaskedSum] = mask_singly
        self.tamper: Tampering = lambda _base, group, _everybody: group
        given, unseen = (
            transform_labelled(planned.features, rows) for rows in (tables.given, tables.unseen)
        )
        shares = np.array_split(self.random.permutation(len(given.y)), contributors)
        if tables.sizes:
            shares = np.split(np.arange(len(given.y)), np.cumsum(tables.sizes)[:-1])
        self.features = planned.features
        self._weights = {named.address: named.rows * AIOS for named in self.task.contributors}
        self.data = {
            named.address: LocalData(given.x[rows], given.y[rows])
            for named, rows in zip(self.task.contributors, shares, strict=True)
        }
        self.unseen: Shard = make_shard(unseen.x, unseen.y)
        self._blobs = {cid_of(blob): blob for blob in planned.uploads}

    def accuracy_percent(self) -> float:
        """Of the model that the task would save, on the unseen rows."""
        score = evaluate(self.task.model, self.train(), self.unseen)
        return 100 * score.correct / score.rows

    def train(self) -> Int32s:
        """The best model."""
        task, shard = self.task, require(self.task.test_shard, "the test rows are public")
        bases, losses, best = [task.base], list[int](), task.base
        earlier: EarlierWork | None = None
        for number in range(task.rounds):
            base, masks = read_model(self._blobs[bases[-1]], task.model), None
            if task.masking is None:
                sent = self._train_openly(number, base)
            else:
                sent, masks = self._train_masked(number, base)
            updates = tuple(self._keep(write_parameters(values)) for values in sent)
            weights = tuple(self._weights.values())
            if masks is not None:
                members = (member for group in masks.groups for member in group)
                weights = tuple(member.weight for member in members if member.update is not None)
            seed = Hash(self.random.bytes(32))
            asked = JudgeRound(task, bases[-1], updates, weights, (shard,), seed, best, earlier)
            judged = judge(replace(asked, version=VERSION, masks=masks), self._blobs)
            bases.append(self._keep(judged.model))
            losses.append(judged.result.score.loss)
            best_round = losses.index(min(losses))
            best = bases[best_round + 1]
            if 0 < task.patience <= number - best_round:
                break
            models = dict.fromkeys(bases[older] for older in compared_rounds(number + 1)[1:])
            earlier = EarlierWork(tuple(models), () if masks else updates)
        return read_model(self._blobs[best], task.model)

    def sum_of(self, base: Int32s, data: LocalData) -> Int32s:
        """What an honest member sends."""
        gradients = clipped_sum(self.task, base, data)
        return noisy_sum(gradients, noise_share(self.task), self.random.bytes)

    def _train_openly(self, number: int, base: Int32s) -> list[Int32s]:
        task, demands = self.task, TaskDemands(self.task.protection, guarantee=self.task.guarantee)
        plan = plan_of_round(task.plan, number, task.rounds)
        with TemporaryDirectory(prefix="aios-bench-") as scratch:
            budget = PrivacyBudget(Path(scratch) / "budget.json", None)
            trainers = (Trainer(data, Consent(), budget) for data in self.data.values())
            return [trainer.train(task.model, plan, base, demands) for trainer in trainers]

    def _train_masked(self, number: int, base: Int32s) -> tuple[list[Int32s], RoundMasks]:
        masking = require(self.task.masking, "the task is masked")
        honest = {address: self.sum_of(base, data) for address, data in self.data.items()}
        seats = [list(honest)[place] for place in self.random.permutation(len(honest))]
        context = round_context(ZERO_HASH, number)
        updates: list[Int32s] = []
        groups = []
        for first in range(masking.groups):
            sent = self.tamper(base, {a: honest[a] for a in seats[first :: masking.groups]}, honest)
            stayed = [address for address, values in sent.items() if values is not None]
            if len(stayed) >= masking.threshold:
                members, masked = self.mask(context, sent, masking.threshold)
                places = {address: place for place, address in enumerate(stayed, len(updates))}
                seen = (
                    replace(m, weight=self._weights[m.worker], update=places.get(m.worker))
                    for m in members
                )
                groups.append(tuple(seen))
                updates += masked
        return updates, RoundMasks(ZERO_HASH, number, tuple(groups))

    def _keep(self, blob: bytes) -> Cid:
        self._blobs[cid := cid_of(blob)] = blob
        return cid
