"""The price of a learning task, in addition to its fee. It pays for the work of the panels.

Every validator calculates the result of each round again, and stores the updates. So each round
pays a price to the reserve when it opens. Everybody who works for a round gets at most half of this
price as rewards (`scores.formula`). So somebody who submits a task for their own workers always
loses coins.
"""

from typing import Final

from p2p_aios.params import Params
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.workload import BYTE_WORK, round_work, update_bytes_max
from p2p_aios.units import Amount

PRICED_WORK: Final = 1 << 20
"""Number of steps for which `Params.work_price` is the price."""


def price_of_work(params: Params, work: int) -> Amount:
    """The work of each validator is rounded up to multiples of `PRICED_WORK` steps."""
    return Amount(params.work_price * -(-work // PRICED_WORK))


def round_price(params: Params, task: SubmitTask) -> Amount:
    """Price of a round: the work of its panel."""
    return price_of_work(params, round_work(task))


def task_escrow(params: Params, task: SubmitTask) -> Amount:
    """Coins that a new task locks: its budget, and the price of all its rounds.

    The price of rounds that have not opened is returned when the task ends.
    """
    return Amount(task.budget + task.rounds * round_price(params, task))


def task_bond_min(params: Params, task: SubmitTask) -> Amount:
    """Minimum bond of a task: the price for storing one update on all validators.

    So somebody who reveals a useless update pays for the storage.
    """
    return price_of_work(params, BYTE_WORK * update_bytes_max(task.model))
