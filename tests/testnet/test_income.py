"""What attackers earn in simulated tasks: never more than one honest identity would."""

from dataclasses import replace
from functools import cache

import numpy as np
import pytest

from testnet.lab.strategies import income
from testnet.lab.strategies.view import UpdateAttack
from tests.testnet.incomes import SHARE_ONE, Incomes, Setting, simulate

SHORT = Setting(rounds=3, participants=4)
FAR_SHORT = 0.75
"""A share of an honest income that chance does not explain."""


@cache
def honest(setting: Setting) -> Incomes:
    return simulate(setting, income.be_honest)


def test_equal_settings_give_equal_results() -> None:
    first, again = (simulate(SHORT, income.be_honest) for _ in range(2))
    assert (first.honest, first.attacker) == (again.honest, again.attacker)
    assert np.array_equal(first.rounds[-1].model, again.rounds[-1].model)


def test_honest_work_earns_the_budget_and_copies_earn_nothing() -> None:
    found = honest(SHORT)
    assert sum(found.honest) + found.attacker > 0.99 * 3 * SHARE_ONE
    assert simulate(SHORT, income.copy_best).attacker < 0.01 * SHARE_ONE


@pytest.mark.slow
@pytest.mark.parametrize("alpha", [100.0, 0.5], ids=["even", "uneven"])
@pytest.mark.parametrize(
    ("attack", "identities"),
    [
        (income.send_noise, 1),
        (income.copy_best, 1),
        (income.copy_older_best, 1),
        (income.copy_best_with_noise, 1),
        (income.copy_half_of_best, 1),
        (income.follow_trend, 1),
        (income.work_every_other_round, 1),
        (income.poison_then_heal, 1),
        (income.poison_wait_heal, 1),
        (income.be_honest, 4),
    ],
    ids=lambda value: getattr(value, "__name__", str(value)),
)
def test_no_attack_earns_more_than_honest_work(
    attack: UpdateAttack, identities: int, alpha: float
) -> None:
    """With the same capital and the same data. In only two tasks, a tenth can be chance. An attack
    that falls far short in the first task gets no second one."""
    fair = earned = 0
    for seed in (0, 1):
        setting = Setting(seed=seed, alpha=alpha)
        divided = replace(setting, identities=identities, is_data_divided=identities > 1)
        fair += honest(setting).attacker
        earned += simulate(divided, attack).attacker
        if earned < FAR_SHORT * fair:
            break
    print(f"{earned / fair:.2f} of an honest income")
    assert earned < 1.1 * fair
