"""Finds records in a state, for the node itself. What clients can ask: `ledger.*.queries`."""

from p2p_aios.ledger.compute.jobs import open_jobs
from p2p_aios.ledger.compute.records import JOBS, WORKERS, ComputeJob, Worker
from p2p_aios.ledger.compute.workers import registered_workers
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    TASK_INDEX,
    TASKS,
    LearningRound,
    LearningTask,
    TaskStatus,
    round_key,
)
from p2p_aios.ledger.money.accounts import account_of
from p2p_aios.ledger.money.records import Account
from p2p_aios.ledger.registry.beacon import BeaconPosition, beacon_position
from p2p_aios.ledger.registry.records import COMMITTEES, VALIDATORS, Validator, epoch_key
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.types.committee import Committee, committee_hash
from p2p_aios.types.compute import JobId
from p2p_aios.types.learning import Round, TaskId
from p2p_aios.units import Address, Epoch, Hash


def read_account(reader: StateReader, address: Address) -> Account:
    """Balance and next nonce. Both are zero if nobody has used the account."""
    return account_of(State(reader), address)


def read_validator(reader: StateReader, address: Address) -> Validator | None:
    return State(reader).get(VALIDATORS, address)


def read_beacon_position(
    reader: StateReader, address: Address, epoch: Epoch
) -> BeaconPosition | None:
    """What the next block of the validator must reveal in `epoch`. None if it is no validator."""
    validator = State(reader).get(VALIDATORS, address)
    return None if validator is None else beacon_position(validator, epoch)


def read_committee(reader: StateReader, epoch: Epoch) -> Committee | None:
    """The committee of an epoch. None if it is not fixed yet, or no longer in the state.

    The seed is zero until the epoch has begun.
    """
    return State(reader).get(COMMITTEES, epoch_key(epoch))


def header_committee_hash(reader: StateReader, epoch: Epoch) -> Hash:
    """`Header.committee_hash` of a block in `epoch`. The block itself does not change it."""
    state = State(reader)
    current = state.require(COMMITTEES, epoch_key(epoch))
    upcoming = state.require(COMMITTEES, epoch_key(epoch + 1))
    return committee_hash(current, upcoming.members)


def read_worker(reader: StateReader, address: Address) -> Worker | None:
    return State(reader).get(WORKERS, address)


def list_workers(reader: StateReader) -> tuple[Worker, ...]:
    """All workers, ascending by address."""
    return registered_workers(State(reader))


def read_job(reader: StateReader, job: JobId) -> ComputeJob | None:
    return State(reader).get(JOBS, job)


def list_open_jobs(reader: StateReader) -> tuple[ComputeJob, ...]:
    """Waiting jobs, then assigned ones by deadline."""
    return tuple(open_jobs(State(reader)))


def read_task(reader: StateReader, task: TaskId) -> LearningTask | None:
    return State(reader).get(TASKS, task)


def list_running_rounds(reader: StateReader) -> tuple[LearningRound, ...]:
    """The open round of each task that has one, by the next deadline."""
    state = State(reader)
    tasks = (state.require(TASKS, due.id) for due in state.require(TASK_INDEX).open)
    return tuple(
        state.require(ROUNDS, round_key(task.id, task.round))
        for task in tasks
        if task.status is TaskStatus.RUNNING
    )


def read_round(reader: StateReader, task: TaskId, number: Round) -> LearningRound | None:
    return State(reader).get(ROUNDS, round_key(task, number))
