"""Validators fetch or repeat a part of a real training, whatever its workers have done."""

import pytest

from compute.verify.training_audit import repeat_part
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.trainings.records import PASSED_PARTS, part_key
from p2p_aios.ledger.state import State
from p2p_aios.node.work.kinds import SealedResults, Seen
from p2p_aios.node.work.training_audits import AUDIT_TRAINING
from p2p_aios.types.job_work import RepeatPart
from p2p_aios.types.pretrained import NONE_ALLOWED
from tests.compute.contributor.planned_parts import (
    endless_plan,
    first_part,
    right_states,
    small_plan,
)
from tests.ledger.compute.trainings import WRONG, Played, training_world
from tests.ledger.world import VALIDATORS
from tests.node.work.test_calculator import open_beside
from tests.node.work.test_part_audits import Auditor

VERDICTS = "p2p_aios.ledger.compute.trainings.verdicts"


def duties(played, key):
    return AUDIT_TRAINING.find(Seen(played.audit, played.id, played.world.state, key.address))


async def audit(played, blobs, calculator):
    """Three validators each do what is due. Returns the blobs that the last one then has."""
    for key in VALIDATORS[:3]:
        served = dict(blobs)
        tools = Auditor(played.world, key, served, NONE_ALLOWED).tools
        tools.calculator, tools.findings = calculator, SealedResults()
        for duty in duties(played, key):
            await AUDIT_TRAINING.perform(tools, duty)
    return served


async def test_a_part_is_repeated_if_it_is_drawn_disputed_or_withheld(tmp_path, monkeypatch):
    monkeypatch.setattr("p2p_aios.node.work.training_audits.RETRY_S", 0)
    plan, first = small_plan(), right_states()[0]
    right, rows, state = first.outcome, plan.blobs, {first.outcome.state: first.state}
    async with open_beside(None, tmp_path) as (calculator, _):
        for seals, is_drawn, blobs, is_repeated, struck in (
            ((right, right), False, rows | state, False, 0),
            ((right, right), True, rows | state, True, 0),
            ((right, right), True, state, False, 0),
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


def test_a_repetition_stops_when_its_time_is_over():
    part = first_part(endless_plan())
    blobs = [endless_plan().blobs[cid] for cid in part.blobs]
    with pytest.raises(Unavailable, match="too_slow"):
        repeat_part(RepeatPart(part, NONE_ALLOWED, time_s=0), blobs)
