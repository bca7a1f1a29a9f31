"""Makes the contributors of this process attack."""

from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from unittest.mock import patch

import numpy as np

from compute.contributor import training_table
from compute.exact.quantize import Int32s
from compute.models.local_data import LocalData
from compute.privacy.budget import PrivacyBudget
from compute.privacy.consent import Consent
from compute.training.trainer import RowSource, TaskDemands, Trainer
from p2p_aios.types.model import ModelSpec, TrainingPlan
from testnet.lab.strategies.catalogue import ATTACKS
from testnet.lab.strategies.view import AttackerView, PublishedRound


class HostileTrainer(Trainer):
    """Makes updates by an attack of the catalogue."""

    def __init__(
        self,
        attack: str,
        data: LocalData | RowSource | None,
        consent: Consent,
        budget: PrivacyBudget,
    ) -> None:
        super().__init__(data, consent, budget)
        self._attack = ATTACKS[attack].alone
        self._history: tuple[PublishedRound, ...] = ()

    def train(
        self, spec: ModelSpec, plan: TrainingPlan, base: Int32s, demands: TaskDemands | None = None
    ) -> Int32s:
        # The attack may change the rows, so their features are not applied again.
        rest = demands and replace(demands, features=None)

        def learn(data: LocalData) -> Int32s:
            return Trainer(data, self._consent, self._budget).train(spec, plan, base, rest)

        assert self._attack is not None
        mine, random = self.rows_for(spec, demands), np.random.default_rng()
        # It sees only itself. So its seat is always the first one.
        view = AttackerView(
            base, self._history, mine, mine, learn, seat=0, is_last=True, random=random
        )
        update = self._attack(view).copy()
        # The panel refuses equal updates, also two without any work.
        update[random.integers(len(update))] ^= 1
        self._history = (*self._history, PublishedRound(base, base, (update,), (0,)))
        return update


def attacking(attack: str) -> AbstractContextManager[object]:
    # Unlike an assignment, this fails if the name has moved.
    return patch.object(training_table, "Trainer", partial(HostileTrainer, attack))
