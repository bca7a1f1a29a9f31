"""Trainings in version 5: lost bonds, hand-backs, the queue, and workers that are off."""

from dataclasses import replace

import pytest

from p2p_aios.ledger.compute.records import JobDecline
from p2p_aios.ledger.compute.trainings import seats, verdicts, waiting
from p2p_aios.ledger.compute.trainings.progress import TrainingWait
from p2p_aios.ledger.compute.trainings.records import TRAININGS, TrainingStatus, open_trainings
from p2p_aios.ledger.lookup import read_account, read_worker
from p2p_aios.ledger.state import State
from p2p_aios.types.activation import Edition
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.compute import (
    DeclineJob,
    DeclineReason,
    JobKind,
    ReportWorker,
    WorkerCondition,
)
from p2p_aios.types.money import Transfer
from p2p_aios.types.trainings import ReportPart, RevealPart, SubmitTraining, TrainingEnded
from p2p_aios.units import AIOS
from tests.ledger.activation.test_new_versions import activate
from tests.ledger.compute.test_batch_parts import PRICE, deliver, part_order
from tests.ledger.compute.test_jobs import BY_ADDRESS
from tests.ledger.compute.trainings import (
    WORK,
    WRONG,
    Played,
    right,
    trainer_offer,
    training_world,
)
from tests.ledger.world import ALICE, BOB, VALIDATORS, WORKERS, cid, key

MISSING = DeclineReason.INPUTS_MISSING
STOP, BACK = ReportWorker(False), ReportWorker(True)
LONG = 1200


@pytest.fixture(autouse=True)
def no_drawn_audits(monkeypatch):
    monkeypatch.setattr(verdicts, "AUDITED_ONE_OF", 2**60)


def decline(played, worker, part=0, reason=MISSING):
    return played.world.do((BY_ADDRESS[worker], DeclineJob(played.id, part, reason)))[0]


def go_to(world, height):
    world.blocks(height - world.height)


def prepare_strike(world, job):
    """Let a worker lie in another job. Returns it, and the report that costs its bond."""
    if job == "batch":
        audit = deliver(world, world.last_id(ALICE, part_order()))
        return BY_ADDRESS[audit.worker], audit.report(PartFinding.WRONG)
    other = Played(world, attempt=9, window_blocks=LONG)
    other.deliver(WRONG, right(0))
    return BY_ADDRESS[other.workers[0]], ReportPart(other.id, 0, right(0), True)


@pytest.mark.parametrize("returns", [False, True])
@pytest.mark.parametrize("job", ["batch", "training"])
@pytest.mark.parametrize("stage", ["sealed", "revealed", "auditing"])
def test_a_part_is_repeated_if_a_sealer_loses_its_bond(stage, job, returns):
    played = Played(world := training_world(2), window_blocks=LONG)
    liar, verdict = prepare_strike(world, job)
    (partner,) = set(played.workers) - {liar.address}
    world.say(verdict, 0, 1)
    assert [played.seal(worker, WRONG) for worker in played.workers] == ["ok", "ok"]
    block = [world.free(VALIDATORS[2], verdict)]
    if stage == "revealed":
        block.insert(0, world.transaction(BY_ADDRESS[partner], RevealPart(played.id, 0, WRONG)))
    elif stage == "auditing":
        played.reveal(partner, WRONG)
        world.block()
        played.report(WRONG, 0, 1, is_repeated=False)
        block.append(world.free(VALIDATORS[3], ReportPart(played.id, 0, WRONG, False)))
    if returns:
        block.append(world.transaction(liar, trainer_offer()))
    assert {receipt.code for receipt in world.block(*block).receipts} == {"ok"}
    world.block()
    if stage == "auditing":  # A report that is under way leaves no gap, and decides nothing.
        late = world.free(VALIDATORS[2], ReportPart(played.id, 0, WRONG, False))
        assert [receipt.code for receipt in world.block(late).receipts] == ["ok"]
        go_to(world, played.record.since + verdicts.REPORTING_BLOCKS + 1)
    assert (played.audit.must_repeat, played.audit.tries, played.record.agreed) == (True, 1, None)
    played.report(right(0))
    assert (played.record.state, played.record.paid) == (right(0).state, 0)
    assert sorted(played.record.struck) == sorted([liar.address, partner])


@pytest.mark.parametrize("seals", [1, 2])
def test_a_fresh_bond_saves_no_seat_and_only_a_repeated_part_is_paid(seals):
    played = Played(world := training_world(2), window_blocks=LONG)
    liar, verdict = prepare_strike(world, "batch")
    (partner,) = set(played.workers) - {liar.address}
    for worker in (liar.address, partner)[:seals]:
        played.seal(worker, right(0))
    reports = (world.free(validator, verdict) for validator in VALIDATORS[:3])
    world.block(*reports, world.transaction(liar, trainer_offer()))
    world.block()
    if seals == 2:
        played.report(right(0))
        world.block()
    assert (played.workers, played.record.struck) == ([partner], (liar.address,))
    assert played.record.paid == (2 * PRICE if seals == 2 else 0)


