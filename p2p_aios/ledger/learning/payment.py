"""Pays the contributors of a settled round for the measured value of their updates.

Contributor i gets this part of the round's budget:

    max(0, impact_i) / max(Σ max(0, impact), reference)

The same part is its impact in eq. (4), so it also earns Pash for the price of the round.

Who has harmed the model before must first make this good (`debts`). The rest of the budget stays in
escrow. The submitter gets it back at the end of the task.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from p2p_aios.ledger.datasets.records import DATASETS
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.debts import DEBT_ONE, debts_after, read_debts, write_debts
from p2p_aios.ledger.learning.records import LearningTask
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.scores.formula import value_of
from p2p_aios.ledger.scores.scoring import credit_work
from p2p_aios.types.contribution import Kind
from p2p_aios.types.learning import Amounts, RoundResult, SubmitTask
from p2p_aios.units import Address, Amount, mul_div_floor

DATA_DIVISOR: Final = 4
"""One part in so many of the Pash for updates goes to the owners of the data, if the task names
them."""


def pay_impacts(
    env: Environment, task: LearningTask, workers: tuple[Address, ...], result: RoundResult
) -> tuple[LearningTask, Amounts, Amounts]:
    """Pay the workers. `result.impacts` has one entry for each of them.

    Returns the task with the remaining escrow, the payments, and the Pash of each worker.
    """
    debts = read_debts(env.state, task.id)
    owed = [debts.get(worker, 0) for worker in workers]
    parts, whole = paid_parts(result.impacts, result.reference, owed)
    left = debts_after(result.impacts, whole, owed)
    write_debts(env.state, task.id, debts | dict(zip(workers, left, strict=True)))
    budget = round_budget(task.spec)
    payments = tuple(Amount(mul_div_floor(budget, part, whole)) for part in parts)
    for worker, payment in zip(workers, payments, strict=True):
        credit(env.state, worker, payment)
    price = task.round_price - _credit_data(env, task, sum(parts), whole)
    pash = tuple(
        credit_work(env, worker, Kind.UPDATES, price, part, whole)
        for worker, part in zip(workers, parts, strict=True)
    )
    return replace(task, escrow=Amount(task.escrow - sum(payments))), payments, pash


def _credit_data(env: Environment, task: LearningTask, part: int, whole: int) -> int:
    """Credit the owners of the datasets that the task uses. Returns what this takes from the
    amount of the updates."""
    data = task.spec.data
    if data is None:
        return 0
    taken = task.round_price // DATA_DIVISOR
    # Updates and data together earn no more than updates alone. So ordering never pays.
    value = value_of(taken, env.context.params.contributions[Kind.UPDATES - 1].value)
    for id in data.datasets:
        owner = env.state.require(DATASETS, id).owner
        credit_work(env, owner, Kind.DATA, value // len(data.datasets), part, whole)
    return taken


def round_budget(task: SubmitTask) -> Amount:
    """The most that a round pays from the budget of its task."""
    return Amount(task.budget // task.rounds)


def paid_parts(
    impacts: Sequence[int], reference: int, debts: Sequence[int]
) -> tuple[list[int], int]:
    """Contributor i gets ⌊budget · parts[i] / whole⌋. Returns the parts and the whole.

    debts: those before the round, in units of 1 / DEBT_ONE of the budget.
    """
    whole = max(1, reference, sum(max(0, impact) for impact in impacts))
    pairs = zip(impacts, debts, strict=True)
    return [max(0, impact - debt * whole // DEBT_ONE) for impact, debt in pairs], whole
