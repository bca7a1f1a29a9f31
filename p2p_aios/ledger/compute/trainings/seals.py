"""Both workers seal the outcome of a part before either shows it, so neither sees the other's.

A state depends on the work alone, so a worker can still learn it from a twin training.
"""

from dataclasses import replace

from p2p_aios.codec.cid import is_cid
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.presence import find_absent
from p2p_aios.ledger.compute.trainings.orders import change_status
from p2p_aios.ledger.compute.trainings.records import (
    TRAININGS,
    TrainingJob,
    TrainingSeat,
    TrainingStatus,
    follows_version_5,
)
from p2p_aios.ledger.compute.workers import change_duties, end_absence
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import JobId, WorkerCondition
from p2p_aios.types.trainings import (
    TRAINING_SEATS,
    PartOutcome,
    PartSealed,
    RevealPart,
    SealPart,
    part_seal,
)
from p2p_aios.units import Address, Hash


def check_part_seal(state: State, sender: Address, action: SealPart) -> TrainingJob:
    """Raises as `_find_seat`, and Invalid(`already_sealed`)."""
    training, seat = _find_seat(state, sender, action)
    if seat.seal is not None:
        raise Invalid("already_sealed", "the sender has already sealed this part")
    return training


def seal_part(env: Environment, sender: Address, action: SealPart) -> None:
    """Store a seal, and free the worker's place: two trainings could else wait for each other."""
    training = check_part_seal(env.state, sender, action)
    seats = tuple(
        replace(seat, seal=action.seal) if seat.worker == sender else seat
        for seat in training.seats
    )
    training = replace(training, seats=seats)
    change_duties(env, sender, jobs=-1)
    absent = find_absent(env.state).get(sender) if follows_version_5(env.state) else None
    if absent is not None and absent.condition is WorkerCondition.SILENT:
        end_absence(env.state, sender)
    if sum(seat.seal is not None for seat in seats) == TRAINING_SEATS:
        change_status(env, training, TrainingStatus.SEALED)
    else:
        env.state.put(TRAININGS, training.id, training)
    workers = tuple(seat.worker for seat in seats)
    env.events.append(PartSealed(training.id, training.part, sender, workers))


def check_reveal(state: State, chain_id: Hash, sender: Address, action: RevealPart) -> TrainingJob:
    """Raises as `_find_seat`, and Invalid: `cid_malformed`, `seal_mismatch`."""
    training, _ = _find_seat(state, sender, action)
    if training.status is TrainingStatus.CALCULATING:
        raise Unavailable("assignment_not_yet", "both workers must seal first", Trait.EARLY)
    check_outcome(action.outcome)
    if sender not in sealers_of(chain_id, training, action.outcome):
        raise Invalid("seal_mismatch", "the outcome does not match the sender's seal")
    return training


def reveal_part(env: Environment, sender: Address, action: RevealPart) -> None:
    """The first outcome shows whether the seals agree. The second changes nothing."""
    chain_id = env.context.chain_id
    training = check_reveal(env.state, chain_id, sender, action)
    if training.status is not TrainingStatus.SEALED:
        return
    if training.is_disputed or len(sealers_of(chain_id, training, action.outcome)) < TRAINING_SEATS:
        training = replace(training, is_disputed=True)
    else:
        training = replace(training, agreed=action.outcome)
    change_status(env, training, TrainingStatus.REVEALED)


def sealers_of(chain_id: Hash, training: TrainingJob, outcome: PartOutcome) -> tuple[Address, ...]:
    """The workers that have sealed this outcome of the current part."""
    return tuple(
        seat.worker
        for seat in training.seats
        if seat.seal == part_seal(chain_id, training.id, training.part, seat.worker, outcome)
    )


def check_outcome(outcome: PartOutcome) -> None:
    if not is_cid(outcome.state):
        raise Invalid("cid_malformed", "the state is not a raw or dag-cbor sha2-256 CIDv1")


def find_open_part(state: State, id: JobId, part: int) -> TrainingJob:
    """Find a training in which this part has not passed.

    Raises Invalid(`job_closed`), and Unavailable(`unknown_job`).
    """
    training = state.get(TRAININGS, id)
    if training is None:
        raise Unavailable("unknown_job", "the training does not exist at this height", Trait.EARLY)
    if not training.status.is_open or part < training.part:
        raise Invalid("job_closed", "this part has passed, or the training has ended")
    return training


def _find_seat(
    state: State, sender: Address, action: SealPart | RevealPart
) -> tuple[TrainingJob, TrainingSeat]:
    """Raises as `find_open_part`, Invalid(`receipt_wrong_worker`), and
    Unavailable(`assignment_not_yet`)."""
    training = find_open_part(state, action.training, action.part)
    seat = training.seat_of(sender)
    if seat is None and len(training.seats) == TRAINING_SEATS:
        raise Invalid("receipt_wrong_worker", "the sender has no seat in this training")
    if seat is None or action.part > training.part or seat.deadline is None:
        raise Unavailable("assignment_not_yet", "this part is not assigned yet", Trait.EARLY)
    return training, seat
