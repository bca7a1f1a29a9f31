"""UNMASK: the members of each group publish shares, and the chain makes the seeds of them.

The panel has decided before whose masked updates count. That is final, and the same for all. So all
members reveal shares of the same seed of each member, and nobody gets both.

Wrong shares give wrong seeds, and so a sum that is garbage. The panel leaves it out.
"""

from dataclasses import replace

from p2p_aios.crypto.shamir import join_secrets
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.ending import enter_phase, find_round, put_round, void_bondless
from p2p_aios.ledger.learning.mask_groups import (
    awaited_seats,
    change_mask,
    count_kept,
    is_awaited,
    lose_groups,
    members_of,
)
from p2p_aios.ledger.learning.masked import group_at, post_shares
from p2p_aios.ledger.learning.phases import Cause
from p2p_aios.ledger.learning.records import LearningRound, LearningTask, RoundPhase
from p2p_aios.ledger.learning.rounds import place_of, with_seat
from p2p_aios.ledger.state import State
from p2p_aios.types.learning import Verdict
from p2p_aios.types.learning_events import SealOpened
from p2p_aios.types.masking import SEED_BYTES, MaskStep, MaskStepOpened, UnmaskSum
from p2p_aios.units import Address, Height


def open_unmask(env: Environment, task: LearningTask, round_: LearningRound) -> None:
    """round_: as it enters SEAL."""
    unmasking = replace(round_, step=MaskStep.UNMASK)
    enter_phase(env, unmasking)
    awaited = awaited_seats(unmasking)
    env.events.append(
        MaskStepOpened(task.id, task.round, MaskStep.UNMASK, awaited, round_.deadline)
    )


def check_unmask(state: State, sender: Address, action: UnmaskSum) -> int:
    """The index of the seat. Shares are also taken when the group no longer needs them, because
    nobody knows before whose shares will be the last ones that count.

    Raises Invalid: `unknown_task`, `unknown_round`, `not_seated`, `step_not_awaited`,
    `shares_malformed`.
    """
    _, round_ = find_round(state, action.task, action.round)
    place = place_of(round_, sender)
    seat = round_.seats[place]
    is_begun = round_.step is not None and round_.step >= MaskStep.UNMASK
    is_due = seat.verdict is Verdict.ACCEPTED and not seat.is_lost
    if not (is_begun and is_due) or (seat.mask and seat.mask.has_unmasked):
        raise Invalid("step_not_awaited", "the round does not wait for UNMASK of the sender")
    committed = [s for s in members_of(round_, group_at(round_, place)) if s.commitment]
    if len(action.shares) != SEED_BYTES * len(committed):
        raise Invalid("shares_malformed", "there must be a share for each member that committed")
    return place


def unmask_sum(env: Environment, sender: Address, action: UnmaskSum) -> None:
    """The last share that is needed lets the panel begin. Raises as `check_unmask`."""
    place = check_unmask(env.state, sender, action)
    task, round_ = find_round(env.state, action.task, action.round)
    is_needed = round_.phase is RoundPhase.SEAL and is_awaited(round_, round_.seats[place])
    seat = change_mask(round_.seats[place], has_unmasked=True)
    round_ = replace(round_, seats=with_seat(round_, place, seat))
    if is_needed:
        posted = post_shares(env.state, round_, place, MaskStep.UNMASK, action)
        holders = [number for number, shares in enumerate(posted, start=1) if shares]
        if len(holders) == require(task.spec.masking, "the round is masked").threshold:
            seeds = join_secrets(holders, [shares for shares in posted if shares])
            round_ = _with_seeds(round_, group_at(round_, place), seeds)
    if is_needed and not awaited_seats(round_):
        close_unmask(env, task, round_)
    else:
        put_round(env.state, round_)


def close_unmask(env: Environment, task: LearningTask, round_: LearningRound) -> None:
    """Let the panel begin, or void the round if too few updates are in a sum."""
    round_ = lose_groups(round_, 1, lambda seat: seat.mask and seat.mask.seed)
    if count_kept(round_.accepted) < task.spec.updates_min:
        void_bondless(env, task, round_, Cause.TOO_FEW)
        return
    deadline = Height(env.context.height + task.spec.attest_blocks)
    enter_phase(env, replace(round_, step=MaskStep.SUMS, deadline=deadline))
    accepted = tuple(seat.worker for seat in round_.accepted)
    seed = require(round_.seed, "it was drawn when the updates were fixed")
    env.events.append(SealOpened(task.id, task.round, accepted, seed, deadline))


def _with_seeds(round_: LearningRound, group: int, seeds: list[bytes]) -> LearningRound:
    committed = (seat.worker for seat in members_of(round_, group) if seat.commitment)
    found = dict(zip(committed, seeds, strict=True))
    seats = (change_mask(s, seed=found[s.worker]) if s.worker in found else s for s in round_.seats)
    return replace(round_, seats=tuple(seats))
