"""A submitter or the DAO ends a task, or a contributor gives up its seat."""

import re
from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.ending import find_round, void_round
from p2p_aios.ledger.learning.masked import advance_masked
from p2p_aios.ledger.learning.phases import Cause
from p2p_aios.ledger.learning.records import TASKS, Ending, LearningTask, RoundPhase, TaskStatus
from p2p_aios.ledger.learning.rounds import advance_commit, check_commit, with_seat
from p2p_aios.ledger.learning.tasks import finish_task
from p2p_aios.ledger.state import State
from p2p_aios.types.learning import CancelTask, DeclineSeat, SeatRefusal, TaskId
from p2p_aios.types.learning_events import SeatDeclined
from p2p_aios.units import Address

DECLINED_MAX: Final = 256
_CODE: Final = re.compile(r"[a-z][a-z0-9_]*")


def check_cancel(state: State, sender: Address | None, action: CancelTask) -> LearningTask:
    """sender: None for the DAO.

    Raises Invalid: `unknown_task`, `not_submitter`, `task_over`, `action_too_new`.
    """
    task = state.get(TASKS, action.task)
    if task is None:
        raise Invalid("unknown_task", "the task does not exist at this height")
    if sender not in (None, task.submitter):
        raise Invalid("not_submitter", "only the submitter of a task can cancel it")
    if task.status is TaskStatus.FINISHED or task.ending is not None:
        raise Invalid("task_over", "the task is finished, or ends with its current round")
    if task.version < 2:
        raise Invalid("action_too_new", "a task of version 1 cannot be cancelled")
    return task


def cancel_task(env: Environment, sender: Address, action: CancelTask) -> None:
    """Raises as `check_cancel`."""
    end_cancelled(env, mark_cancelled(env.state, action.task, sender).id)


def mark_cancelled(state: State, id: TaskId, sender: Address | None = None) -> LearningTask:
    """`end_cancelled` must follow. Raises as `check_cancel`."""
    task = replace(check_cancel(state, sender, CancelTask(id)), ending=Ending.CANCELLED.value)
    state.put(TASKS, id, task)
    return task


def end_cancelled(env: Environment, id: TaskId) -> None:
    """End the task now, or after a round whose updates can be public."""
    task = env.state.require(TASKS, id)
    if task.status is TaskStatus.WAITING:
        finish_task(env, task)
        return
    _, learning_round = find_round(env.state, task.id, task.round)
    if learning_round.phase is RoundPhase.COMMIT:
        void_round(env, task, learning_round, Cause.CANCELLED)


def check_refusal(refusal: SeatRefusal | None) -> None:
    if refusal is not None and not _CODE.fullmatch(refusal.code):
        raise Invalid("refusal_malformed", "a code has lower-case letters, digits and `_`")


def check_decline(state: State, sender: Address, action: DeclineSeat) -> int:
    """The index of the seat. Raises Invalid: `refusal_malformed`, and as `check_commit`."""
    check_refusal(action.refusal)
    return check_commit(state, sender, action)


def decline_seat(env: Environment, sender: Address, action: DeclineSeat) -> None:
    """Record the refusal. The last answer of a round ends COMMIT. Raises as `check_decline`."""
    place = check_decline(env.state, sender, action)
    task, learning_round = find_round(env.state, action.task, action.round)
    if action.refusal.is_final:
        task = replace(task, declined=(*task.declined, sender)[-DECLINED_MAX:])
        env.state.put(TASKS, task.id, task)
    seat = replace(learning_round.seats[place], refusal=action.refusal)
    env.events.append(SeatDeclined(task.id, task.round, sender, action.refusal))
    advance = advance_commit if learning_round.step is None else advance_masked
    advance(env, task, replace(learning_round, seats=with_seat(learning_round, place, seat)))
