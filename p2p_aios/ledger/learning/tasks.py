"""Learning tasks (paper §4.1): checks a new task, opens its rounds, and ends it.

A task has one round at a time. Voided rounds also count towards its number of rounds, so every task
ends. Rounds open only at the start of a block. The seats are drawn with the mix of this block.
Earlier blocks have fixed the workers and the time, so nobody could choose them for this mix.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from p2p_aios.codec.cid import is_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.records import Worker
from p2p_aios.ledger.compute.workers import change_duties
from p2p_aios.ledger.draw import draw_seed, draw_weighted
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.approvals import (
    APPROVAL_DAYS,
    TASK_APPROVALS,
    TaskApprovals,
    WorkerPool,
)
from p2p_aios.ledger.learning.debts import DEBTS
from p2p_aios.ledger.learning.groups import check_fairness
from p2p_aios.ledger.learning.models import record_task
from p2p_aios.ledger.learning.pricing import task_bond_min
from p2p_aios.ledger.learning.private import check_private, limit_weights, seats_needed
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    TASK_INDEX,
    TASKS,
    TASKS_RECENT_MAX,
    Ending,
    LearningRound,
    LearningTask,
    RoundPhase,
    RoundSeat,
    TaskIndex,
    TaskStatus,
    round_key,
)
from p2p_aios.ledger.learning.rows import release_rows, row_seats
from p2p_aios.ledger.learning.seating import Seating, check_contributors
from p2p_aios.ledger.membership.records import may_submit
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.money.supply import add
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.schedule import Due, with_due, without_due
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.aggregation import check_aggregation
from p2p_aios.types.learning import SubmitTask, TaskId
from p2p_aios.types.learning_events import RoundOpened, RoundVoided, TaskFinished
from p2p_aios.types.masking import MaskSeat, MaskStep
from p2p_aios.types.model import PARAMETER_BYTES, check_model, check_plan, count_parameters
from p2p_aios.types.model_records import check_name
from p2p_aios.types.protection import check_protection
from p2p_aios.types.workload import check_workload
from p2p_aios.units import Amount, Cid, Height, format_amount

RETRY_BLOCKS: Final = 4
"""Number of blocks between two attempts to find enough workers for a round."""
WAIT_BLOCKS_MAX: Final = 240
"""For how many blocks a task waits for enough workers before it ends."""


def check_task(params: Params, task: SubmitTask) -> None:
    """Raises Invalid: `cid_malformed`, `task_malformed`, `window_too_long`, `window_too_short`,
    `model_malformed`, `model_too_large`, `evaluation_too_large`, `round_too_large`,
    `bond_too_low`, `name_malformed`, `protection_malformed`, `contributors_malformed`, and as
    `check_aggregation`, `check_fairness` and `check_private`."""
    _check_additions(task)
    if not (is_cid(task.base) and (task.test_shard is None or is_cid(task.test_shard))):
        raise Invalid("cid_malformed", "base and test_shard must be raw or dag-cbor CIDv1s")
    if (task.test_shard is None) != bool(task.examiners):
        raise Invalid("task_malformed", "a task has either a public test shard or examiners")
    windows = (task.commit_blocks, task.reveal_blocks, task.attest_blocks)
    if max(windows) > params.window_blocks_max:
        raise Invalid("window_too_long", f"at most {params.window_blocks_max} blocks are allowed")
    if task.reveal_blocks < params.reveal_blocks_min:
        raise Invalid(
            "window_too_short", f"REVEAL needs at least {params.reveal_blocks_min} blocks"
        )
    if task.attest_blocks < params.attest_blocks_min:
        raise Invalid(
            "window_too_short", f"ATTEST needs at least {params.attest_blocks_min} blocks"
        )
    if task.rounds > params.task_rounds_max:
        raise Invalid("task_malformed", f"at most {params.task_rounds_max} rounds are allowed")
    if task.seats > params.task_seats_max:
        raise Invalid("task_malformed", f"at most {params.task_seats_max} seats are allowed")
    if task.updates_min > task.seats:
        raise Invalid("task_malformed", "updates_min exceeds the number of seats")
    check_aggregation(task.aggregation, task.updates_min)
    check_model(task.model)
    if count_parameters(task.model) * PARAMETER_BYTES > params.blob_bytes_max:
        raise Invalid("model_too_large", "the model is too large for one blob")
    check_private(task)
    check_workload(task)
    if task.bond < (least := task_bond_min(params, task)):
        raise Invalid(
            "bond_too_low",
            f"for this model, the bond for an update must be at least {format_amount(least)} AIOS",
        )


def _check_additions(task: SubmitTask) -> None:
    """What version 2 has added. The defaults pass."""
    if task.name:
        check_name(task.name)
    if task.features is not None and not is_cid(task.features):
        raise Invalid("cid_malformed", "features must be a raw or dag-cbor CIDv1")
    check_plan(task.plan)
    check_protection(task.protection)
    check_contributors(task)
    check_fairness(task)


def try_round(env: Environment, task: LearningTask, pool: WorkerPool) -> bool:
    """Try to open the next round of a WAITING task. Returns whether it has opened.

    If there are too few workers, the task waits longer, or ends.
    """
    if not may_submit(env.state, task.submitter):
        finish_task(env, task, Ending.CANCELLED.value)
        return False
    found, needed = pool.candidates(task), seats_needed(task.spec)
    if found.is_held and _hold(env, task):
        return False
    if len(found.ready) >= needed:
        _open_round(env, task, found.ready)
        return True
    named, left = task.spec.contributors, len(found.ready) + len(found.undecided)
    is_deserted = left < needed <= left + len(found.declined)
    is_hopeless = is_deserted or (named and len(named) - len(task.declined) < needed)
    if is_hopeless or env.context.height > task.waiting_until:
        env.events.append(RoundVoided(task.id, task.round, Ending.NO_WORKERS.value))
        finish_task(env, task, Ending.NO_WORKERS.value)
    else:
        set_due(env.state, task.id, Height(env.context.height + RETRY_BLOCKS - 1))
    return False


def end_round(env: Environment, task: LearningTask, model: Cid) -> None:
    """Prepare the next round, or finish the task after its last one.

    task: the record, with the escrow after the round. model: the base of the next round.
    """
    closed = replace(task, model=model)
    if task.round + 1 == task.spec.rounds or task.ending is not None:
        finish_task(env, closed)
        return
    if task.best_round is not None and 0 < task.spec.patience <= task.round - task.best_round:
        finish_task(env, closed, Ending.STOPPED_EARLY.value)
        return
    until = Height(env.context.height + WAIT_BLOCKS_MAX)
    waiting = replace(closed, round=task.round + 1, status=TaskStatus.WAITING, waiting_until=until)
    env.state.put(TASKS, task.id, waiting)
    # The sender of the last transaction may know the mix of this block. So the next one draws.
    set_due(env.state, task.id, env.context.height)


def set_due(state: State, id: TaskId, height: Height) -> None:
    """Set the next deadline of an open task: the first block after `height` handles it."""
    index = state.require(TASK_INDEX)
    offer = next(entry.offer for entry in index.open if entry.id == id)
    state.put(
        TASK_INDEX, b"", TaskIndex(with_due(index.open, Due(height, id, offer)), index.recent)
    )


def leave_seats(env: Environment, learning_round: LearningRound) -> None:
    """Free the seats of a round that closes."""
    for seat in learning_round.seats:
        change_duties(env, seat.worker, seats=-1)


def _hold(env: Environment, task: LearningTask) -> bool:
    """Let the task wait for decisions. Returns False if their time is over.

    A decision wakes it. The rare looks in between notice workers that have come or gone.
    """
    blocks = APPROVAL_DAYS * 86_400_000 // max(1, env.context.params.block_interval_ms)
    last = task.waiting_until - WAIT_BLOCKS_MAX + blocks
    if env.context.height > last:
        return False
    if env.state.get(TASK_APPROVALS, task.id) is None:
        env.state.put(TASK_APPROVALS, task.id, TaskApprovals())
    set_due(env.state, task.id, Height(min(last, env.context.height + WAIT_BLOCKS_MAX)))
    return True


def _open_round(env: Environment, task: LearningTask, candidates: Sequence[Worker]) -> None:
    state, spec, height = env.state, task.spec, env.context.height
    seating = Seating(task.submitter, spec)
    seed = draw_seed("seats", state.require(CHAIN).mix, round_key(task.id, task.round))
    drawn = draw_weighted(seed, candidates, [worker.chance for worker in candidates], spec.seats)
    workers = tuple(worker.address for worker in drawn)
    weights = limit_weights(spec, [seating.weight(worker) for worker in drawn])
    deadline = Height(height + spec.commit_blocks)
    opened = LearningRound(
        task.id,
        task.round,
        RoundPhase.COMMIT,
        base=task.model,
        opened=height,
        deadline=deadline,
        previous=task.settled,
        best=task.best,
        seats=tuple(
            RoundSeat(
                worker.address,
                weights[place],
                None,
                None,
                None,
                Amount(0),
                mask=None if spec.masking is None else MaskSeat(place % spec.masking.groups),
            )
            for place, worker in enumerate(drawn)
        ),
        rows=row_seats(task),
        bonds=Amount(0),
        crowded=0,
        panel=None,
        members=(),
        seed=None,
        unsealed=None,
        settled=None,
        code=None,
        step=None if spec.masking is None else MaskStep.KEYS,
    )
    state.put(ROUNDS, round_key(task.id, task.round), opened)
    for worker in workers:
        change_duties(env, worker, seats=1)
    add(state, "reserve", task.round_price)
    left = Amount(task.escrow - task.round_price)
    state.put(TASKS, task.id, replace(task, status=TaskStatus.RUNNING, escrow=left))
    set_due(state, task.id, deadline)
    env.events.append(
        RoundOpened(task.id, task.round, task.model, workers, deadline, task.round_price)
    )


def finish_task(env: Environment, task: LearningTask, ending: str | None = None) -> None:
    """End a task, record its model, and return the rest of its escrow to the submitter.

    ending: the code that says why it ends before its last round.
    """
    state = env.state
    if task.version > 1:
        record = None if task.settled is None else record_task(env, task)
        task = replace(task, ending=task.ending or ending, record=record)
    release_rows(state, task)
    credit(state, task.submitter, task.escrow)
    state.put(TASKS, task.id, replace(task, status=TaskStatus.FINISHED, escrow=Amount(0)))
    state.put(DEBTS, task.id, None)
    if task.version >= 3:
        state.put(TASK_APPROVALS, task.id, None)
    index = state.require(TASK_INDEX)
    recent = (*index.recent, task.id)[-TASKS_RECENT_MAX:]
    state.put(TASK_INDEX, b"", TaskIndex(without_due(index.open, task.id), recent))
    env.events.append(TaskFinished(task.id, task.submitter, task.model, task.escrow))
