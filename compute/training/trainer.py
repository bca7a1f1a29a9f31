"""Makes updates for others from a contributor's data. No other module does this.

With a budget, and for a task with a guarantee, the work is *strict*. The number of rows is public
then, but only noisy gradients may depend on what a row contains: no refusal, no error and no count.
"""

import secrets
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, Protocol, TypeVar

from compute.exact.quantize import Int32s
from compute.models.family import GradientFamily
from compute.models.local_data import LocalData
from compute.models.opening import family_of
from compute.models.overtime import check_overtime
from compute.models.permission import allowing
from compute.privacy.accounts import DataNames
from compute.privacy.budget import PrivacyBudget, is_meaningful
from compute.privacy.consent import Consent
from compute.privacy.dp_sgd import with_proof
from compute.privacy.sums import noisy_sum
from compute.training.exposure import check_base
from compute.training.local import (
    blank_unknown,
    check_data,
    check_step,
    sum_gradients,
    train_update,
)
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.types.fairness import GROUPS_MAX, FairnessTerms
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import ModelSpec, TrainingPlan, check_model, count_parameters
from p2p_aios.types.privacy import Guarantee
from p2p_aios.types.protection import Protection
from p2p_aios.types.shared_noise import noise_share
from p2p_aios.units import Address

T = TypeVar("T")


class WorkRunner(Protocol):
    """Where a contributor calculates."""

    def __call__(self, work: Callable[[], T], /) -> T:
        """The result of `work`, which can be pickled. Raises what it raises."""


def run_here[T](work: Callable[[], T], /) -> T:
    return work()


class RowSource(Protocol):
    """Data from which tasks take their rows. Its methods raise Invalid if it has none for them."""

    names: DataNames
    """By which its privacy budget is found."""

    def plain(self) -> LocalData:
        """The rows for work without features."""

    def strictly_plain(self, model: ModelSpec) -> LocalData:
        """The same for strict work."""

    def for_model(
        self,
        features: bytes,
        model: ModelSpec,
        *,
        is_protected: bool,
        groups: FairnessTerms | None = None,
        is_strict: bool = False,
    ) -> LocalData:
        """The rows that this features document gives. Only `groups` need sensitive columns."""


@dataclass(frozen=True, slots=True)
class TaskDemands:
    """What a task of version 2 says about the training, besides its model and its plan."""

    protection: Protection | None = None
    features: bytes | None = None
    """The features document."""
    documents: tuple[bytes, ...] = ()
    """All blobs that the task names, such as its recipe."""
    groups: FairnessTerms | None = None
    """Those of the task, if the training needs the groups of the rows."""
    guarantee: Guarantee | None = None


_NO_DEMANDS: Final = TaskDemands()


