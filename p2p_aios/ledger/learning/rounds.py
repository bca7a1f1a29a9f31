"""The phases COMMIT and REVEAL of a round: contributors commit to their updates, and reveal them.

A phase closes when all seats have sent their transactions, or else in the first block after its
deadline.
"""

from dataclasses import replace

from p2p_aios.codec.cid import is_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.budgets import record_budget, record_masked_update
from p2p_aios.ledger.learning.ending import (
    enter_phase,
    find_round,
    forfeit_bond,
    put_round,
    return_bonds,
    void_bondless,
    void_round,
)
from p2p_aios.ledger.learning.phases import Cause, change_phase
from p2p_aios.ledger.learning.records import LearningRound, LearningTask, RoundPhase, RoundSeat
from p2p_aios.ledger.learning.rows import check_reveal_rows, refuse_rows
from p2p_aios.ledger.money.accounts import debit
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.state import State
from p2p_aios.types.learning import CommitUpdate, DeclineSeat, RevealUpdate, update_commitment
from p2p_aios.types.learning_events import (
    InspectOpened,
    RevealedUpdate,
    RevealOpened,
    UpdateCommitted,
    UpdateMissed,
)
from p2p_aios.types.masking import MaskStep
from p2p_aios.types.rows import RevealRows
from p2p_aios.units import Address, Amount, Hash, Height


def check_commit(state: State, sender: Address, action: CommitUpdate | DeclineSeat) -> int:
    """Check that the seat has not answered yet. Returns the index of the sender's seat.

    Raises Invalid: `unknown_task`, `unknown_round`, `round_not_committing`, `not_seated`,
    `already_committed`, `already_declined`, `step_not_awaited`.
    """
    _, learning_round = find_round(state, action.task, action.round)
    if learning_round.phase is not RoundPhase.COMMIT:
        raise Invalid("round_not_committing", f"the round is in {learning_round.phase.name}")
    place = place_of(learning_round, sender)
    if learning_round.seats[place].commitment is not None:
        raise Invalid("already_committed", "the sender has already committed an update")
    if learning_round.seats[place].refusal is not None:
        raise Invalid("already_declined", "the sender has declined its seat in this round")
    is_masked = learning_round.step is not None
    if is_masked and (
        isinstance(action, CommitUpdate) or not learning_round.seats[place].is_awaited
    ):
        raise Invalid("step_not_awaited", "the round is masked, and waits for no such answer")
    if is_masked and learning_round.step is not MaskStep.KEYS:
        raise Invalid("step_not_awaited", "the time for the training is over")
    return place


def commit_update(env: Environment, sender: Address, action: CommitUpdate) -> None:
    """Record the commitment and take the bond. The last commit of a round opens REVEAL.

    Raises Invalid: those of `check_commit`, `funds_insufficient`.
    """
    state = env.state
    place = check_commit(state, sender, action)
    task, learning_round = find_round(state, action.task, action.round)
    if task.version > 1:
        record_budget(state, sender, task.spec, action.budget)
    advance_commit(env, task, lock_bond(env, task, learning_round, place, action.commitment))


def lock_bond(
    env: Environment,
    task: LearningTask,
    learning_round: LearningRound,
    place: int,
    commitment: Hash,
) -> LearningRound:
    """The round in which this seat has committed. Raises Invalid(`funds_insufficient`)."""
    seat = replace(learning_round.seats[place], commitment=commitment)
    debit(env.state, seat.worker, task.spec.bond)
    env.events.append(UpdateCommitted(task.id, task.round, seat.worker, task.spec.bond))
    return replace(
        learning_round,
        seats=with_seat(learning_round, place, seat),
        bonds=Amount(learning_round.bonds + task.spec.bond),
    )


def advance_commit(env: Environment, task: LearningTask, learning_round: LearningRound) -> None:
    """End COMMIT if every seat has answered."""
    if any(seat.is_awaited for seat in learning_round.seats):
        put_round(env.state, learning_round)
    else:
        close_commit(env, task, learning_round)


def check_reveal(state: State, chain_id: Hash, sender: Address, action: RevealUpdate) -> int:
    """Check a reveal. Returns the index of the sender's seat.

    Raises Invalid: `unknown_task`, `unknown_round`, `round_not_revealing`, `not_seated`,
    `not_committed`, `already_revealed`, `cid_malformed`, `commitment_mismatch`.
    """
    _, learning_round = find_round(state, action.task, action.round)
    if learning_round.phase is not RoundPhase.REVEAL:
        raise Invalid("round_not_revealing", f"the round is in {learning_round.phase.name}")
    place = place_of(learning_round, sender)
    seat = learning_round.seats[place]
    if seat.commitment is None:
        raise Invalid("not_committed", "the sender did not commit in this round")
    if seat.update is not None:
        raise Invalid("already_revealed", "the sender has already revealed its update")
    if not is_cid(action.update):
        raise Invalid("cid_malformed", "the update is not a raw or dag-cbor sha2-256 CIDv1")
    expected = update_commitment(
        chain_id,
        action.task,
        action.round,
        sender,
        learning_round.base,
        action.update,
        action.salt,
    )
    if expected != seat.commitment and seat.mask is None:
        raise Invalid("commitment_mismatch", "update and salt do not match the commitment")
    return place


