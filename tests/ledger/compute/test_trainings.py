"""Trainings: the draw of two workers, their seals, and what passes. `World` counts all coins."""

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from compute.sdk.buying.outcomes import explain_refund
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.trainings.queries import ListPassedParts, list_passed_parts
from p2p_aios.ledger.compute.trainings.records import TrainingStatus, open_trainings
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import CancelJob, ReportWorker, RetireWorker
from p2p_aios.types.trainings import SealPart, TrainingEnded, trail_of
from tests.ledger.compute.test_batch_parts import BASE, PRICE
from tests.ledger.compute.test_jobs import BY_ADDRESS
from tests.ledger.compute.trainings import (
    ORDER,
    WORK,
    WRONG,
    Played,
    right,
    trainer_offer,
    training_world,
)
from tests.ledger.world import ALICE, PARAMS, VALIDATORS, WORKER_BOND, WORKERS

CALCULATING, SEALED, REVEALED, AUDITING, PASSED, REFUNDED = TrainingStatus


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.trainings.verdicts.LOADING_BLOCKS", 0)
    monkeypatch.setattr("p2p_aios.ledger.compute.trainings.seats.WAIT_BLOCKS_MAX", 5)


def bonded(world):
    workers = (read_worker(world.state, address) for address in BY_ADDRESS)
    return {worker.address for worker in workers if worker and worker.bond}


def passed_parts(played):
    return list_passed_parts.project(State(played.world.state), PARAMS, ListPassedParts(played.id))


def test_the_same_two_workers_are_paid_for_each_part():
    played = Played(world := training_world())
    pair = tuple(played.workers)
    for _ in range(3):
        played.pass_part()
    states, record = [right(part).state for part in range(3)], played.record
    assert (record.status, record.paid, record.trail) == (PASSED, 6 * PRICE, trail_of(states))
    assert [(it.state, it.workers) for it in passed_parts(played)] == [(s, pair) for s in states]
    assert not any(read_worker(world.state, address).has_duties for address in pair)
    assert world.do((ALICE, ORDER)) == ("training_exists",)


def test_an_early_end_returns_the_rest_and_late_reports_change_nothing():
    played, last = Played(world := training_world()), replace(right(0), is_last=True)
    played.deliver(last, last)
    played.report(last)
    assert [(it.refund, it.code) for it in world.found(TrainingEnded)] == [(4 * PRICE, None)]
    before = played.record
    played.report(WRONG, 3)
    assert played.record == before
    with pytest.raises(Invalid, match="already"):
        played.report(last, 3)


@pytest.mark.parametrize("lie", [WRONG, replace(right(0), is_last=True), "copied"])
@pytest.mark.parametrize("reveals", [True, False])
def test_a_liar_loses_its_bond_without_ever_revealing(lie, reveals):
    played = Played(world := training_world())
    honest, liar = played.workers
    played.seal(honest, right(0))
    if lie == "copied":
        world.do((BY_ADDRESS[liar], SealPart(played.id, 0, played.record.seats[0].seal)))
    else:
        played.seal(liar, lie)
    world.do((BY_ADDRESS[liar], RetireWorker()))
    assert played.reveal(liar, right(0)) == "seal_mismatch"
    if reveals:
        played.reveal(honest, right(0))
    world.blocks(3)
    assert played.audit.must_repeat
    played.report(right(0))
    world.block()
    assert (played.record.struck, played.record.paid) == ((liar,), PRICE)
    assert set(played.workers) == bonded(world) == set(BY_ADDRESS) - {liar}


def test_two_liars_lose_their_bonds_if_validators_repeat_the_part():
    played = Played(training_world())
    pair = tuple(played.workers)
    played.deliver(WRONG, WRONG)
    played.report(right(0))
    record = played.record
    assert (record.struck, record.state, record.paid) == (pair, right(0).state, 0)


def test_a_disputed_part_never_passes_unrepeated_even_when_ordered_again():
    played = Played(world := training_world())
    played.deliver(WRONG, right(0))
    played.report(WRONG, 0, 1, is_repeated=False)
    played.report(None, 0, 1, is_repeated=False)
    assert played.audit.tries == 3
    world.blocks(9)
    assert (played.record.code, played.record.part) == ("audit_undecided", 0)
    assert bonded(world) == set(BY_ADDRESS)
    again = Played(world)
    again.deliver(WRONG, WRONG)
    assert (again.audit.must_repeat, again.record.agreed) == (True, None)


@pytest.mark.parametrize("stops", [True, False])
def test_a_late_worker_is_replaced_and_keeps_its_bond(stops):
    played = Played(world := training_world())
    quick, late = played.workers
    played.seal(quick, right(0))
    assert played.reveal(quick, right(0)) == "assignment_not_yet"
    if stops:
        world.do((BY_ADDRESS[late], ReportWorker(False)))
    world.blocks(1 if stops else 3)
    assert played.seal(late, right(0)) == "receipt_wrong_worker"
    played.seal(played.workers[1], right(0))
    assert (played.record.status, played.record.missed) == (SEALED, (late,))
    assert bonded(world) == set(BY_ADDRESS)


def test_replacements_are_limited_and_one_seal_never_passes():
    played = Played(world := training_world())
    played.seal(played.workers[0], right(0))
    world.blocks(20)
    record = played.record
    assert (record.code, len(record.missed), record.paid) == ("deadline_missed", 4, 0)