class Trainer:
    """Trains with the owner's data, as the owner allows. Only one thread at a time may use it."""

    def __init__(
        self, data: LocalData | RowSource | None, consent: Consent, budget: PrivacyBudget
    ) -> None:
        """data: None if the contributor cannot read it yet. Then it comes with `receive`."""
        self._data = data
        self._consent = consent
        self._budget = budget
        self.runner: WorkRunner = run_here
        """It gets the rows, so it must belong to their owner. All checks stay here."""

    def receive(self, data: LocalData | RowSource) -> None:
        self._data = data

    def rows_for(self, spec: ModelSpec, demands: TaskDemands | None) -> LocalData:
        """Raises Invalid: `features_differ`, `inputs_differ`, and as `Consent.dp_sgd_for` and the
        `RowSource`. Raises Unavailable(`data_awaited`)."""
        data = self._take_rows(spec, demands or _NO_DEMANDS)
        if demands is not None and (columns := data.x.shape[1]) != spec.layers[0]:
            raise Invalid(
                "inputs_differ",
                f"the rows have {columns} columns; the model needs {spec.layers[0]}",
            )
        return blank_unknown(spec, data) if self.is_strict(demands) else data

    def is_strict(self, demands: TaskDemands | None) -> bool:
        return self._budget.limit is not None or bool(demands and demands.guarantee)

    def train(
        self, spec: ModelSpec, plan: TrainingPlan, base: Int32s, demands: TaskDemands | None = None
    ) -> Int32s:
        """Make an update that may be published. Each call gives a different one.

        demands: None for a job, and for a task of version 1.

        Raises Invalid: `too_few_rows`, `too_few_steps`, `too_many_passes`, `base_singles_out_rows`,
        `privacy_budget_spent`, `module_not_allowed`, `protection_impossible`, and as `rows_for` and
        `train_update` do.
        """
        consent, asked = self._consent, demands or _NO_DEMANDS
        with allowing(consent.modules, asked.documents, consent.device, consent.bases):
            # Public causes come first. Otherwise they would show that the rows have passed a check.
            check_model(spec)
            family = family_of(spec)
            family.check_allowed()
            dp_sgd = consent.dp_sgd_for(asked.protection)
            if dp_sgd is not None:
                family.check_protectable()
                if self.is_strict(demands):
                    # Mitigation also gives noise to a count and a sum for each group.
                    dp_sgd = with_proof(dp_sgd, count_parameters(spec) + 2 * GROUPS_MAX)
            noise = 0.0 if dp_sgd is None else dp_sgd.noise
            consent.check_passes(plan, is_protected=dp_sgd is not None)
            self._budget.check(plan.epochs, noise)
            data = self.rows_for(spec, demands)
            check_data(spec, data)
            consent.check_rows(len(data.y))
            consent.check_steps(plan, len(data.y), is_protected=dp_sgd is not None)
            check_step(spec, min(plan.batch, len(data.y)))
            if dp_sgd is not None and self._may_check_base(asked.guarantee):
                check_base(spec, base, data)
            # The work may have waited for its turn.
            check_overtime()
            self._budget.spend(plan.epochs, noise)
            # The order of the rows is secret, because it shows which rows a step has used.
            work = partial(train_update, spec, plan, base, data, secrets.token_bytes(32), dp_sgd)
        return self.runner(partial(_run_allowed, consent, asked.documents, work))

    def sum_gradients(
        self, task: SubmitTask, base: Int32s, demands: TaskDemands, owner: Address
    ) -> Int32s:
        """For a task that `shares_noise`. The result may leave only under masks.

        Raises Invalid: `privacy_budget_spent`, `protection_impossible`, `data_misshapen`,
        `base_singles_out_rows`, and as `Consent.check_sharing` and `rows_for`.
        """
        consent, spec = self._consent, task.model
        with allowing(consent.modules, demands.documents, consent.device, consent.bases):
            check_model(spec)
            family = family_of(spec)
            family.check_allowed()
            dp_sgd = require(consent.dp_sgd_for(task.protection), "a guarantee needs a clip")
            family.check_protectable()
            if not isinstance(family, GradientFamily):
                raise Invalid("protection_impossible", "this model has no gradients of single rows")
            consent.check_sharing(owner, task)
            self._budget.check(1, dp_sgd.noise)
            data = self.rows_for(spec, replace(demands, guarantee=task.guarantee))
            check_data(spec, data)
            if self._may_check_base(task.guarantee):
                check_base(spec, base, data)
            check_overtime()
            self._budget.spend(1, dp_sgd.noise)
            stated = next(named.rows for named in task.contributors if named.address == owner)
            work = partial(sum_gradients, spec, task.plan, base, data, dp_sgd.clip, stated)
        gradients = self.runner(partial(_run_allowed, consent, demands.documents, work))
        return noisy_sum(gradients, noise_share(task))

    def _may_check_base(self, guarantee: Guarantee | None) -> bool:
        """The check looks at rows, so strict work has none. But a submitter must not get rid of it
        by a guarantee that promises nothing."""
        return self._budget.limit is None and not is_meaningful(guarantee)

    def _take_rows(self, spec: ModelSpec, demands: TaskDemands) -> LocalData:
        source, is_strict = self._source(), self.is_strict(demands)
        if isinstance(source, LocalData):
            if demands.features is not None:
                raise Invalid("features_differ", "the rows were not made with these features")
            return source
        if demands.features is None:
            return source.strictly_plain(spec) if is_strict else source.plain()
        return source.for_model(
            demands.features,
            spec,
            is_protected=self._consent.dp_sgd_for(demands.protection) is not None,
            groups=demands.groups,
            is_strict=is_strict,
        )

    def _source(self) -> LocalData | RowSource:
        if self._data is None:
            raise Unavailable("data_awaited", "the contributor has not read its data yet")
        return self._data


def _run_allowed[T](consent: Consent, documents: tuple[bytes, ...], work: Callable[[], T]) -> T:
    with allowing(consent.modules, documents, consent.device, consent.bases):
        return work()
