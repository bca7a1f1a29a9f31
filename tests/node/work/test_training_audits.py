"""Validators fetch or repeat a part of a real training, whatever its workers have done."""

from contextlib import closing
from dataclasses import replace

import pytest

from compute.contributor.pool.process import BatchConsent, WorkPool
from compute.contributor.trainings.parts import TrainingParts
from compute.verify.training_audit import repeat_part
from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.trainings.records import PASSED_PARTS, part_key
from p2p_aios.ledger.state import State
from p2p_aios.node.work.audits import hold_inputs
from p2p_aios.node.work.calculator import Calculator
from p2p_aios.node.work.gateway import Gateway
from p2p_aios.node.work.kinds import Seen
from p2p_aios.node.work.training_audits import AUDIT_TRAINING
from p2p_aios.node.work.worker_duties import current_part
from p2p_aios.types.job_work import RepeatPart
from p2p_aios.types.pretrained import NONE_ALLOWED
from tests.compute.contributor.planned_parts import (
    endless_plan,
    fetch,
    first_part,
    right_states,
    small_plan,
)
from tests.ledger.compute.trainings import WRONG, Played, training_world
from tests.ledger.world import VALIDATORS
from tests.node.work.test_calculator import open_beside
from tests.node.work.test_part_audits import Auditor

VERDICTS = "p2p_aios.ledger.compute.trainings.verdicts"


class StoringAuditor(Auditor):
    """It keeps what it fetches, unless its store is full."""

    def __init__(self, world, key, served, *, is_full=False):
        super().__init__(world, key, served, NONE_ALLOWED)
        self.store, self.is_full = self, is_full

    def has(self, cid):
        return cid in self.served and not self.is_full

    def has_room(self, _size):
        return not self.is_full


def duties(played, key):
    return AUDIT_TRAINING.find(Seen(played.audit, played.id, played.world.state, key.address))


async def audit(played, blobs, calculator):
    """Three validators each do what is due. Returns the blobs that the last one then has."""
    for key in VALIDATORS[:3]:
        served = dict(blobs)
        tools = StoringAuditor(played.world, key, served).tools
        tools.calculator = calculator
        for duty in duties(played, key):
            await AUDIT_TRAINING.perform(tools, duty)
    return served


async def test_a_part_is_repeated_if_it_is_drawn_disputed_or_withheld(tmp_path, monkeypatch):
    monkeypatch.setattr("p2p_aios.node.work.confirming.FRESH_PROCESSES", 1)
    monkeypatch.setattr("p2p_aios.node.work.training_audits.RETRY_S", 0)
    plan, first = small_plan(), right_states()[0]
    right, rows, state = first.outcome, plan.blobs, {first.outcome.state: first.state}
    async with open_beside(None, tmp_path) as (calculator, _):
        for seals, is_drawn, blobs, is_repeated, struck in (
            ((right, right), False, rows | state, False, 0),
            ((right, right), True, rows | state, True, 0),
            ((right, right), False, rows, True, 0),
            ((WRONG, right), False, rows, True, 1),
            ((WRONG, WRONG), False, rows, True, 2),
            ((WRONG, WRONG), True, rows | {WRONG.state: b"poisoned"}, True, 2),
        ):
            monkeypatch.setattr(f"{VERDICTS}.AUDITED_ONE_OF", 1 if is_drawn else 2**62)
            played = Played(training_world(), work=plan.trials[0].work)
            played.deliver(*seals)
            served = await audit(played, blobs, calculator)
            passed = State(played.world.state).require(PASSED_PARTS, part_key(played.id, 0))
            assert (passed.is_repeated, len(played.record.struck)) == (is_repeated, struck)
            assert served[passed.state] == first.state
            assert not duties(played, VALIDATORS[3])

        played = Played(training_world(), work=plan.trials[0].work)
        played.deliver(right, WRONG)
        for _ in range(3):
            await audit(played, state, calculator)
        assert (played.record.code, played.record.struck) == ("audit_undecided", ())


