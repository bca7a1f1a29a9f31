"""Secret test rows: offers, slices, payment and lost bonds."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.merkle import merkle_proof, merkle_root
from p2p_aios.errors import Invalid
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.learning.records import ROW_OFFERS, RoundPhase, RowOffer
from p2p_aios.ledger.learning.rows import find_slices, return_slices, take_slices
from p2p_aios.ledger.lookup import read_task
from p2p_aios.types.learning import Verdict
from p2p_aios.types.learning_events import RoundSettled, RoundVoided, TaskFinished
from p2p_aios.types.rows import (
    OfferRows,
    RevealRows,
    RowShape,
    RowsRefused,
    RowsUsed,
    RowsWithdrawn,
    WithdrawRows,
)
from p2p_aios.units import AIOS, Amount, Cid, Hash, Height
from tests.ledger.world import (
    ALICE,
    BOB,
    PARAMS,
    VALIDATORS,
    WORKERS,
    Update,
    World,
    cid,
    inspect,
    key,
    make_genesis,
    make_task,
    result,
    reveal,
)

EXAMINERS = [key(f"examiner {i}") for i in range(3)]
UPDATES = [Update(worker, cid(f"update {i}")) for i, worker in enumerate(WORKERS)]
SLICES, ROWS, PRICE = 5, 60, Amount(2 * AIOS)
GOOD = Verdict.ACCEPTED


def slices_of(owner: KeyPair) -> list[Cid]:
    return [cid(f"rows {number} of {owner.address.hex()}") for number in range(SLICES)]


def offer(owner: KeyPair, **shape: int) -> OfferRows:
    fitting = replace(RowShape(ROWS, 64, 10), **shape)
    return OfferRows(merkle_root(slices_of(owner)), SLICES, fitting, PRICE, PARAMS.worker_bond_min)


def show(task: Hash, number: int, owner: KeyPair, slice: int) -> RevealRows:
    slices = slices_of(owner)
    return RevealRows(task, number, slices[slice], merkle_proof(slices, slice))


def open_world() -> tuple[World, list[Hash]]:
    """A world with three workers and three offers."""
    accounts = make_genesis().accounts
    rich = [replace(accounts[0], address=owner.address) for owner in EXAMINERS]
    world = World(accounts=(*accounts, *rich))
    world.register_workers()
    return world, [world.last_id(owner, offer(owner)) for owner in EXAMINERS]


def examined(offers: Sequence[Hash], **changes: Any) -> Any:
    return make_task(test_shard=None, test_rows=3 * ROWS, examiners=tuple(offers), **changes)


def revealing(**changes: Any) -> tuple[World, Hash, list[Hash]]:
    """A round in REVEAL, with three commitments."""
    world, offers = open_world()
    task = world.last_id(ALICE, examined(offers, **changes))
    world.block()
    world.do(*((u.worker, world.commit(task, 0, u)) for u in UPDATES))
    assert world.round(task).phase is RoundPhase.REVEAL
    return world, task, offers


def offer_of(world: World, id: Hash) -> RowOffer:
    return ROW_OFFERS.decode(world.state[ROW_OFFERS.prefix + id])


def test_a_round_uses_one_slice_of_each_examiner_and_pays_for_it() -> None:
    world, task, offers = revealing()
    escrow = read_task(world.state, task).escrow  # type: ignore[union-attr]
    world.do(*((u.worker, reveal(task, 0, u)) for u in UPDATES))
    assert world.round(task).phase is RoundPhase.REVEAL, "the rows are still secret"
    before = [world.balance(owner.address) for owner in EXAMINERS]
    codes = world.do(*((owner, show(task, 0, owner, 0)) for owner in EXAMINERS))
    assert set(codes) == {"ok"}
    assert world.round(task).phase is RoundPhase.INSPECT
    world.say(inspect(task, 0, (GOOD,) * 6), 0, 1, 2)
    world.block()
    assert [event.owner for event in world.found(RowsUsed)] == [o.address for o in EXAMINERS]
    fees = [
        world.balance(owner.address) - old for owner, old in zip(EXAMINERS, before, strict=True)
    ]
    assert all(0 < paid < PRICE for paid in fees), "the price, less the fee for revealing"
    assert read_task(world.state, task).escrow == escrow - 3 * PRICE  # type: ignore[union-attr]
    world.settle(task)
    assert world.found(RoundSettled)
    assert [offer_of(world, id).used for id in offers] == [3] * 3
    world.block()
    assert [seat.slice for seat in world.round(task, 1).rows] == [1] * 3


def test_only_the_right_slice_of_an_examiner_can_be_revealed() -> None:
    world, task, _ = revealing(reveal_blocks=20)
    owner = EXAMINERS[0]
    assert world.do((owner, show(task, 0, owner, 1))) == ("rows_mismatch",)
    assert world.do((owner, replace(show(task, 0, owner, 0), rows=cid("other")))) == (
        "rows_mismatch",
    )
    assert world.do((owner, replace(show(task, 0, owner, 0), rows=Cid(bytes(36))))) == (
        "cid_malformed",
    )
    assert world.do((BOB, show(task, 0, owner, 0))) == ("not_examining",)
    assert world.do((owner, show(task, 0, owner, 0))) == ("ok",)
    assert world.do((owner, show(task, 0, owner, 0))) == ("already_revealed",)


def test_rows_stay_secret_until_the_updates_are_fixed() -> None:
    world, offers = open_world()
    task = world.last_id(ALICE, examined(offers))
    world.block()
    early = world.transaction(EXAMINERS[0], show(task, 0, EXAMINERS[0], 0))
    with pytest.raises(Exception, match="round_not_yet"):
        check_admission(RULEBOOK, world.state, PARAMS, Height(world.height), early)


def test_an_absent_examiner_is_skipped_and_pays() -> None:
    world, task, offers = revealing()
    world.do(*((u.worker, reveal(task, 0, u)) for u in UPDATES))
    world.do(*((owner, show(task, 0, owner, 0)) for owner in EXAMINERS[:2]))
    events = world.blocks(4)
    lost = RowsRefused(task, 0, offers[2], EXAMINERS[2].address, "rows_unrevealed", Amount(AIOS))
    assert lost in events
    assert offer_of(world, offers[2]).bond == PARAMS.worker_bond_min - AIOS
    world.say(inspect(task, 0, (GOOD,) * 5), 0, 1, 2)
    world.block()
    assert world.round(task).phase is RoundPhase.SEAL
    assert len(world.round(task).accepted_rows) == 2


def test_without_any_rows_there_is_no_model_but_the_updates_are_paid() -> None:
    world, task, _ = revealing()
    world.do(*((u.worker, reveal(task, 0, u)) for u in UPDATES))
    world.do((EXAMINERS[0], show(task, 0, EXAMINERS[0], 0)))
    world.blocks(4)
    world.say(inspect(task, 0, (GOOD, GOOD, GOOD, Verdict.MALFORMED)), 0, 1, 2)
    world.block()
    (voided,) = world.found(RoundVoided)
    assert (voided.code, voided.paid, len(voided.contributors)) == ("no_test_rows", 10 * AIOS, 3)
    (refused,) = world.found(RowsRefused)
    assert refused.code == "rows_malformed"


def test_examiners_have_no_seat_in_the_task() -> None:
    accounts = make_genesis().accounts
    rich = [replace(accounts[0], address=owner.address) for owner in EXAMINERS]
    world = World(accounts=(*accounts, *rich))
    world.register_workers()
    # The first worker is an examiner, too.
    owners = [WORKERS[0], *EXAMINERS[:2]]
    offers = [world.last_id(owner, offer(owner)) for owner in owners]
    task = world.last_id(ALICE, examined(offers))
    world.block()
    seated = {seat.worker for seat in world.round(task).seats}
    assert seated == {worker.address for worker in WORKERS[1:]}


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (lambda offers: examined(offers[:2]), "examiners_malformed"),
        (lambda offers: examined([*offers[:2], offers[0]]), "examiners_malformed"),
        (lambda offers: examined([*offers[:2], Hash(bytes(32))]), "unknown_offer"),
        (lambda offers: examined(offers, rounds=6), "rows_too_few"),
        (lambda offers: replace(examined(offers), test_rows=1), "rows_misfit"),
        (lambda offers: replace(examined(offers), test_shard=cid("shard")), "task_malformed"),
        (lambda _: make_task(test_shard=None), "task_malformed"),
        (lambda offers: examined(offers, bond=Amount(200 * AIOS)), "bond_too_low"),
    ],
)
def test_a_task_needs_fitting_offers(change: Any, code: str) -> None:
    world, offers = open_world()
    action = world.transaction(ALICE, change(offers))
    with pytest.raises(Invalid) as caught:
        check_admission(RULEBOOK, world.state, PARAMS, Height(world.height), action)
    assert caught.value.code == code
    assert world.do((ALICE, change(offers))) == (code,)


def test_no_two_tasks_share_a_slice_and_an_offer_in_use_stays() -> None:
    world, offers = open_world()
    first = world.last_id(ALICE, examined(offers, rounds=2))
    second = world.last_id(BOB, examined(offers, rounds=3))
    shares = [read_task(world.state, task).rows for task in (first, second)]  # type: ignore[union-attr]
    assert [share.first for share in shares[0]] == [0] * 3
    assert [share.first for share in shares[1]] == [2] * 3
    assert world.do((EXAMINERS[0], WithdrawRows(offers[0]))) == ("offer_in_use",)
    assert world.do((EXAMINERS[1], WithdrawRows(offers[0]))) == ("unknown_offer",)
    finished = 0
    while finished < 2:
        world.block()
        finished += len(world.found(TaskFinished))
        assert world.height < 200
    before = world.balance(EXAMINERS[0].address)
    assert world.do((EXAMINERS[0], WithdrawRows(offers[0]))) == ("ok",)
    (withdrawn,) = world.found(RowsWithdrawn)
    assert world.balance(EXAMINERS[0].address) > before
    assert withdrawn.bond <= PARAMS.worker_bond_min
    assert ROW_OFFERS.prefix + offers[0] not in world.state


def test_a_settled_round_with_examiners_needs_an_impact_for_each_update() -> None:
    world, task, _ = revealing()
    world.do(*((u.worker, reveal(task, 0, u)) for u in UPDATES))
    world.do(*((owner, show(task, 0, owner, 0)) for owner in EXAMINERS))
    world.say(inspect(task, 0, (GOOD,) * 6), 0, 1, 2)
    world.block()
    world.settle(task, 0, result(impacts=(1, 2, 3)))
    assert world.found(RoundSettled)
    assert len(VALIDATORS) == 4


def test_tasks_that_never_start_use_up_no_rows() -> None:
    """Else somebody could use up the secret rows of all examiners for the price of some fees."""
    world, offers = open_world()
    idle = [examined(offers, rounds=rounds, updates_min=4, seats=4) for rounds in (2, 3)]
    for submitter, task in zip((ALICE, BOB), idle, strict=True):
        world.last_id(submitter, task)
    assert world.do((ALICE, examined(offers, rounds=1))) == ("rows_too_few",)
    finished = 0
    while finished < 2:
        world.block()
        finished += len(world.found(TaskFinished))
    assert [offer_of(world, id).used for id in offers] == [0] * 3
    assert world.do((ALICE, examined(offers, rounds=SLICES))) == ("ok",)


@given(st.lists(st.tuples(st.integers(1, 4), st.integers(0, 4), st.integers(0, 9)), max_size=40))
def test_no_slice_is_ever_used_twice(steps: list[tuple[int, int, int]]) -> None:
    """Tasks reserve slices, open some of their rounds, and end in any order."""
    left = RowOffer(Hash(bytes(32)), ALICE.address, offer(ALICE), Amount(0), used=0, tasks=0)
    left = replace(left, terms=replace(left.terms, slices=12))
    open_tasks: list[tuple[int, int]] = []
    shown: list[int] = []
    for rounds, opened, which in steps:
        if (first := find_slices(left, rounds)) is not None:
            left = take_slices(left, first, rounds)
            open_tasks.append((first, rounds))
        if open_tasks and which % 2:
            first, rounds = open_tasks.pop(which % len(open_tasks))
            done = min(opened, rounds)
            shown += range(first, first + done)
            left = return_slices(left, first + done, rounds - done)
    reserved = [number for first, rounds in open_tasks for number in range(first, first + rounds)]
    free = [
        number for each in left.returned for number in range(each.first, each.first + each.count)
    ]
    assert sorted((*shown, *reserved, *free)) == [*range(left.used)]
