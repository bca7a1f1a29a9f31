"""Handles the deadlines of learning tasks, at the start of each block before any transaction.

Each block handles a limited number of tasks and seats. If more are due, the others stay open a
little longer, and transactions for them still count until then. The oldest deadlines go first. So
nobody can delay the rounds and bonds of others with many new tasks, whose budgets come back anyway.
"""

from typing import Final, assert_never

from p2p_aios.errors import invariant
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.approvals import WorkerPool, note_absent
from p2p_aios.ledger.learning.ending import void_round
from p2p_aios.ledger.learning.inspection import close_inspect
from p2p_aios.ledger.learning.masked import close_masked
from p2p_aios.ledger.learning.phases import Cause
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    TASK_INDEX,
    TASKS,
    LearningTask,
    RoundPhase,
    TaskStatus,
    round_key,
)
from p2p_aios.ledger.learning.rounds import close_commit, close_reveal
from p2p_aios.ledger.learning.tasks import try_round
from p2p_aios.ledger.learning.unmasking import close_unmask
from p2p_aios.ledger.schedule import overdue
from p2p_aios.types.masking import MaskStep

TASKS_PER_BLOCK_MAX: Final = 32
"""Largest number of tasks that one block handles."""
SEATS_PER_BLOCK_MAX: Final = 1024
"""After this number of seats, a block handles no other task. Each seat changes a record: 32 rounds
with 256 seats would take half the time of a block."""


def advance_tasks(env: Environment) -> None:
    """Open rounds of waiting tasks, and close overdue phases. At most one step for each task."""
    due_now = overdue(env.state.require(TASK_INDEX).open, env.context.height)
    # If several have the same deadline, the one with the most locked coins goes first.
    ordered = sorted(due_now, key=lambda due: (due.height, -due.offer, due.id))
    seats, pool = 0, None
    for due in ordered[:TASKS_PER_BLOCK_MAX]:
        if seats >= SEATS_PER_BLOCK_MAX:
            return
        task = env.state.require(TASKS, due.id)
        if task.status is TaskStatus.WAITING:
            # Nothing in this loop changes the active workers, so read them only once.
            pool = pool or WorkerPool(env.state)
            # If the round does not open, no seat has changed, so none counts towards the limit.
            seats += task.spec.seats if try_round(env, task, pool) else 0
        else:
            seats += task.spec.seats
            _close_phase(env, task)


def _close_phase(env: Environment, task: LearningTask) -> None:
    learning_round = env.state.require(ROUNDS, round_key(task.id, task.round))
    is_training = learning_round.step in (None, MaskStep.KEYS)
    if task.version >= 3 and learning_round.phase is RoundPhase.COMMIT and is_training:
        note_absent(env.state, learning_round)
    match learning_round.phase:
        case RoundPhase.COMMIT if learning_round.step is not None:
            close_masked(env, task, learning_round)
        case RoundPhase.SEAL if learning_round.step is MaskStep.UNMASK:
            close_unmask(env, task, learning_round)
        case RoundPhase.COMMIT:
            close_commit(env, task, learning_round)
        case RoundPhase.REVEAL:
            close_reveal(env, task, learning_round)
        case RoundPhase.INSPECT:
            close_inspect(env, task, learning_round)
        case RoundPhase.SEAL | RoundPhase.ATTEST:
            # The panel has not agreed in time. None of its members is judged.
            void_round(env, task, learning_round, Cause.NO_QUORUM)
        case RoundPhase.OPEN | RoundPhase.SETTLED | RoundPhase.VOIDED:
            invariant(False, "a running round has a phase with a deadline")
        case other:
            assert_never(other)
