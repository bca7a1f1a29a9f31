"""Version 5 of `compute`: each order has paid for one cancellation."""

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.types.compute import CancelJob, JobKind
from p2p_aios.units import ZERO_HASH
from tests.ledger.compute.test_absent_and_cancelled import ORDERS, STOP, world_of_one
from tests.ledger.compute.test_batch_parts import PRICE, RIGHT, deliver, part_order
from tests.ledger.compute.test_declined_jobs import admit
from tests.ledger.compute.test_jobs import job_of
from tests.ledger.compute.test_trainings import Played, training_world
from tests.ledger.world import ALICE, BOB, WORKERS


def cancel(world, id):
    """The first cancellation is free, and no block may hold a second free one."""
    assert admit(world, ALICE, CancelJob(id)).prepaid
    assert world.block(world.free(ALICE, CancelJob(id))).receipts[0].code == "ok"
    with pytest.raises(Invalid, match="job_closed"):
        world.block(world.free(ALICE, CancelJob(id)))


@ORDERS
@pytest.mark.parametrize("is_late", [False, True])
def test_a_cancellation_that_loses_a_race_costs_and_changes_nothing(order, is_late):
    world = world_of_one(version=5)
    id = world.last_id(ALICE, order)
    before = world.balance(ALICE.address)
    assert job_of(world, id).status is JobStatus.QUEUED
    if not is_late:
        cancel(world, id)
    audit = deliver(world, id)
    if order.kind is JobKind.BATCH:
        world.say(audit.report(RIGHT), 0, 1, 2)
    settled = job_of(world, id)
    if is_late:
        cancel(world, id)
    assert (settled.status, job_of(world, id)) == (JobStatus.SETTLED, settled)
    assert world.balance(ALICE.address) == before


def test_only_its_submitter_gets_a_waiting_job_back_for_free():
    world = world_of_one(version=5)
    world.do((WORKERS[0], STOP))
    id = world.last_id(ALICE, part_order())
    for key, job, code in (BOB, id, "not_submitter"), (ALICE, ZERO_HASH, "unknown_job"):
        with pytest.raises(Invalid, match=code):
            world.block(world.free(key, CancelJob(job)))
    before = world.balance(ALICE.address)
    cancel(world, id)
    assert world.balance(ALICE.address) == before + PRICE


def test_each_order_of_a_training_has_its_own():
    world = training_world()
    for part in (1, 2):
        played = Played(world)
        cancel(world, played.id)
        played.pass_part()
        assert (played.record.part, played.record.code) == (part, "job_cancelled")


def test_version_4_keeps_its_fee():
    world = world_of_one()
    with pytest.raises(Invalid, match="fee_too_low"):
        world.block(world.free(ALICE, CancelJob(world.last_id(ALICE, part_order()))))
