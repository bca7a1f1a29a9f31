"""Submits a learning task: locks its escrow, and gives it a place among the open tasks."""

from dataclasses import replace

from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.contracts.policies import ask_policies
from p2p_aios.ledger.datasets.registration import check_use, count_use
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.approvals import TASK_TABLES, TaskTable
from p2p_aios.ledger.learning.ending import find_round, void_round
from p2p_aios.ledger.learning.models import check_parent
from p2p_aios.ledger.learning.phases import Cause
from p2p_aios.ledger.learning.pricing import round_price, task_escrow
from p2p_aios.ledger.learning.records import (
    TASK_INDEX,
    TASKS,
    TASKS_OPEN_MAX,
    LearningTask,
    TaskStatus,
)
from p2p_aios.ledger.learning.rows import reserve_rows, rows_price
from p2p_aios.ledger.learning.tasks import WAIT_BLOCKS_MAX, check_task, finish_task
from p2p_aios.ledger.money.accounts import debit
from p2p_aios.ledger.schedule import Due, least_offer, with_due
from p2p_aios.types.contracts import ALLOW_TASK
from p2p_aios.types.learning import SubmitTask, as_recorded
from p2p_aios.types.learning_events import TaskOpened
from p2p_aios.units import Address, Amount, Height, format_amount


def submit_task(env: Environment, sender: Address, spec: SubmitTask) -> None:
    """Lock the budget and the price of all rounds. The first round can open in the next block.

    Raises Invalid: as `check_task`, `check_parent`, `check_examiners`, `check_use` and
    `ask_policies`, `too_many_tasks`, `funds_insufficient`.
    """
    state, height, id = env.state, env.context.height, env.transaction
    check_task(env.context.params, spec)
    check_parent(state, spec)
    if spec.data is not None:
        check_use(state, sender, env.context.epoch, spec.data)
        count_use(state, spec.data)
    escrow = Amount(task_escrow(env.context.params, spec) + rows_price(state, spec))
    _make_room(env, escrow)
    debit(state, sender, escrow)
    task = LearningTask(
        id,
        sender,
        submitted=height,
        spec=as_recorded(spec),
        status=TaskStatus.WAITING,
        round=0,
        model=spec.base,
        waiting_until=Height(height + WAIT_BLOCKS_MAX),
        escrow=escrow,
        round_price=round_price(env.context.params, spec),
        score=None,
        settled=None,
        best=spec.base,
        best_score=None,
        rows=reserve_rows(state, spec),
        version=active_version(state, "learning") or 1,
    )
    state.put(TASKS, id, task)
    if spec.table:
        state.put(TASK_TABLES, id, TaskTable(spec.table))
    if spec.policies is not None:
        ask_policies(env, sender, spec.policies, ALLOW_TASK, id)
    index = state.require(TASK_INDEX)
    # The next block draws the seats, with a mix that the submitter cannot know yet.
    opened = with_due(index.open, Due(height, id, escrow))
    state.put(TASK_INDEX, b"", replace(index, open=opened))
    env.events.append(TaskOpened(id, sender, escrow))


def _make_room(env: Environment, escrow: Amount) -> None:
    """If all places are taken, end the task that has locked the fewest coins.

    Its current round is voided, and its bonds and the rest of its escrow are returned. Raises
    Invalid(`too_many_tasks`) if the new task does not lock more.
    """
    least = least_offer(env.state.require(TASK_INDEX).open, TASKS_OPEN_MAX)
    if least is None:
        return
    if escrow <= least.offer:
        raise Invalid(
            "too_many_tasks",
            f"all {TASKS_OPEN_MAX} places for tasks are taken; to replace the cheapest task, lock "
            f"more than {format_amount(least.offer)} AIOS",
        )
    task = env.state.require(TASKS, least.id)
    if task.status is TaskStatus.RUNNING:
        void_round(env, *find_round(env.state, task.id, task.round), Cause.DISPLACED)
        task = env.state.require(TASKS, least.id)
    if task.status is not TaskStatus.FINISHED:
        finish_task(env, task, Cause.DISPLACED.value)
