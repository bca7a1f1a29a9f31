"""The privacy budget of a contributor's data, for all updates together.

`p2p_aios.types.privacy` says what an update costs, and which ε that means. A pass uses each row
once. The costs are added up in the account of the data (`compute.privacy.accounts`).
"""

import logging
import math
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from compute.privacy.accounts import (
    UNNAMED,
    DataAccount,
    DataNames,
    open_account,
    read_account,
    sum_accounts,
    take_over,
)
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.privacy import (
    DEFAULT_DELTA,
    DELTA_ONE,
    EPSILON_MAX,
    UNBOUNDED,
    BudgetStatement,
    Guarantee,
    PrivacyCost,
    add_costs,
    cost_of,
    guarantee_of,
)
from p2p_aios.types.protection import Protection
from p2p_aios.units import FIXED_ONE

DELTA: Final = DEFAULT_DELTA / DELTA_ONE
"""Probability that the limit ε does not hold."""
MEANINGFUL_MAX: Final = 20
"""A larger ε promises nothing."""

log = logging.getLogger(__name__)


def epsilon_of(cost: int, delta: float = DELTA) -> float:
    """The least ε of updates with this cost. Infinite without noise. Raises as `check_delta`."""
    guarantee = guarantee_of(cost, check_delta(delta))
    if guarantee is None:
        return math.inf
    return guarantee.epsilon / FIXED_ONE if cost else 0.0


def epsilon_for(noise: float, passes: int, delta: float = DELTA) -> float:
    """ε of so many passes over the rows, in all rounds together."""
    return epsilon_of(_cost_of(noise, passes), delta)


def is_meaningful(guarantee: Guarantee | None) -> bool:
    return guarantee is not None and guarantee.epsilon <= MEANINGFUL_MAX * FIXED_ONE


def is_private_task(task: SubmitTask | None) -> bool:
    """Whether masks or an ε hide its updates. None: a job, or a task that states no such terms."""
    return task is not None and (task.masking is not None or is_meaningful(task.guarantee))


def qualify_epsilon(epsilon: float) -> str:
    """Words that follow an ε, so that nobody takes a large one for a protection."""
    return ", which is too large to mean anything" if epsilon > MEANINGFUL_MAX else ""


def check_delta(delta: float) -> int:
    """δ as the chain counts it. Raises Invalid(`budget_malformed`)."""
    if not 1e-18 <= delta <= 0.01:
        raise Invalid("budget_malformed", "--delta must be from 1e-18 to 0.01")
    return round(delta * DELTA_ONE)


def limit_of(epsilon: float | None, delta: float) -> Guarantee | None:
    """Raises Invalid(`budget_malformed`)."""
    if epsilon is None or epsilon == math.inf:
        return None
    if not epsilon >= 0:
        raise Invalid("budget_malformed", "--epsilon must be a number from 0")
    return Guarantee(max(1, round(min(epsilon * FIXED_ONE, EPSILON_MAX))), check_delta(delta))


@dataclass(frozen=True, slots=True)
class PrivacyCharge:
    """What a result costs when it leaves. It names the account, because after a restart the data
    may be unread yet, or another."""

    cost: PrivacyCost
    floor: PrivacyCost
    """As `PrivacyBudget.floor`."""
    account: Annotated[tuple[Annotated[bytes, Size(1, 8192)], ...], Size(1, 256)]
    """Its names. A path need not be Unicode."""

    @property
    def names(self) -> DataNames:
        return frozenset(map(os.fsdecode, self.account))


