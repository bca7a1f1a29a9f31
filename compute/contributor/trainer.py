"""Makes updates for others from a contributor's data. No other module does this."""

import secrets

from compute.contributor.budget import PrivacyBudget
from compute.contributor.consent import Consent
from compute.contributor.exposure import check_base
from compute.contributor.local_data import LocalData
from compute.contributor.overtime import check_overtime
from compute.contributor.training import check_data, train_update
from compute.exact.quantize import Int32s
from compute.models.family import family_of
from compute.models.permission import allowing
from p2p_aios.errors import Unavailable
from p2p_aios.types.model import ModelSpec, TrainingPlan, check_model


class Trainer:
    """Trains with the owner's data, as the owner allows. Only one thread at a time may use it."""

    def __init__(self, data: LocalData | None, consent: Consent, budget: PrivacyBudget) -> None:
        """data: None if the contributor cannot read it yet. Then it comes with `receive`."""
        self._data = data
        self._consent = consent
        self._budget = budget

    def receive(self, data: LocalData) -> None:
        self._data = data

    @property
    def data(self) -> LocalData:
        """Raises Unavailable(`data_awaited`)."""
        if self._data is None:
            raise Unavailable(
                "data_awaited",
                "the contributor has no key for its data yet: it comes from the owner",
            )
        return self._data

    @property
    def rows(self) -> int:
        return len(self.data.y)

    def train(self, spec: ModelSpec, plan: TrainingPlan, base: Int32s) -> Int32s:
        """Make an update that may be published. Each call gives a different one.

        Raises Invalid: `too_few_rows`, `too_few_steps`, `too_many_passes`, `base_singles_out_rows`,
        `privacy_budget_spent`, `module_not_allowed`, and as `train_update` does. Raises
        Unavailable(`data_awaited`).
        """
        with allowing(self._consent.modules):
            return self._train(spec, plan, base)

    def _train(self, spec: ModelSpec, plan: TrainingPlan, base: Int32s) -> Int32s:
        check_model(spec)
        family_of(spec).check_allowed()
        check_data(spec, self.data)
        self._consent.check_rows(self.rows)
        self._consent.check_plan(plan, self.rows)
        check_base(spec, base, self.data)
        blur = self._consent.blur
        # The work may have waited for its turn. Then it must not use up the budget in vain.
        check_overtime()
        self._budget.spend(plan.epochs, blur.noise)
        # The order of the rows is secret, because it shows which rows a step has used.
        return train_update(spec, plan, base, self.data, secrets.token_bytes(32), blur)
