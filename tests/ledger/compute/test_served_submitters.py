"""Seats and TRAIN jobs go to workers whose data serves the submitter, and to nobody else."""

from dataclasses import replace

import pytest

from p2p_aios.codec import cbor
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.compute.escrow import WAIT_BLOCKS_MAX
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.ledger.lookup import read_job
from p2p_aios.types.compute import (
    SUBMITTERS_MAX,
    JobAssigned,
    JobKind,
    JobRefunded,
    RegisterWorker,
    SubmitJob,
    Submitters,
)
from p2p_aios.types.learning_events import RoundOpened
from p2p_aios.units import Address, Amount
from tests.ledger.world import (
    ALICE,
    BOB,
    VALIDATORS,
    WORKER_BOND,
    WORKERS,
    World,
    cid,
    make_task,
)

JOB = SubmitJob(JobKind.TRAIN, (cid("model"),), cbor.encode([]), Amount(0), window_blocks=3)


def offer(submitters: Submitters) -> RegisterWorker:
    kinds = (JobKind.TRAIN, JobKind.EVALUATE)
    return RegisterWorker(VALIDATORS[0].address, 4, kinds, WORKER_BOND, submitters)


@pytest.mark.parametrize(
    ("submitter", "seated", "hired"),
    [(ALICE, {0, 1}, {1}), (BOB, {0}, set()), (WORKERS[2], {0, 2}, {2})],
)
def test_work_goes_to_the_willing(submitter: KeyPair, seated: set[int], hired: set[int]) -> None:
    world = World()
    for worker, served in zip(WORKERS, (None, (ALICE.address,), ()), strict=True):
        assert world.do((worker, offer(served))) == ("ok",)
    numbers = {worker.address: number for number, worker in enumerate(WORKERS)}
    world.last_id(submitter, make_task(updates_min=1))
    world.block()
    (opened,) = world.found(RoundOpened)
    assert {numbers[address] for address in opened.seats} == seated
    job = world.last_id(submitter, JOB)
    world.block()
    assert {numbers[each.worker] for each in world.found(JobAssigned)} == hired
    if not hired:
        events = world.blocks(WAIT_BLOCKS_MAX + 1)
        assert JobRefunded(job, submitter.address, JOB.payment, "no_worker") in events
        record = read_job(world.state, job)
        assert record is not None
        assert record.status is JobStatus.REFUNDED


def test_submitters_are_listed_once_each_in_order() -> None:
    world = World()
    low, high = Address(bytes(20)), Address(b"\xff" * 20)
    for wrong in ((high, low), (low, low)):
        assert world.do((WORKERS[0], offer(wrong))) == ("submitters_malformed",)
    assert world.do((WORKERS[0], offer((low, high)))) == ("ok",)
    many = tuple(Address(number.to_bytes(20, "big")) for number in range(SUBMITTERS_MAX))
    assert world.do((WORKERS[0], replace(offer(many), capacity=1))) == ("ok",)
