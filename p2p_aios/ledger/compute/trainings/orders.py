"""How a training begins and ends, with its escrow."""

from dataclasses import replace

from p2p_aios.codec.cid import is_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.records import DECLINES, declines_of
from p2p_aios.ledger.compute.trainings.lineage import check_datasets, link_datasets
from p2p_aios.ledger.compute.trainings.records import (
    TRAINING_INDEX,
    TRAININGS,
    TRAININGS_OPEN_MAX,
    TrainingIndex,
    TrainingJob,
    TrainingSeat,
    TrainingStatus,
    open_trainings,
)
from p2p_aios.ledger.compute.workers import change_duties
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit, debit
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.compute import JobId
from p2p_aios.types.pretrained import check_pretrained
from p2p_aios.types.trainings import (
    TRAINING_SEATS,
    SubmitTraining,
    TrainingEnded,
    TrainingSubmitted,
    training_id,
)
from p2p_aios.units import Address, Amount


def check_training(state: State, params: Params, sender: Address, order: SubmitTraining) -> None:
    """Raises Invalid: `window_too_long`, `cid_malformed`, `model_malformed`, `training_exists`,
    `too_many_jobs`."""
    if order.window_blocks > params.window_blocks_max:
        raise Invalid("window_too_long", f"at most {params.window_blocks_max} blocks are allowed")
    if not all(map(is_cid, order.work.blobs)):
        raise Invalid("cid_malformed", "an input is not a raw or dag-cbor sha2-256 CIDv1")
    if order.work.base is not None:
        check_pretrained(order.work.base)
    earlier = _find_earlier(state, sender, order)
    if earlier is not None and earlier.status is not TrainingStatus.REFUNDED:
        raise Invalid("training_exists", f"the training {earlier.id.hex()} runs, or has passed")
    if len(open_trainings(state)) == TRAININGS_OPEN_MAX:
        why = f"all {TRAININGS_OPEN_MAX} places for trainings are taken; try again later"
        raise Invalid("too_many_jobs", why)


def training_escrow(state: State, sender: Address, order: SubmitTraining) -> Amount:
    """The payments for all parts that have not passed."""
    earlier = _find_earlier(state, sender, order)
    parts = order.work.parts - (0 if earlier is None else earlier.part)
    return Amount(parts * TRAINING_SEATS * order.payment)


def submit_training(env: Environment, sender: Address, order: SubmitTraining) -> None:
    """Open a training, whose workers the next block draws.

    Raises as `check_training`, `check_datasets` and `debit`.
    """
    state, height = env.state, env.context.height
    check_training(state, env.context.params, sender, order)
    check_datasets(state, sender, env.context.epoch, order)
    escrow = training_escrow(state, sender, order)
    debit(state, sender, escrow)
    id = training_id(sender, order.work, order.attempt)
    training = TrainingJob(
        id, sender, height, order, TrainingStatus.CALCULATING, height, escrow, paid=Amount(0)
    )
    if (earlier := state.get(TRAININGS, id)) is not None:
        training = replace(
            training,
            paid=earlier.paid,
            part=earlier.part,
            state=earlier.state,
            trail=earlier.trail,
            is_disputed=earlier.is_disputed,
        )
        if declines_of(state, id):  # The new order may pay more, or have its rows.
            state.put(DECLINES, id, None)
    else:
        link_datasets(state, training)
    queue_part(env, training)
    env.events.append(TrainingSubmitted(id, sender, escrow))


def queue_part(env: Environment, training: TrainingJob) -> None:
    """Let the next part wait behind those of all other trainings."""
    seats = tuple(TrainingSeat(seat.worker) for seat in training.seats)
    change_status(env, replace(training, seats=seats), TrainingStatus.CALCULATING)
    others = _other_trainings(env.state, training.id)
    env.state.put(TRAINING_INDEX, b"", TrainingIndex((*others, training.id)))


def change_status(env: Environment, training: TrainingJob, status: TrainingStatus) -> None:
    changed = replace(training, status=status, since=env.context.height)
    env.state.put(TRAININGS, training.id, changed)


def end_training(env: Environment, training: TrainingJob, code: str | None) -> None:
    """Free its workers, and return what they have not earned. code: None if it has passed."""
    for seat in training.seats:
        free_seat(env, seat)
    credit(env.state, training.submitter, training.escrow)
    ended = replace(training, seats=(), agreed=None, escrow=Amount(0), code=code)
    change_status(env, ended, TrainingStatus.PASSED if code is None else TrainingStatus.REFUNDED)
    env.state.put(TRAINING_INDEX, b"", TrainingIndex(_other_trainings(env.state, training.id)))
    env.events.append(TrainingEnded(training.id, training.submitter, training.escrow, code))


def free_seat(env: Environment, seat: TrainingSeat) -> None:
    change_duties(env, seat.worker, seats=-1, jobs=-1 if seat.is_calculating else 0)


def _find_earlier(state: State, sender: Address, order: SubmitTraining) -> TrainingJob | None:
    return state.get(TRAININGS, training_id(sender, order.work, order.attempt))


def _other_trainings(state: State, id: JobId) -> tuple[JobId, ...]:
    return tuple(other for other in open_trainings(state) if other != id)