@pytest.mark.parametrize("lack", ["time", "rows", "memory", "gateway"])
async def test_a_drawn_part_that_was_not_repeated_does_not_pass(lack, tmp_path, monkeypatch):
    monkeypatch.setattr("p2p_aios.node.work.training_audits.RETRY_S", 0)
    monkeypatch.setattr("p2p_aios.node.work.training_audits.REPEAT_S_MAX", 0)
    monkeypatch.setattr(f"{VERDICTS}.AUDITED_ONE_OF", 1)
    if lack == "memory":
        monkeypatch.setattr("p2p_aios.node.work.worker_duties.INPUT_BYTES_MAX", 1)
    plan = endless_plan()
    played = Played(training_world(), work=plan.trials[0].work)
    played.deliver(WRONG, WRONG)
    state, down = {WRONG.state: b"poisoned"}, Calculator(Gateway(None), Gateway(None))
    async with open_beside(None, tmp_path) as (calculator, _):
        blobs = state if lack == "rows" else plan.blobs | state
        await audit(played, blobs, down if lack == "gateway" else calculator)
    for _ in range(2):
        await audit(played, state, down)
    record = played.record
    assert (record.code, record.state) == ("audit_undecided", None)
    assert (record.paid, record.escrow, record.struck) == (0, 0, ())


async def test_a_busy_validator_confirms_nothing_and_the_next_audit_passes(tmp_path, monkeypatch):
    monkeypatch.setattr(f"{VERDICTS}.AUDITED_ONE_OF", 1)
    plan, first = small_plan(), right_states()[0]
    played = Played(training_world(), work=plan.trials[0].work)
    played.deliver(first.outcome, first.outcome)
    blobs = plan.blobs | {first.outcome.state: first.state}
    async with open_beside(None, tmp_path) as (calculator, _):
        with monkeypatch.context() as hurried:
            hurried.setattr("p2p_aios.node.work.part_audits.CHECK_S_MAX", 0.01)
            for key in VALIDATORS[:2]:
                tools = StoringAuditor(played.world, key, blobs).tools
                tools.calculator = calculator
                async with tools.slots.take(key.address, 1, is_long=True):
                    await AUDIT_TRAINING.perform(tools, *duties(played, key))
        assert (played.audit.tries, played.record.part) == (2, 0)
        await audit(played, blobs, calculator)
    assert (played.record.state, played.record.struck) == (first.outcome.state, ())


async def test_an_input_counts_as_often_as_it_is_named(tmp_path, monkeypatch):
    """For a validator, and for a worker, also if it has the blob already."""
    blobs, part = small_plan().blobs, first_part(small_plan())
    size = sum(len(blobs[cid]) for cid in part.blobs)
    monkeypatch.setattr("p2p_aios.node.work.worker_duties.INPUT_BYTES_MAX", size)
    twice = replace(part, work=replace(part.work, inputs=part.work.inputs * 2))
    tools = StoringAuditor(training_world(), VALIDATORS[0], blobs).tools
    assert await hold_inputs(tools, part.blobs) == size
    with pytest.raises(Invalid, match="job_too_large"):
        await hold_inputs(tools, twice.blobs)
    with closing(WorkPool(BatchConsent(), tmp_path)) as pool:
        for _ in range(2):
            with pytest.raises(Invalid, match="job_too_large"):
                await TrainingParts(pool).calculate(twice, fetch)


async def test_a_validator_reports_no_state_that_it_cannot_keep(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr("p2p_aios.node.work.training_audits.RETRY_S", 0)
    plan, first, key = small_plan(), right_states()[0], VALIDATORS[0]
    played = Played(training_world(), work=plan.trials[0].work)
    played.deliver(first.outcome, first.outcome)
    served = plan.blobs | {first.outcome.state: first.state}
    tools = StoringAuditor(played.world, key, served, is_full=True).tools
    # It has repeated this part for an earlier order, and has dropped the state since.
    tools.findings.keep(sha256(schema.encode(current_part(played.record))), first.outcome)
    async with open_beside(None, tmp_path) as (tools.calculator, _):
        await AUDIT_TRAINING.perform(tools, *duties(played, key))
    assert [report.outcome for report in played.audit.reports] == [None]
    assert "blob_quota_bytes" in caplog.text


def test_a_repetition_stops_when_its_time_is_over():
    part = first_part(endless_plan())
    blobs = [endless_plan().blobs[cid] for cid in part.blobs]
    with pytest.raises(Unavailable, match="too_slow"):
        repeat_part(RepeatPart(part, NONE_ALLOWED, time_s=0), blobs)
