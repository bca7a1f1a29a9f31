"""COMMIT of a masked round: contributors publish keys, and then shares of their seeds.

Each of the two steps has a window of its own. A group that falls below its threshold is lost: its
members send nothing more, and keep their bonds.
"""

from dataclasses import replace

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.budgets import record_budget
from p2p_aios.ledger.learning.ending import (
    enter_phase,
    find_round,
    put_round,
    return_bonds,
    void_round,
)
from p2p_aios.ledger.learning.mask_groups import (
    SHARES,
    PostedShares,
    awaited_seats,
    change_mask,
    is_awaited,
    lose_groups,
    members_of,
    shares_key,
)
from p2p_aios.ledger.learning.phases import Cause
from p2p_aios.ledger.learning.records import LearningRound, LearningTask, RoundPhase
from p2p_aios.ledger.learning.rounds import close_commit, lock_bond, place_of, with_seat
from p2p_aios.ledger.state import State
from p2p_aios.types.masking import (
    SEALED_BYTES,
    AdvertiseKeys,
    MaskStep,
    MaskStepOpened,
    ShareSeeds,
    UnmaskSum,
)
from p2p_aios.units import Address, Amount, Height


def check_keys(state: State, sender: Address, action: AdvertiseKeys) -> int:
    """The index of the seat. Raises Invalid: `unknown_task`, `unknown_round`, `not_seated`,
    `step_not_awaited`."""
    return _check_awaited(find_round(state, action.task, action.round)[1], sender, MaskStep.KEYS)


def advertise_keys(env: Environment, sender: Address, action: AdvertiseKeys) -> None:
    """Raises as `check_keys`."""
    place = check_keys(env.state, sender, action)
    task, round_ = find_round(env.state, action.task, action.round)
    record_budget(env.state, sender, task.spec, action.budget, is_counted=task.version < 3)
    seat = change_mask(round_.seats[place], keys=action.keys)
    advance_masked(env, task, replace(round_, seats=with_seat(round_, place, seat)))


def check_shares(state: State, sender: Address, action: ShareSeeds) -> int:
    """The index of the seat. Raises Invalid: `shares_malformed`, and as `check_keys`."""
    _, round_ = find_round(state, action.task, action.round)
    place = _check_awaited(round_, sender, MaskStep.SHARES)
    others = len(members_of(round_, group_at(round_, place))) - 1
    if len(action.shares) != SEALED_BYTES * others:
        raise Invalid("shares_malformed", "there must be shares for each other member with keys")
    return place


def share_seeds(env: Environment, sender: Address, action: ShareSeeds) -> None:
    """Raises Invalid: `funds_insufficient`, and as `check_shares`."""
    place = check_shares(env.state, sender, action)
    task, round_ = find_round(env.state, action.task, action.round)
    post_shares(env.state, round_, place, MaskStep.SHARES, action)
    advance_masked(env, task, lock_bond(env, task, round_, place, sha256(action.shares)))


def group_at(round_: LearningRound, place: int) -> int:
    return require(round_.seats[place].mask, "the round is masked").group


def post_shares(
    state: State, round_: LearningRound, place: int, step: MaskStep, action: ShareSeeds | UnmaskSum
) -> tuple[bytes, ...]:
    """Returns all that the group of this seat has posted in the step."""
    group = group_at(round_, place)
    members, key = members_of(round_, group), shares_key(round_, group, step)
    known = state.get(SHARES, key)
    posted = [b""] * len(members) if known is None else list(known.by_member)
    posted[[seat.worker for seat in members].index(round_.seats[place].worker)] = action.shares
    state.put(SHARES, key, PostedShares(tuple(posted)))
    return tuple(posted)


def advance_masked(env: Environment, task: LearningTask, round_: LearningRound) -> None:
    """End the step if every seat has answered."""
    if any(is_awaited(round_, seat) for seat in round_.seats):
        put_round(env.state, round_)
    else:
        close_masked(env, task, round_)


def close_masked(env: Environment, task: LearningTask, round_: LearningRound) -> None:
    """End KEYS or SHARES. Void the round if the groups that are left have too few members."""
    threshold = require(task.spec.masking, "the round is masked").threshold
    if round_.step is MaskStep.SHARES:
        round_ = lose_groups(round_, threshold, lambda seat: seat.commitment)
        freed = [seat.worker for seat in round_.seats if seat.commitment and seat.is_lost]
        return_bonds(env, task, freed)
        seats = tuple(replace(s, commitment=None) if s.is_lost else s for s in round_.seats)
        bonds = Amount(round_.bonds - task.spec.bond * len(freed))
        close_commit(env, task, replace(round_, seats=seats, bonds=bonds, step=MaskStep.INPUT))
        return
    round_ = lose_groups(round_, threshold, lambda seat: seat.mask and seat.mask.keys)
    deadline = Height(env.context.height + task.spec.reveal_blocks)
    sharing = replace(round_, step=MaskStep.SHARES, deadline=deadline)
    if len(awaited := awaited_seats(sharing)) < task.spec.updates_min:
        void_round(env, task, round_, Cause.TOO_FEW)
        return
    enter_phase(env, sharing)
    env.events.append(MaskStepOpened(task.id, task.round, MaskStep.SHARES, awaited, deadline))


def _check_awaited(round_: LearningRound, sender: Address, step: MaskStep) -> int:
    place = place_of(round_, sender)
    is_now = round_.phase is RoundPhase.COMMIT and round_.step is step
    if not is_now or not is_awaited(round_, round_.seats[place]):
        raise Invalid("step_not_awaited", f"the round does not wait for {step.name} of the sender")
    return place
