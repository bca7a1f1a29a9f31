"""Offers of secret test rows, and the slices that tasks use.

A task takes one slice of each of its examiners for each round. No slice is used twice.

A task reserves one slice for each round, side by side. If it ends early, the others are still
secret, and the next tasks can use them. Otherwise, somebody could use up the rows of all examiners
with tasks that never start.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from p2p_aios.crypto.merkle import is_in_merkle
from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.records import (
    RETURNED_MAX,
    ROW_OFFERS,
    LearningRound,
    LearningTask,
    RoundPhase,
    RowOffer,
    RowSeat,
    RowShare,
    SliceRange,
    TaskStatus,
)
from p2p_aios.ledger.money.accounts import credit, debit
from p2p_aios.ledger.money.supply import add
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.learning import SubmitTask, Verdict
from p2p_aios.types.model import count_classes
from p2p_aios.types.rows import (
    EXAMINERS_MIN,
    OfferRows,
    RevealRows,
    RowsOffered,
    RowsRefused,
    RowsUsed,
    RowsWithdrawn,
    WithdrawRows,
)
from p2p_aios.units import Address, Amount, format_amount


def check_offer_rows(params: Params, action: OfferRows) -> None:
    """Raises Invalid(`bond_too_low`)."""
    if action.bond < params.worker_bond_min:
        raise Invalid(
            "bond_too_low",
            f"an examiner must lock at least {format_amount(params.worker_bond_min)} AIOS; it gets "
            "them back when it withdraws its offer",
        )


def offer_rows(env: Environment, sender: Address, action: OfferRows) -> None:
    """Raises Invalid: as `check_offer_rows`, `funds_insufficient`."""
    check_offer_rows(env.context.params, action)
    debit(env.state, sender, action.bond)
    id = env.transaction
    env.state.put(ROW_OFFERS, id, RowOffer(id, sender, action, action.bond, used=0, tasks=0))
    env.events.append(RowsOffered(id, sender, action.bond))


def check_withdraw_rows(state: State, sender: Address, action: WithdrawRows) -> RowOffer:
    """Raises Invalid: `unknown_offer`, `offer_in_use`."""
    offer = state.get(ROW_OFFERS, action.offer)
    if offer is None or offer.owner != sender:
        raise Invalid("unknown_offer", "the sender has no such offer of test rows")
    if offer.tasks:
        raise Invalid("offer_in_use", f"{offer.tasks} open tasks still use these rows")
    return offer


def withdraw_rows(env: Environment, sender: Address, action: WithdrawRows) -> None:
    """Raises Invalid as `check_withdraw_rows`."""
    offer = check_withdraw_rows(env.state, sender, action)
    env.state.put(ROW_OFFERS, offer.id, None)
    credit(env.state, sender, offer.bond)
    env.events.append(RowsWithdrawn(offer.id, sender, offer.bond))


def check_examiners(state: State, spec: SubmitTask) -> tuple[RowOffer, ...]:
    """Check that the offers that a task names have enough fitting rows for all its rounds.

    Raises Invalid: `examiners_malformed`, `unknown_offer`, `rows_misfit`, `rows_too_few`,
    `bond_too_low`.
    """
    if not spec.examiners:
        return ()
    offers = [state.get(ROW_OFFERS, id) for id in spec.examiners]
    found = tuple(offer for offer in offers if offer is not None)
    if len(found) < len(offers):
        raise Invalid("unknown_offer", "one of the offers of test rows does not exist")
    if len({offer.owner for offer in found}) < max(EXAMINERS_MIN, len(offers)):
        raise Invalid(
            "examiners_malformed", f"name at least {EXAMINERS_MIN} offers, all of other owners"
        )
    inputs, classes = spec.model.layers[0], count_classes(spec.model)
    for offer in found:
        shape = offer.terms.shape
        if (
            shape.columns != inputs
            or shape.objective != spec.model.objective
            or 1 < classes < shape.classes
        ):
            raise Invalid("rows_misfit", "the test rows do not fit the model of the task")
        if (shape.features, shape.sensitive) != (spec.features, columns_of(spec.fairness)):
            raise Invalid("rows_misfit", "the test rows were not made with the task's features")
        if find_slices(offer, spec.rounds) is None:
            raise Invalid("rows_too_few", "an offer has fewer unused slices than the task rounds")
        if offer.bond < spec.bond:
            raise Invalid("bond_too_low", "too little is left of the bond of an examiner")
    if sum(offer.terms.shape.rows for offer in found) != spec.test_rows:
        raise Invalid("rows_misfit", "test_rows must be the rows of all examiners in a round")
    return found


def reserve_rows(state: State, spec: SubmitTask) -> tuple[RowShare, ...]:
    """Take one slice of each examiner for each round of a new task. Raises as `check_examiners`."""
    shares = []
    for offer in check_examiners(state, spec):
        first = find_slices(offer, spec.rounds)
        assert first is not None
        taken = take_slices(offer, first, spec.rounds)
        state.put(ROW_OFFERS, offer.id, replace(taken, tasks=offer.tasks + 1))
        terms = offer.terms
        shares.append(RowShare(offer.id, offer.owner, first, terms.shape.rows, terms.price))
    return tuple(shares)


def rows_price(state: State, spec: SubmitTask) -> int:
    """What the slices of all rounds cost."""
    return spec.rounds * sum(offer.terms.price for offer in check_examiners(state, spec))


def release_rows(state: State, task: LearningTask) -> None:
    """The task has ended. Its examiners can withdraw their offers, and others can use the slices of
    rounds that have not opened."""
    opened = task.round + (task.status is TaskStatus.RUNNING)
    for share in task.rows:
        offer = state.require(ROW_OFFERS, share.offer)
        left = return_slices(offer, share.first + opened, task.spec.rounds - opened)
        state.put(ROW_OFFERS, offer.id, replace(left, tasks=offer.tasks - 1))


def check_reveal_rows(
    state: State, learning_round: LearningRound, sender: Address, action: RevealRows
) -> int:
    """Check a slice. Returns its number among the row seats of the round.

    Raises Invalid: `round_not_revealing`, `not_examining`, `already_revealed`, `rows_mismatch`.
    """
    if learning_round.phase is not RoundPhase.REVEAL:
        raise Invalid("round_not_revealing", f"the round is in {learning_round.phase.name}")
    places = [place for place, seat in enumerate(learning_round.rows) if seat.owner == sender]
    if not places:
        raise Invalid("not_examining", "the sender is no examiner of this task")
    seat = learning_round.rows[places[0]]
    if seat.rows is not None:
        raise Invalid("already_revealed", "the sender has already revealed its rows")
    terms = state.require(ROW_OFFERS, seat.offer).terms
    if not is_in_merkle(terms.root, action.rows, seat.slice, terms.slices, action.path):
        raise Invalid("rows_mismatch", f"these are not the rows of slice {seat.slice}")
    return places[0]


def judge_rows(env: Environment, task: LearningTask, seats: Sequence[RowSeat]) -> LearningTask:
    """Pay the examiners whose slices are used, and take a part of the bond of the others.

    seats: with the verdicts of the panel. Returns the task with the remaining escrow.
    """
    escrow = task.escrow
    prices = {share.offer: share.price for share in task.rows}
    for seat in seats:
        if seat.verdict is Verdict.ACCEPTED:
            price = prices[seat.offer]
            credit(env.state, seat.owner, price)
            escrow = Amount(escrow - price)
            env.events.append(RowsUsed(task.id, task.round, seat.owner, price))
        elif seat.verdict is not None:
            refuse_rows(env, task, seat, f"rows_{seat.verdict.name.lower()}")
    return replace(task, escrow=escrow)


def refuse_rows(env: Environment, task: LearningTask, seat: RowSeat, code: str) -> None:
    """Move a part of the examiner's bond to the reserve: as much as a contributor would lose."""
    offer = env.state.require(ROW_OFFERS, seat.offer)
    lost = Amount(min(offer.bond, task.spec.bond))
    env.state.put(ROW_OFFERS, offer.id, replace(offer, bond=Amount(offer.bond - lost)))
    add(env.state, "reserve", lost)
    env.events.append(RowsRefused(task.id, task.round, seat.offer, seat.owner, code, lost))