def test_a_longer_window_is_advised_only_if_the_chain_allows_one():
    played = Played(world := training_world())
    world.blocks(20)
    for spare in (0, 1):
        params = replace(PARAMS, window_blocks_max=ORDER.window_blocks + spare)
        assert ("--window" in explain_refund(played.record, "it", params).message) == bool(spare)


def test_a_cancelled_training_finishes_its_part_and_can_go_on_later():
    played = Played(world := training_world())
    assert world.do((WORKERS[0], CancelJob(played.id)), (ALICE, CancelJob(played.id))) == (
        "not_submitter",
        "ok",
    )
    played.pass_part()
    assert (played.record.status, played.record.code) == (REFUNDED, "job_cancelled")
    again = Played(world)
    assert (again.record.escrow, again.record.state) == (4 * PRICE, right(0).state)
    again.pass_part()
    again.pass_part()
    assert (again.record.status, again.record.paid) == (PASSED, 6 * PRICE)


@pytest.mark.parametrize("lack", [{"arithmetic": 1}, {"batches": None}, {"capacity": 64}])
def test_a_training_needs_two_workers_that_fit(lack):
    world = training_world(1)
    world.do((WORKERS[1], trainer_offer(**lack)))
    played = Played(world, work=replace(WORK, base=BASE), payment=WORKER_BOND // 8)
    assert not played.workers
    world.blocks(6)
    assert played.record.code == "no_worker"


def test_bad_orders_are_refused(monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.trainings.orders.TRAININGS_OPEN_MAX", 1)
    world = training_world()
    for changes, code in (
        ({"window_blocks": 2**32}, "window_too_long"),
        ({"work": replace(WORK, recipe=bytes(36))}, "cid_malformed"),
        ({"work": replace(WORK, base=replace(BASE, name="../x"))}, "model_malformed"),
        (
            {"work": replace(WORK, base=replace(BASE, name="a/b:F16@" + "0" * 40))},
            "model_malformed",
        ),
        ({"payment": world.balance(ALICE.address)}, "funds_insufficient"),
        ({}, "ok"),
        ({"payment": 1}, "training_exists"),
        ({"attempt": 1}, "too_many_jobs"),
    ):
        assert world.do((ALICE, replace(ORDER, **changes))) == (code,)


def test_the_draw_follows_the_bonds_although_workers_are_busy():
    world = training_world(capacity=1)
    world.do((WORKERS[0], trainer_offer(capacity=1, bond=3 * WORKER_BOND)))
    window = PARAMS.window_blocks_max
    pairs = [Played(world, attempt=n, window_blocks=window, payment=1).workers for n in range(100)]
    assert all(len(set(pair)) == 2 for pair in pairs)
    assert 48 <= Counter(first for first, _ in pairs)[WORKERS[0].address] <= 72


def test_about_one_agreed_part_in_eight_is_repeated():
    played = Played(training_world(), work=replace(WORK, parts=80), payment=1)
    for _ in range(80):
        played.deliver(right(0), right(0))
        played.report(right(0), is_repeated=played.audit.must_repeat)
        played.world.block()
    assert played.record.status is PASSED
    assert 4 <= sum(part.is_repeated for part in passed_parts(played)) <= 17


def act(played, chance, liar):
    """One step of a worker or validator. The last validator lies, too."""
    record = played.record
    truth = right(record.part)
    if record.status is AUDITING and (played.audit.must_repeat or not record.has_struck_seat):
        validators = [n for n in range(4) if not played.audit.has_report(VALIDATORS[n].address)]
        number, must_repeat = chance.choice(validators), played.audit.must_repeat
        found = truth if must_repeat else record.agreed
        played.report(WRONG if number == 3 else found, number, is_repeated=must_repeat)
    elif record.status in (CALCULATING, SEALED) and record.seats:
        worker = chance.choice(played.workers)
        step = played.seal if record.status is CALCULATING else played.reveal
        step(worker, WRONG if worker == liar and chance.random() < 0.3 else truth)
    else:
        played.world.block()


@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("seed", range(8))
def test_with_one_liar_no_wrong_state_passes_and_no_other_bond_is_lost(seed, version, monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.trainings.verdicts.LOADING_BLOCKS", 100)
    chance, liar = Random(seed), WORKERS[0].address
    world = training_world(version=version, capacity=1 + seed % 2)
    trainings = [Played(world, attempt=n, window_blocks=12) for n in range(3)]
    while open_trainings(State(world.state)):
        played = chance.choice([it for it in trainings if it.record.status.is_open])
        if chance.random() < 0.01:
            world.do((ALICE, CancelJob(played.id)))
        act(played, chance, liar)
        seats = [seat for it in trainings for seat in it.record.seats]
        for address in bonded(world):
            worker = read_worker(world.state, address)
            own = [seat.is_calculating for seat in seats if seat.worker == address]
            assert (worker.seats, worker.held) == (len(own), sum(own))
            assert worker.held <= worker.capacity
    assert bonded(world) >= set(BY_ADDRESS) - {liar}
    assert any(played.record.part for played in trainings)
    for played in trainings:
        assert played.record.trail == trail_of(right(n).state for n in range(played.record.part))
