"""Reads and stores rounds, and ends them: bonds, payments and the next round."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from types import MappingProxyType

from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.mask_groups import forget_shares
from p2p_aios.ledger.learning.phases import Cause, change_phase
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    TASKS,
    LearningRound,
    LearningTask,
    RoundPhase,
    RoundSeat,
    round_key,
)
from p2p_aios.ledger.learning.tasks import end_round, finish_task, leave_seats, set_due
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.money.supply import add
from p2p_aios.ledger.scores.formula import DEFAULT_WORK
from p2p_aios.ledger.scores.scoring import judge_work
from p2p_aios.ledger.state import State
from p2p_aios.types.contribution import Kind
from p2p_aios.types.learning import Round, TaskId
from p2p_aios.types.learning_events import BondsReturned, RoundVoided, UpdateRefused
from p2p_aios.types.masking import MaskStep
from p2p_aios.units import Address, Amount


def find_round(state: State, task: TaskId, number: Round) -> tuple[LearningTask, LearningRound]:
    """Raises Invalid: `unknown_task`, `unknown_round`."""
    record = state.get(TASKS, task)
    if record is None:
        raise Invalid("unknown_task", "the task does not exist at this height")
    learning_round = state.get(ROUNDS, round_key(task, number))
    if learning_round is None:
        raise Invalid("unknown_round", f"round {number} has not opened")
    return record, learning_round


def put_round(state: State, learning_round: LearningRound) -> None:
    state.put(ROUNDS, round_key(learning_round.task, learning_round.number), learning_round)


def enter_phase(env: Environment, learning_round: LearningRound) -> None:
    put_round(env.state, learning_round)
    set_due(env.state, learning_round.task, learning_round.deadline)


def void_round(
    env: Environment, task: LearningTask, learning_round: LearningRound, cause: Cause
) -> None:
    """End the round without a new model, and return the bonds that it still holds.

    If the submitter displaces its own task after it has seen the updates, the task pays for them.
    """
    holders = [seat.worker for seat in learning_round.seats if _holds_bond(learning_round, seat)]
    return_bonds(env, task, holders)
    is_seen = (
        learning_round.phase >= RoundPhase.INSPECT and learning_round.step is not MaskStep.INPUT
    )
    if cause is Cause.DISPLACED and is_seen:
        shown = learning_round.accepted or learning_round.revealed
        workers = tuple(seat.worker for seat in shown)
        end_round(env, close_paid(env, task, learning_round, workers, cause), task.model)
    else:
        void_bondless(env, task, learning_round, cause)


def void_bondless(
    env: Environment, task: LearningTask, learning_round: LearningRound, cause: Cause
) -> None:
    env.events.append(RoundVoided(task.id, task.round, cause.value))
    close_round(env, change_phase(learning_round, cause))
    end_round(env, task, task.model)


def end_unfit(env: Environment, task: LearningTask, learning_round: LearningRound) -> None:
    """End the task, because the panel cannot score any of its models.

    This is the submitter's fault. The submitter already has the updates, so the task pays for them.
    The rest of the escrow is returned.
    """
    workers = tuple(seat.worker for seat in learning_round.accepted)
    finish_task(env, close_paid(env, task, learning_round, workers, Cause.UNFIT), Cause.UNFIT.value)


def close_paid(
    env: Environment,
    task: LearningTask,
    learning_round: LearningRound,
    workers: tuple[Address, ...],
    cause: Cause,
) -> LearningTask:
    """Void a round, but pay its `workers`. Returns the task with the remaining escrow."""
    paid_task, share = pay_share(env, task, workers)
    env.events.append(RoundVoided(task.id, task.round, cause.value, share, workers))
    seats = with_payments(learning_round, dict.fromkeys(workers, share))
    close_round(env, change_phase(learning_round, cause, seats=seats))
    return paid_task


def pay_share(
    env: Environment, task: LearningTask, workers: tuple[Address, ...]
) -> tuple[LearningTask, Amount]:
    """Pay each of K workers ⌊budget / rounds / max(K, updates_min)⌋. The rest stays in escrow.

    Returns the task with the remaining escrow, and the payment of each worker.
    """
    if not workers:
        return task, Amount(0)
    spec = task.spec
    share = Amount(spec.budget // spec.rounds // max(len(workers), spec.updates_min))
    for worker in workers:
        credit(env.state, worker, share)
    return replace(task, escrow=Amount(task.escrow - share * len(workers))), share


def with_payments(
    learning_round: LearningRound,
    payments: Mapping[Address, Amount],
    debts: Mapping[Address, int] = MappingProxyType({}),
) -> tuple[RoundSeat, ...]:
    """The seats of a round, with what their contributors are paid, and their debts before it."""
    return tuple(
        replace(seat, paid=payments.get(seat.worker, Amount(0)), debt=debts.get(seat.worker, 0))
        for seat in learning_round.seats
    )


def close_round(env: Environment, learning_round: LearningRound) -> None:
    """Store a SETTLED or VOIDED round, without the results of single members. Its bonds are already
    handled."""
    leave_seats(env, learning_round)
    forget_shares(env.state, learning_round)
    members = tuple(replace(each, verdicts=(), result=None) for each in learning_round.members)
    closed = replace(
        learning_round,
        members=members,
        bonds=Amount(0),
        deadline=env.context.height,
    )
    put_round(env.state, closed)


def return_bonds(env: Environment, task: LearningTask, workers: Sequence[Address]) -> None:
    bond = task.spec.bond
    for worker in workers:
        credit(env.state, worker, bond)
    if workers:
        env.events.append(BondsReturned(task.id, task.round, tuple(workers), bond))


def forfeit_bond(env: Environment, task: LearningTask, worker: Address, code: str) -> None:
    """Move the worker's bond to the reserve. Its reputation suffers, too."""
    judge_work(env, worker, Kind.UPDATES, DEFAULT_WORK, is_good=False)
    add(env.state, "reserve", task.spec.bond)
    env.events.append(UpdateRefused(task.id, task.round, worker, code))


def _holds_bond(learning_round: LearningRound, seat: RoundSeat) -> bool:
    """Whether the round still holds the seat's bond. It is returned or lost after INSPECT."""
    if learning_round.phase > RoundPhase.INSPECT:
        return False
    if learning_round.phase is RoundPhase.INSPECT:
        return seat.update is not None
    return seat.commitment is not None
