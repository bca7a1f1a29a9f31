"""What a release has calculated beside its blocks, today's program calculates in the same way.

A replay takes the results of panels and juries as they are. But validators of both programs must
agree on new ones, and anybody can check the old ones.
"""

import pytest

from compute.verify.audits import verify_audit
from compute.verify.rounds import verify_settled_round
from p2p_aios.ledger.agents.records import DISPUTES, require_agent
from p2p_aios.ledger.learning.queries import get_round, get_task
from p2p_aios.types.answers import DisputeEnded, DisputeStatus
from p2p_aios.types.learning import Reason
from p2p_aios.types.learning_events import RoundSettled
from p2p_aios.types.standards import AuditEnded
from tests.releases.freezing.agents import find_answer
from tests.releases.freezing.answers import add_up_fees, answer, read_events
from tests.releases.freezing.engines import find_brought_answer
from tests.releases.freezing.frozen import LATER_RELEASES, thaw
from tests.releases.packing import missing

pytestmark = pytest.mark.xdist_group("stored results")


@pytest.fixture(params=LATER_RELEASES, scope="module")
def frozen(request, tmp_path_factory):
    return thaw(tmp_path_factory.mktemp("frozen"), request.param)


class Reading:
    """Reads a stage as a client reads a node."""

    def __init__(self, stage):
        self.stage = stage

    async def read(self, query, asked):
        return query.answer(self.stage.reader, self.stage.chain.params, asked)

    async def task(self, id):
        return self.stage.ask(get_task, id)

    async def round(self, task, number):
        return self.stage.ask(get_round, task, number)

    async def get_blob(self, cid):
        return self.stage.blobs.get(cid)


async def test_every_settled_round_gives_its_result_again(frozen):
    async with frozen.scripted() as stage:
        repeated = {
            (e.task.hex(), e.round): await verify_settled_round(Reading(stage), e.task, e.round)
            for e in read_events(stage, RoundSettled)
        }
    assert {place: one.differences for place, one in repeated.items() if one.differences} == {}
    assert {one.sums for one in repeated.values()} == {None, 1, 2}
    reasons = {reason for one in repeated.values() if one.result for reason in one.result.reasons}
    assert {Reason.EARNED, Reason.LEFT_OUT, Reason.SUM_HIDDEN, Reason.SUM_GARBAGE} <= reasons


async def test_every_audit_gives_its_finding_again(frozen):
    async with frozen.scripted() as stage:
        settled = (ended for ended in read_events(stage, AuditEnded) if ended.is_settled)
        repeated = [await verify_audit(Reading(stage), e.model, e.standard) for e in settled]
    assert {audit.differences for audit in repeated} == {()}
    assert {audit.verdict.finding.unfit for audit in repeated} == {None, "column_missing"}


async def test_an_honest_answer_would_not_cost_its_bond(frozen):
    async with frozen.scripted() as stage:
        (dispute,) = (one for one in list_dismissed(stage) if one.model is not None)
        assert find_answer(stage, dispute.model).output == dispute.output


@pytest.mark.parametrize("frozen", ["4f8ecd7"], indirect=True)
async def test_an_honest_answer_of_a_brought_model_would_not_cost_its_bond(frozen):
    async with frozen.scripted() as stage:
        (dispute,) = (one for one in list_dismissed(stage) if one.brought and not one.is_trial)
        model = require_agent(stage.state, dispute.agent).spec.brought
        assert find_brought_answer(stage, model).output == dispute.output


def list_dismissed(stage):
    ended = (stage.state.require(DISPUTES, one.dispute) for one in read_events(stage, DisputeEnded))
    return [dispute for dispute in ended if dispute.status is DisputeStatus.DISMISSED]


async def test_every_query_gives_its_answers_to_a_client_of_the_release(frozen):
    told = frozen.answers
    async with frozen.scripted() as stage:
        for name, answered in told["queries"].items():
            assert answered, f"the story leaves nothing to ask {name}"
            for question, view in answered:
                assert answer(stage, name, question, told["schema"]) == view, (name, question)


async def test_every_rule_keeps_its_fee(frozen):
    fees = frozen.answers["fees"]
    assert {name.split()[-1] for name in fees} == set(frozen.facts["actions"])
    async with frozen.scripted() as stage:
        assert missing(fees, add_up_fees(stage)) == []
