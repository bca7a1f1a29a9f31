"""Since version 5, no part passes on the word of a worker that has lost its bond.

A seal frees the worker's place, so one bond stands behind any number of sealed parts.
"""

from dataclasses import replace

from p2p_aios.ledger.compute.records import WORKERS
from p2p_aios.ledger.compute.trainings.records import TRAININGS, open_trainings
from p2p_aios.ledger.environment import Environment


def mark_struck_seats(env: Environment) -> None:
    """Note in each open training which of its workers have lost their bonds.

    It must follow each strike at once, because a new registration would hide that.
    """
    state = env.state
    for id in open_trainings(state):
        training = state.require(TRAININGS, id)
        unmarked = (seat.worker for seat in training.seats if seat.worker not in training.struck)
        if struck := tuple(w for w in unmarked if state.require(WORKERS, w).is_struck):
            state.put(TRAININGS, id, replace(training, struck=training.struck + struck))