def row_seats(task: LearningTask) -> tuple[RowSeat, ...]:
    """The slices of the task's next round."""
    return tuple(
        RowSeat(share.offer, share.owner, share.first + task.round, share.size, None, None)
        for share in task.rows
    )


def examined_by(task: LearningTask) -> frozenset[Address]:
    """Owners of the test rows. They cannot have a seat in the task."""
    return frozenset(share.owner for share in task.rows)


def find_slices(offer: RowOffer, count: int) -> int | None:
    """The first of so many free slices side by side. None if there are too few."""
    reusable = (each.first for each in offer.returned if each.count >= count)
    fresh = offer.used if offer.terms.slices - offer.used >= count else None
    return next(reusable, fresh)


def take_slices(offer: RowOffer, first: int, count: int) -> RowOffer:
    """Reserve the slices that `find_slices` has found."""
    if first == offer.used:
        return replace(offer, used=offer.used + count)
    left = tuple(
        SliceRange(first + count, each.count - count) if each.first == first else each
        for each in offer.returned
    )
    return replace(offer, returned=tuple(each for each in left if each.count))


def return_slices(offer: RowOffer, first: int, count: int) -> RowOffer:
    """Slices that no round has used are free again."""
    if not count:
        return offer
    merged: list[SliceRange] = []
    for each in sorted((*offer.returned, SliceRange(first, count)), key=_first):
        if merged and merged[-1].first + merged[-1].count == each.first:
            each = SliceRange(merged[-1].first, merged.pop().count + each.count)
        merged.append(each)
    used = offer.used
    if merged[-1].first + merged[-1].count == used:
        used = merged.pop().first
    largest: Final = sorted(merged, key=lambda each: (-each.count, each.first))[:RETURNED_MAX]
    return replace(offer, used=used, returned=tuple(sorted(largest, key=_first)))


def _first(slices: SliceRange) -> int:
    return slices.first
