"""The privacy budget of a contributor's data, for all updates together.

`p2p_aios.types.privacy` says what an update costs, and which ε that means. A pass uses each row
once. The costs are added up in the account of the data (`compute.privacy.accounts`).
"""

import logging
import math
from pathlib import Path
from typing import Final

from compute.privacy.accounts import UNNAMED, DataNames, open_account, read_account, take_over
from p2p_aios.errors import Invalid
from p2p_aios.types.privacy import (
    DEFAULT_DELTA,
    DELTA_ONE,
    EPSILON_MAX,
    UNBOUNDED,
    BudgetStatement,
    Guarantee,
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


class PrivacyBudget:
    """The budget `epsilon_max` of some data. Several processes may spend it at the same time.

    All methods raise Corrupt(`privacy_budget_corrupt`).
    """

    def __init__(self, path: Path, epsilon_max: float | None, delta: float = DELTA) -> None:
        """path: the file of the accounts. epsilon_max: None keeps the limit that the data has, and
        infinity ends it. Raises as `limit_of`."""
        self.limit = limit_of(epsilon_max, delta)
        self._is_stated = epsilon_max is not None
        self.floor = 0
        """A cost that is known from elsewhere. The account counts as at least this."""
        self.is_trial = False
        """Whether no update leaves the owner's machine. Then those without noise do not count."""
        self._path, self._delta, self._names = path, delta, UNNAMED
        read_account(path, self._names)

    @property
    def statement(self) -> BudgetStatement:
        return BudgetStatement(
            max(self.floor, read_account(self._path, self._names).cost), self.limit
        )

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
            self.limit = account.limit = self.limit if self._is_stated else account.limit
            if self.limit is not None and account.cost == UNBOUNDED:
                raise Invalid(
                    "privacy_budget_spent",
                    "updates without noise were made from this data, so no budget can hold for it; "
                    "`--epsilon inf` starts without one",
                )
        if self.limit is not None and not self._is_stated:
            log.warning("the data keeps its budget of ε = %g", self.limit.epsilon / FIXED_ONE)

    def check(self, passes: int, noise: float) -> None:
        """Raises Invalid(`privacy_budget_spent`) unless such an update is within the budget."""
        if self.limit is not None:
            self._check(add_costs(self.statement.spent, _cost_of(noise, passes)))

    def spend(self, passes: int, noise: float) -> None:
        """Count an update before it is calculated. The new value is on disk when this returns.

        Raises as `check`, and OSError.
        """
        cost = _cost_of(noise, passes)
        if cost == UNBOUNDED and self.is_trial and self.limit is None:
            return
        with open_account(self._path, self._names) as account:
            account.cost = add_costs(max(account.cost, self.floor), cost)
            self._check(account.cost)

    def _check(self, cost: int) -> None:
        if self.limit is not None and not self.limit.allows(cost):
            raise Invalid(
                "privacy_budget_spent",
                "the privacy budget of this contributor does not allow this update; see `aios "
                "worker budget`",
            )


def _cost_of(noise: float, passes: int) -> int:
    return cost_of(Protection(1, round(noise * FIXED_ONE)), passes)