def test_a_training_of_version_4_gets_the_new_rules_and_finishes():
    played = Played(world := training_world(2, version=4), window_blocks=LONG)
    played.deliver(right(0), right(0))
    world.say(prepare_strike(world, "batch")[1], 0, 1, 2)
    world.do((WORKERS[2], trainer_offer()))
    assert (played.audit.must_repeat, played.record.struck) == (False, ())
    activate(world, Edition("compute", 5))
    assert played.audit.must_repeat
    played.report(right(0))
    world.block()
    played.pass_part()
    played.pass_part()
    assert played.record.status is TrainingStatus.PASSED


@pytest.mark.parametrize(("version", "passed"), [(4, 1), (5, 0)])
def test_a_drawn_part_needs_the_votes_of_those_who_repeated_it(version, passed, monkeypatch):
    monkeypatch.setattr(verdicts, "AUDITED_ONE_OF", 1)
    played = Played(training_world(version=version))
    played.deliver(right(0), right(0))
    played.report(right(0), 0, is_repeated=False)
    played.report(right(0), 1, 2)
    assert played.record.part == passed
    played.report(right(0), 3)
    assert played.record.part == 1


def test_a_hand_back_frees_the_place_and_the_training_goes_on():
    played = Played(world := training_world(), window_blocks=LONG)
    stays, goes = played.workers
    played.seal(stays, right(0))
    assert decline(played, stays) == "already_sealed"
    assert decline(played, goes, part=1) == "assignment_not_yet"
    assert decline(played, goes) == "ok"
    assert not read_worker(world.state, goes).has_duties
    assert decline(played, goes) == "receipt_wrong_worker"
    assert (played.progress.declined, played.record.missed) == ((JobDecline(goes, MISSING),), ())
    played.seal(played.workers[1], right(0))
    assert played.record.status is TrainingStatus.SEALED


def test_it_is_refunded_when_nobody_is_left_and_a_new_order_asks_all_again():
    played = Played(world := training_world(2))
    first, second = played.workers
    decline(played, first, reason=DeclineReason.CANNOT_RUN)
    assert decline(played, second) == "job_closed"
    (ended,) = world.found(TrainingEnded)
    assert (ended.code, ended.refund, played.progress.waits_for) == (
        "job_declined",
        6 * PRICE,
        None,
    )
    again = Played(world)
    assert (set(again.workers), again.progress.declined) == ({first, second}, ())


@pytest.mark.parametrize("hand_backs", [3, 4])
def test_one_of_only_two_workers_is_asked_again_for_missing_rows(hand_backs):
    played = Played(world := training_world(2), window_blocks=LONG)
    for _ in range(hand_backs):
        assert decline(played, WORKERS[0].address) == "ok"
        world.block()
    if hand_backs == 4:
        assert played.record.code == "job_declined"
    else:
        played.pass_part()
        assert played.record.paid == 2 * PRICE


def test_a_hand_back_ends_no_training_whose_third_worker_restarts():
    played = Played(world := training_world(), window_blocks=LONG)
    (third,) = (worker for worker in WORKERS if worker.address not in played.workers)
    world.do((third, STOP))
    decline(played, played.workers[0])
    until = world.height + 240
    world.do((third, BACK))
    assert (played.progress.waits_for, played.progress.until) == (TrainingWait.WORKERS, until)
    world.block()
    assert third.address in played.workers


@pytest.mark.parametrize(("misses", "code"), [(0, "job_declined"), (3, "deadline_missed")])
def test_hand_backs_and_misses_share_three_replacements(misses, code):
    world, more = training_world(), [key(f"trainer {n}") for n in range(4)]
    world.fund(*more)
    world.do(*((worker, trainer_offer()) for worker in more))
    keys = {worker.address: worker for worker in (*WORKERS, *more)}
    played = Played(world, window_blocks=LONG)
    honest = played.workers[0]
    for gone in range(4):
        assert played.workers[0] == honest
        action = STOP if gone < misses else DeclineJob(played.id, 0, MISSING)
        world.do((keys[played.workers[1]], action))
        world.block()
    assert played.record.code == code


def hand_back_empty_orders(world, fetch_blocks):
    """One block, in which workers give up the rows that they have sought for so long."""
    state, block = State(world.state), []
    trainings = [state.require(TRAININGS, id) for id in open_trainings(state)]
    for worker in WORKERS:
        nonce = read_account(world.state, worker.address).nonce
        for training in trainings:
            seat = None if training.order.work == WORK else training.seat_of(worker.address)
            if seat and seat.deadline and world.height >= seat.deadline - LONG + fetch_blocks:
                action = DeclineJob(training.id, 0, MISSING)
                block.append(world.transaction(worker, action, nonce=nonce))
                nonce += 1
    world.block(*block)


