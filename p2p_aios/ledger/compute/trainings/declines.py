"""A worker hands back its seat. The next block draws another, or ends the training (`seats`).

That uses up a replacement, as a miss does. So it gives nobody a further draw, and ends no training
that as many misses would not end.
"""

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.trainings.records import TRAININGS, TrainingJob, TrainingSeat
from p2p_aios.ledger.compute.trainings.seals import find_open_part
from p2p_aios.ledger.compute.trainings.seats import vacate
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import DeclineJob
from p2p_aios.units import Address


def check_seat_decline(
    state: State, sender: Address, action: DeclineJob
) -> tuple[TrainingJob, TrainingSeat]:
    """Check that the sender has a seat without a seal, which must not escape its audit.

    Raises as `find_open_part`, Unavailable(`assignment_not_yet`), and Invalid:
    `receipt_wrong_worker`, `already_sealed`.
    """
    training = find_open_part(state, action.job, action.assignment)
    seat = training.seat_of(sender)
    if seat is None or sender in training.struck:
        raise Invalid("receipt_wrong_worker", "the sender has no seat in this training")
    if action.assignment > training.part:
        raise Unavailable("assignment_not_yet", "this part is not assigned yet", Trait.EARLY)
    if seat.seal is not None:
        raise Invalid("already_sealed", "the sender has already sealed this part")
    return training, seat


def decline_seat(env: Environment, sender: Address, action: DeclineJob) -> None:
    """Free the sender's seat and its place. Raises as `check_seat_decline`."""
    training, seat = check_seat_decline(env.state, sender, action)
    env.state.put(TRAININGS, training.id, vacate(env, training, seat))