def reveal_update(env: Environment, sender: Address, action: RevealUpdate) -> None:
    """Record the update. The last reveal of a round opens INSPECT.

    Raises Invalid: those of `check_reveal`.
    """
    state = env.state
    place = check_reveal(state, env.context.chain_id, sender, action)
    task, learning_round = find_round(state, action.task, action.round)
    seat = replace(learning_round.seats[place], update=action.update)
    if seat.mask is not None and task.version >= 3:
        record_masked_update(state, sender, task.spec, action.budget)
    revealed = replace(learning_round, seats=with_seat(learning_round, place, seat))
    _advance_reveal(env, task, revealed)


def check_rows(state: State, sender: Address, action: RevealRows) -> int:
    """Check a slice of test rows. Returns its place in the round.

    Raises Invalid: `unknown_task`, `unknown_round`, `cid_malformed`, and as `check_reveal_rows`.
    """
    if not is_cid(action.rows):
        raise Invalid("cid_malformed", "the rows are not a raw or dag-cbor sha2-256 CIDv1")
    _, learning_round = find_round(state, action.task, action.round)
    return check_reveal_rows(state, learning_round, sender, action)


def reveal_rows(env: Environment, sender: Address, action: RevealRows) -> None:
    """Record a slice of test rows. The last reveal of a round opens INSPECT.

    Raises Invalid as `check_rows`.
    """
    place = check_rows(env.state, sender, action)
    task, learning_round = find_round(env.state, action.task, action.round)
    rows = learning_round.rows
    seat = replace(rows[place], rows=action.rows)
    revealed = replace(learning_round, rows=(*rows[:place], seat, *rows[place + 1 :]))
    _advance_reveal(env, task, revealed)


def _advance_reveal(env: Environment, task: LearningTask, learning_round: LearningRound) -> None:
    """End REVEAL if everything is revealed."""
    has_updates = all(
        (seat.commitment is None) == (seat.update is None) for seat in learning_round.seats
    )
    if has_updates and len(learning_round.shown_rows) == len(learning_round.rows):
        close_reveal(env, task, learning_round)
    else:
        put_round(env.state, learning_round)


def close_commit(env: Environment, task: LearningTask, learning_round: LearningRound) -> None:
    """End COMMIT: open REVEAL, or void the round if there are too few commitments."""
    committed = tuple(s.worker for s in learning_round.seats if s.commitment is not None)
    if len(committed) < task.spec.updates_min:
        void_round(env, task, learning_round, Cause.TOO_FEW)
        return
    deadline = Height(env.context.height + task.spec.reveal_blocks)
    crowded = env.state.require(CHAIN).crowded
    revealing = change_phase(learning_round, Cause.COMMITTED, deadline=deadline, crowded=crowded)
    enter_phase(env, revealing)
    env.events.append(RevealOpened(task.id, task.round, committed, deadline))


def close_reveal(env: Environment, task: LearningTask, learning_round: LearningRound) -> None:
    """End REVEAL, and take the bonds of those who did not reveal. Open INSPECT, or void the round.

    If too many blocks were full, nobody loses a bond. Otherwise somebody could fill the blocks for
    a few seconds and burn the bonds of others.

    The panel also judges a round with fewer updates than the task needs. Otherwise a submitter with
    a seat could hold back its own update, and get all others without paying.
    """
    had_room = _had_room(env, task, learning_round)
    learning_round = replace(learning_round, had_room=had_room)
    missed: list[Address] = []
    for seat in learning_round.seats:
        if seat.commitment is not None and seat.update is None:
            if had_room:
                forfeit_bond(env, task, seat.worker, "update_unrevealed")
            else:
                missed.append(seat.worker)
                env.events.append(UpdateMissed(task.id, task.round, seat.worker))
    return_bonds(env, task, missed)
    if had_room:
        for hidden in learning_round.rows:
            if hidden.rows is None:
                refuse_rows(env, task, hidden, "rows_unrevealed")
    updates = tuple(
        RevealedUpdate(seat.worker, seat.update)
        for seat in learning_round.seats
        if seat.update is not None
    )
    if not updates:
        # Nobody has revealed, so the loop above has already handled all bonds.
        void_bondless(env, task, learning_round, Cause.TOO_FEW)
        return
    deadline = Height(env.context.height + task.spec.attest_blocks)
    inspecting = change_phase(
        learning_round,
        Cause.REVEALED,
        deadline=deadline,
        bonds=Amount(task.spec.bond * len(updates)),
        panel=env.context.epoch,
    )
    enter_phase(env, inspecting)
    env.events.append(InspectOpened(task.id, task.round, learning_round.base, updates, deadline))


def _had_room(env: Environment, task: LearningTask, learning_round: LearningRound) -> bool:
    """Whether at least `reveal_blocks_min` blocks of REVEAL had space for more transactions.

    The chain may have raised this minimum after the task was submitted. Then the task's own window
    counts.
    """
    crowded = env.state.require(CHAIN).crowded - learning_round.crowded
    window = task.spec.reveal_blocks
    return window - crowded >= min(window, env.context.params.reveal_blocks_min)


def place_of(learning_round: LearningRound, worker: Address) -> int:
    for place, seat in enumerate(learning_round.seats):
        if seat.worker == worker:
            return place
    raise Invalid("not_seated", "the sender was not drawn for this round")


def with_seat(learning_round: LearningRound, place: int, seat: RoundSeat) -> tuple[RoundSeat, ...]:
    seats = learning_round.seats
    return (*seats[:place], seat, *seats[place + 1 :])
