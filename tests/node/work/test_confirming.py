"""A vote against a bond needs the same result from fresh processes, in each kind of duty."""

from dataclasses import replace

import pytest
import trio

from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.agents.records import Dispute, DisputeStatus
from p2p_aios.ledger.compute.jobs import open_jobs
from p2p_aios.ledger.state import State
from p2p_aios.node.work import disputes, part_audits
from p2p_aios.node.work.audits import AUDIT, AuditDuty
from p2p_aios.node.work.confirming import FRESH_PROCESSES, Conviction, confirm
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.types.answers import AnswerFinding, AnswerRepeated
from p2p_aios.types.gateway import Answered, Ping
from p2p_aios.types.job_work import JobRepeated, PartChecked, PartRepeated, RepeatAfresh
from p2p_aios.units import ZERO_HASH
from tests.compute.contributor.planned_parts import right_states, small_plan
from tests.ledger.compute.test_jobs import job_of, receipt_for
from tests.ledger.compute.test_standing import settled_world
from tests.ledger.compute.trainings import WRONG, Played, training_world
from tests.ledger.world import VALIDATORS, WORKER_BOND, WORKERS, World
from tests.node.work import test_part_audits as parts
from tests.node.work import test_training_audits as trainings
from tests.node.work.test_audits import Node
from tests.node.work.test_part_audits import part  # noqa: F401

NO_INPUTS = Inputs((), None)
RIGHT = Answered(PartChecked(is_right=True))
OWN, OTHER = (Answered(PartChecked(is_right=False), (digest,)) for digest in (b"own", b"other"))


class Scripted:
    """A calculator with one answer for its own process, and the others for fresh ones."""

    def __init__(self, first, *fresh, on_fresh=lambda: None):
        self.first, self.fresh, self.on_fresh = first, list(fresh), on_fresh

    def prepare(self):
        pass

    async def ask(self, request, *_):
        if not isinstance(request, RepeatAfresh):
            return self.first
        self.on_fresh()
        await trio.sleep(0)
        return self.fresh.pop(0)


def tools_with(calculator, world=None):
    tools = Node(world or World(), VALIDATORS[0]).tools
    tools.calculator = calculator
    return tools


async def confirm_own(tools, deadline=10**6):
    await confirm(tools, Conviction(ZERO_HASH, Ping(), NO_INPUTS, PartChecked, OWN), deadline)


@pytest.mark.parametrize("agreeing", range(FRESH_PROCESSES))
@pytest.mark.parametrize("differing", [RIGHT, OTHER])
async def test_one_other_result_ends_a_case_for_good(agreeing, differing):
    calculator = Scripted(None, *[OWN] * agreeing, differing, *[OWN] * FRESH_PROCESSES)
    tools = tools_with(calculator)
    for _ in range(2):
        with pytest.raises(Invalid, match="result_unrepeatable"):
            await confirm_own(tools)
    assert len(calculator.fresh) == FRESH_PROCESSES


@pytest.mark.parametrize(("left_s", "repeats"), [(0, 1), (1000, 1), (3000, FRESH_PROCESSES)])
async def test_a_slow_model_is_repeated_as_often_as_the_deadline_allows(
    autojump_clock, left_s, repeats
):
    calculator = Scripted(None, *[OWN] * 9, on_fresh=lambda: autojump_clock.jump(600))
    tools = tools_with(calculator)
    blocks = left_s * 1000 // tools.chain.params.block_interval_ms
    await confirm_own(tools, tools.chain.tip.height + blocks)
    assert 9 - len(calculator.fresh) == repeats


@pytest.mark.parametrize(
    ("answers", "outcome"),
    [
        ([RIGHT], "passed"),
        ([OWN] + [OWN] * FRESH_PROCESSES * len(VALIDATORS), "struck"),
        ([OWN] + [OTHER] * len(VALIDATORS), "not_audited"),
    ],
)
async def test_the_repeats_of_a_part_may_outlast_its_audit(
    part,  # noqa: F811
    autojump_clock,
    monkeypatch,
    answers,
    outcome,
):
    monkeypatch.setattr(part_audits, "time_to_check_s", lambda *_: 1.0)
    calculator = Scripted(*answers, on_fresh=lambda: autojump_clock.jump(2))
    served = {cid_of(blob): blob for blob in (parts.ROWS, parts.FAKED)}
    found = await parts.audit_part(calculator, part.spec, parts.FAKED, served, part.allowed)
    assert found == outcome


@pytest.mark.parametrize("is_repeatable", [True, False])
async def test_a_training_strikes_only_for_a_state_that_comes_again(is_repeatable):
    plan, first = small_plan(), right_states()[0]
    own = Answered(PartRepeated(first.outcome.is_last), (first.state,))
    again = own if is_repeatable else replace(own, blobs=(b"another state",))
    played = Played(training_world(), work=plan.trials[0].work)
    played.deliver(first.outcome, WRONG)
    await trainings.audit(played, plan.blobs, Scripted(own, *[again] * 3 * FRESH_PROCESSES))
    assert (played.record.part, len(played.record.struck)) == (is_repeatable, is_repeatable)


async def test_a_training_of_honest_workers_starts_no_process(monkeypatch):
    monkeypatch.setattr(f"{trainings.VERDICTS}.AUDITED_ONE_OF", 1)
    plan, first = small_plan(), right_states()[0]
    played = Played(training_world(), work=plan.trials[0].work)
    played.deliver(first.outcome, first.outcome)
    own = Answered(PartRepeated(first.outcome.is_last), (first.state,))
    await trainings.audit(played, plan.blobs, Scripted(own))
    assert (played.record.part, played.record.struck) == (1, ())


async def test_a_job_is_not_sealed_with_an_output_that_does_not_come_again(monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.STANDING_AUDITED_ONE_OF", 1)
    world = settled_world(WORKER_BOND)
    while not (held := [job for job in open_jobs(State(world.state)) if job.is_standing]):
        world.block()
    world.do((WORKERS[0], receipt_for(job_of(world, held[0].id), output=cid_of(b"delivered"))))
    world.block()
    own, other = (Answered(JobRepeated(cid_of(blob), ZERO_HASH)) for blob in (b"own", b"other"))
    with pytest.raises(Invalid, match="result_unrepeatable"):
        await AUDIT.perform(tools_with(Scripted(own, other), world), AuditDuty(held[0].id))
    calculator = Scripted(own, *[own] * FRESH_PROCESSES)
    assert await AUDIT.perform(tools_with(calculator, world), AuditDuty(held[0].id))
    assert not calculator.fresh


async def test_an_agent_is_found_false_only_by_an_answer_that_comes_again():
    async def find(dispute, *answers):
        tools = tools_with(Scripted(*answers))
        return await disputes._calculate(tools, dispute, Ping(), NO_INPUTS, 60)

    signed, own = (Answered(AnswerRepeated(AnswerFinding(it))) for it in (ZERO_HASH, None))
    dispute = Dispute(ZERO_HASH, 1, None, None, ZERO_HASH, DisputeStatus.OPEN, None)
    assert await find(dispute, signed) == signed.answer.finding
    assert await find(replace(dispute, is_trial=True), own) == own.answer.finding
    assert await find(dispute, own, own) == own.answer.finding
    with pytest.raises(Invalid, match="result_unrepeatable"):
        await find(dispute, own, signed)