@pytest.mark.parametrize(
    ("payment", "price_min", "accounts", "blocks_max"),
    [(0, 1, 1, 0), (0, 0, 1, 61), (PRICE, 1, 1, 61), (PRICE, 1, 60, 8 * 62)],
)
def test_sixty_empty_orders_cost_no_seat(payment, price_min, accounts, blocks_max):
    world = training_world(capacity=5, price_min=price_min)
    world.audit_each_block = False
    senders = [key(f"sender {n}") for n in range(accounts)]
    for sender in senders:
        world.do((BOB, Transfer(sender.address, 300 * AIOS // accounts)))
    empty = SubmitTraining(replace(WORK, inputs=(cid("never uploaded"),), parts=1), payment, LONG)
    world.block(
        *(
            world.transaction(senders[n % accounts], replace(empty, attempt=n), nonce=n // accounts)
            for n in range(60)
        )
    )
    played = Played(world, window_blocks=LONG)
    pair, begun = played.workers, world.height
    while not all(seat.deadline for seat in played.record.seats):
        assert world.height - begun < blocks_max
        hand_back_empty_orders(world, fetch_blocks=60)
    while len(open_trainings(State(world.state))) > 1:
        hand_back_empty_orders(world, fetch_blocks=0)
    played.pass_part()
    assert (played.workers, played.record.paid) == (pair, 2 * PRICE)


@pytest.mark.parametrize("version", [4, 5])
def test_a_long_wait_for_room_ends_with_one_further_place(version, monkeypatch):
    for module in (seats, waiting):
        monkeypatch.setattr(module, "ROOM_BLOCKS_MAX", 6)
    world = training_world(2, version, capacity=1)
    _, second, third = (Played(world, attempt=n, window_blocks=LONG) for n in range(3))
    world.blocks(7)
    if version == 4:
        assert len(second.record.missed) == 2
        return
    assert second.record.missed == third.record.missed == ()
    assert second.progress.waits_for is TrainingWait.SEALS
    assert (third.progress.waits_for, third.progress.until) == (TrainingWait.ROOM, None)


def fall_silent(played, worker):
    """Let it offer standing work, and miss that. Returns the view of its seat."""
    played.world.do((BY_ADDRESS[worker], trainer_offer(kinds=(JobKind.STANDING, JobKind.BATCH))))
    at = played.workers.index(worker)
    while played.progress.seats[at].condition is not WorkerCondition.SILENT:
        played.world.block()
    return played.progress.seats[at]


def test_a_silent_worker_is_replaced_at_once_if_another_can_take_over():
    played = Played(world := training_world(), window_blocks=LONG)
    off = played.workers[0]
    world.do((BY_ADDRESS[off], trainer_offer(kinds=(JobKind.STANDING, JobKind.BATCH))))
    while not read_worker(world.state, off).missed:
        world.block()
    assert (played.record.missed, len(played.workers)) == ((off,), 2)


@pytest.mark.parametrize("version", [4, 5])
def test_a_silent_worker_without_a_substitute_has_time_to_report_back(version):
    played = Played(world := training_world(2, version), window_blocks=LONG)
    seat = fall_silent(played, played.workers[0])
    assert played.progress.until == (seat.absent_since + 80 if version == 5 else seat.deadline)
    go_to(world, seat.absent_since + 80)
    assert seat.worker in played.workers
    world.block()
    assert played.record.missed == ((seat.worker,) if version == 5 else ())


@pytest.mark.parametrize("sign", ["report", "seal"])
def test_a_sign_of_life_keeps_all_seats_of_a_silent_worker(sign):
    world = training_world(2, capacity=4)
    played, other = (Played(world, attempt=n, window_blocks=LONG) for n in range(2))
    seat = fall_silent(played, played.workers[0])
    go_to(world, seat.absent_since + 79)
    if sign == "seal":
        other.seal(seat.worker, right(0))
    else:
        world.do((BY_ADDRESS[seat.worker], BACK))
    world.blocks(5)
    assert played.record.missed == ()


def test_a_stopped_worker_without_a_substitute_has_time_to_restart():
    played = Played(world := training_world(2), window_blocks=LONG)
    for action in (STOP, BACK) * 4 + (STOP,):
        world.do((WORKERS[0], action))
    world.blocks(80)
    assert played.record.missed == ()
    world.block()
    assert played.record.missed == (WORKERS[0].address,)


def test_validators_repeat_a_sealed_part_once_both_workers_are_off():
    played = Played(world := training_world(), window_blocks=LONG)
    first, second = played.workers
    assert played.seal(first, right(0)) == played.seal(second, right(0)) == "ok"
    world.do((BY_ADDRESS[first], STOP))
    assert played.progress.until == played.record.since + LONG
    seat = fall_silent(played, second)
    go_to(world, seat.absent_since + 80)
    assert (played.progress.waits_for, seat.has_sealed) == (TrainingWait.REVEAL, True)
    world.block()
    assert (played.audit.must_repeat, played.progress.until) == (True, played.audit.deadline)
