"""Version 3 of `learning`. The rules that it shares with version 2 look at `LearningTask.version`.

- Tasks wait for the approval of sites, and go on without those that are off (`approvals`).
- A masked round counts against a privacy budget at its masked update (`budgets`).
- The panel (`compute.verify.judge`) reads features of version 2, caps a seat with most of the
  weight, and keeps the base of a task with a guarantee unless the first round beats it.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger import weights
from p2p_aios.ledger.chapter import Rule, keep_state, on_state
from p2p_aios.ledger.compute.records import WORKER_INDEX, WORKERS
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.approvals import (
    TASK_APPROVALS,
    TASK_DECISIONS,
    TASK_TABLES,
    TaskApprovals,
    TaskDecision,
    list_task_sites,
)
from p2p_aios.ledger.learning.cancelling import DECLINED_MAX, check_refusal
from p2p_aios.ledger.learning.chapter_2 import LEARNING_2
from p2p_aios.ledger.learning.records import TASKS, LearningTask, TaskStatus
from p2p_aios.ledger.learning.seating import obstacle_of
from p2p_aios.ledger.learning.tasks import set_due
from p2p_aios.ledger.state import State
from p2p_aios.types.learning import DecideTask
from p2p_aios.units import Address

DECISION_BYTES: Final = 400


def check_decision(state: State, sender: Address, action: DecideTask) -> LearningTask:
    """Raises Unavailable(`unknown_task`); Invalid: `refusal_malformed`, `task_over`,
    `action_too_new`, `not_seated`."""
    check_refusal(action.refusal)
    task, worker = state.get(TASKS, action.task), state.get(WORKERS, sender)
    if task is None:
        raise Unavailable("unknown_task", "the task does not exist at this height", Trait.EARLY)
    if task.status is TaskStatus.FINISHED:
        raise Invalid("task_over", "the task is finished")
    if task.version < 3:
        raise Invalid("action_too_new", "only a task of version 3 waits for approvals")
    if worker is None or obstacle_of(worker, task.submitter, task.spec):
        raise Invalid("not_seated", "the sender can get no seat in this task")
    return task


def decide_task(env: Environment, sender: Address, action: DecideTask) -> None:
    """A final refusal holds whatever the sender says later. Raises as `check_decision`."""
    state, task = env.state, check_decision(env.state, sender, action)
    state.put(TASK_DECISIONS, task.id + sender, TaskDecision(action.refusal))
    sites = {*(state.get(TASK_APPROVALS, task.id) or TaskApprovals()).sites} - {sender}
    if action.refusal is None:
        sites.add(sender)
    elif action.refusal.is_final and sender not in task.declined:
        state.put(TASKS, task.id, replace(task, declined=(*task.declined, sender)[-DECLINED_MAX:]))
    # Those that have left are dropped, so that the list has room for all workers.
    active = (place.address for place in state.require(WORKER_INDEX).places)
    state.put(TASK_APPROVALS, task.id, TaskApprovals(tuple(at for at in active if at in sites)))
    if task.status is TaskStatus.WAITING:
        set_due(state, task.id, env.context.height)


_DECISION: Final = Rule(
    DecideTask,
    decide_task,
    senders=("site",),
    check=on_state(check_decision),
    stores=lambda _, __: DECISION_BYTES,
    weight=weights.always(2 * weights.LARGE_RECORD + 2 * weights.INDEX),
    priority=2,
)
LEARNING_3: Final = replace(
    LEARNING_2,
    version=3,
    schema=3,
    rules=(*LEARNING_2.rules, _DECISION),
    tables=(*LEARNING_2.tables, TASK_APPROVALS, TASK_DECISIONS, TASK_TABLES),
    queries=(*LEARNING_2.queries, list_task_sites),
)
LEARNING_4: Final = replace(LEARNING_3, version=4, upgrade=keep_state)
"""No rule changes. Panels and juries read recipes that name version 2 of the exact pass."""
LEARNING_5: Final = replace(LEARNING_4, version=5)
"""No rule changes. Panels and juries read features of version 3."""
LEARNING_6: Final = replace(LEARNING_5, version=6)
"""No rule changes. Panels and juries read features of version 4."""