class PrivacyBudget:
    """The budget `epsilon_max` of some data. Several processes may spend it at the same time.

    All methods raise Corrupt(`privacy_budget_corrupt`).
    """

    def __init__(self, path: Path, epsilon_max: float | None, delta: float = DELTA) -> None:
        """path: the file of the accounts. epsilon_max: None keeps the limit that the data has, and
        infinity ends it. Raises as `limit_of`."""
        self._first_limit = limit_of(epsilon_max, delta)
        self._deferred: list[int] | None = None
        self._is_stated = epsilon_max is not None
        self.floor = 0
        """A cost that is known from elsewhere. The account counts as at least this."""
        self.is_trial = False
        """Whether no update leaves the owner's machine. Then those without noise do not count."""
        self._path, self._delta, self._names = path, delta, UNNAMED
        read_account(path, self._names)

    @property
    def limit(self) -> Guarantee | None:
        """Another process can set or lower it at any time. Only a new start raises it."""
        return self.statement.limit

    @property
    def statement(self) -> BudgetStatement:
        return self.statement_after(self.charge_of(0))

    @property
    def epsilon(self) -> float:
        """ε of all updates so far."""
        return epsilon_of(self.statement.spent, self._delta)

    def belong_to(self, names: DataNames, earlier: Path) -> None:
        """Count for this data from now on. earlier: as for `take_over`.

        Raises Invalid(`privacy_budget_spent`) if no limit can hold for it any more.
        """
        take_over(earlier, self._path, names)
        with open_account(self._path, names) as account:
            self._names = names
            limit = self._first_limit if self._is_stated else account.limit
            self._first_limit = account.limit = limit
            if limit is not None and account.cost == UNBOUNDED:
                raise Invalid(
                    "privacy_budget_spent",
                    "updates without noise were made from this data, so no budget can hold for it; "
                    "`--epsilon inf` starts without one",
                )
        is_dataset = any(name.startswith("cid:") for name in names)
        if is_dataset and not account.cost and sum_accounts(self._path):
            log.warning(
                "this dataset has spent no privacy budget, but other data here has. A dataset is "
                "recognized only by its path and its chunks, which can change when it is pumped "
                "again. If it has the rows of earlier data, stop, and offer it under the old path"
            )
        if limit is not None and not self._is_stated:
            log.warning("the data keeps its budget of ε = %g", limit.epsilon / FIXED_ONE)
        if limit is not None and account.cost:
            log.warning(
                "the data has already spent ε = %.4g of its budget of %g%s",
                epsilon_of(account.cost, limit.delta / DELTA_ONE),
                limit.epsilon / FIXED_ONE,
                "" if limit.allows(account.cost) else ", so every training will be declined",
            )

    def rename(self, names: DataNames) -> None:
        """The data was edited, and keeps its account. Raises OSError."""
        with open_account(self._path, self._names | names):
            pass
        self._names = names

    def check(self, passes: int, noise: float) -> None:
        """Raises Invalid(`privacy_budget_spent`) unless such an update is within the budget."""
        self._check(read_account(self._path, self._names), self.charge_of(_cost_of(noise, passes)))

    def spend(self, passes: int, noise: float) -> None:
        """Count an update: at once, unless the caller is `deferring`. Raises as `pay`."""
        cost = _cost_of(noise, passes)
        if cost == UNBOUNDED and self.is_trial and self.limit is None:
            return
        if self._deferred is None:
            self.pay(self.charge_of(cost))
        else:
            self._deferred.append(cost)

    @contextmanager
    def deferring(self) -> Iterator[list[int]]:
        """In this block, `spend` only lists its costs. The caller must `pay` them before anything
        leaves. Only one thread at a time may use it."""
        self._deferred = []
        try:
            yield self._deferred
        finally:
            self._deferred = None

    def charge_of(self, *costs: int) -> PrivacyCharge:
        names = tuple(sorted(map(os.fsencode, self._names)))
        return PrivacyCharge(min(UNBOUNDED, sum(costs)), self.floor, names)

    def statement_after(self, charge: PrivacyCharge) -> BudgetStatement:
        account = read_account(self._path, charge.names)
        limit = min(self._limits(account), key=lambda limit: limit.epsilon, default=None)
        return BudgetStatement(_cost_after(account, charge), limit)

    def check_payable(self, charge: PrivacyCharge) -> None:
        """Raises what `pay` would raise now, also for a full disk."""
        with open_account(self._path, charge.names) as account:
            self._check(account, charge)

    def pay(self, charge: PrivacyCharge, receipt: str | None = None) -> None:
        """It is on disk when this returns, and is never refunded.

        receipt: names the result, so that a second call costs nothing. Raises as `check`, and
        OSError.
        """
        with open_account(self._path, charge.names) as account:
            if receipt not in account.receipts:
                self._check(account, charge)
                account.cost = _cost_after(account, charge)
                account.receipts += (receipt,) if receipt else ()

    def _limits(self, account: DataAccount) -> list[Guarantee]:
        # A limit that came with this data does not bind another table of its owner.
        own = self._first_limit if self._is_stated or account.names & self._names else None
        return [limit for limit in (own, account.limit) if limit is not None]

    def _check(self, account: DataAccount, charge: PrivacyCharge) -> None:
        if not all(limit.allows(_cost_after(account, charge)) for limit in self._limits(account)):
            raise Invalid(
                "privacy_budget_spent",
                "the privacy budget of this contributor does not allow this update; see `aios "
                "worker budget`",
            )


def _cost_after(account: DataAccount, charge: PrivacyCharge) -> int:
    return add_costs(max(account.cost, charge.floor), charge.cost)


def _cost_of(noise: float, passes: int) -> int:
    return cost_of(Protection(1, round(noise * FIXED_ONE)), passes)
