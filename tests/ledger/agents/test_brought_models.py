"""Agents that bring their model, and its trial. The world checks all coins in each block."""

from dataclasses import replace

import pytest

from p2p_aios.codec.versions import version_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.ledger.agents import disputes
from p2p_aios.ledger.agents.queries import AgentStatus
from p2p_aios.ledger.agents.records import DISPUTES_OPEN_MAX
from p2p_aios.types.agents import AgentModel, RetireAgent, WithdrawAgentBond
from p2p_aios.types.answers import AnswerFinding, DisputeStatus
from p2p_aios.types.engines import EngineId, EngineSpec
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.units import AIOS, ZERO_HASH
from tests.ledger.agents.entries import BOND, disputing, entry
from tests.ledger.agents.test_agents import EDITIONS, FALSE, TRUE, WAIT, judge, status, view
from tests.ledger.world import ALICE, BOB, PARAMS, World, cid

SPEC = EngineSpec(
    EngineId("predict/onnx", 1, 1), b"ceiling", (cid("document"), cid("graph")), None, 1
)
MODEL = AgentModel(sha256(b"model"), SPEC)
ENTRY = entry(ALICE, model=None, brought=MODEL)
LOADED = [AnswerFinding(MODEL.id)] * 3


def new_world(version=4):
    editions = [replace(e, version=version) if e.chapter == "agents" else e for e in EDITIONS]
    return World(replace(PARAMS, epoch_blocks=1200), chapters=tuple(editions))


def test_only_version_4_takes_a_brought_model():
    assert (version_of(entry(ALICE)), version_of(ENTRY)) == (2, 5)
    with pytest.raises(Invalid) as refusal:
        new_world(3).do((ALICE, ENTRY))
    assert refusal.value.code == "unknown_action"


@pytest.mark.parametrize(
    "changes",
    [
        {"model": 1},
        {"brought": replace(MODEL, spec=replace(SPEC, brought_mib=0))},
        {"channel": "loans"},
        {"brought": replace(MODEL, spec=replace(SPEC, blobs=(b"x" * 36,)))},
        {"brought": replace(MODEL, spec=replace(SPEC, engine=EngineId("<b>/onnx", 1, 1)))},
        {"brought": replace(MODEL, spec=replace(SPEC, blobs=()))},
        {"brought": replace(MODEL, spec=replace(SPEC, engine=EngineId("<b>", 1, 1)))},
        {"brought": replace(MODEL, spec=replace(SPEC, base=PretrainedBase("", ZERO_HASH, 1)))},
    ],
)
def test_a_brought_model_stands_alone(changes):
    assert new_world().do((ALICE, replace(ENTRY, **changes))) == ("agent_malformed",)


def test_without_a_bond_there_is_no_trial():
    world = new_world()
    world.last_id(ALICE, replace(ENTRY, bond=0))
    assert (view(world).record.trial, view(world).record.disputes) == (None, 0)


def test_the_bond_counts_after_the_trial_and_whatever_model_a_claim_names():
    world = new_world()
    before, dispute = world.balance(ALICE.address), disputing(world.chain_id, ALICE, model=77)
    trial = world.last_id(ALICE, ENTRY)
    assert before - world.balance(ALICE.address) > BOND + disputes.trial_price(PARAMS, ENTRY) > BOND
    assert (view(world).record.bond, view(world).record.trial) == (0, trial)
    assert world.do((BOB, dispute)) == ("agent_unbonded",)
    judge(world, trial, *LOADED)
    assert (view(world).record.bond, view(world).record.trial) == (BOND, None)
    judge(world, world.last_id(BOB, dispute), TRUE, TRUE, TRUE)
    assert view(world).record.bond == BOND
    id, before = world.last_id(BOB, dispute), world.balance(BOB.address)
    judge(world, id, FALSE, FALSE, FALSE)
    assert view(world).status is AgentStatus.SLASHED
    assert world.balance(BOB.address) == before + BOND // 2


@pytest.mark.parametrize("is_withheld", [False, True])
def test_a_failed_trial_ends_the_agent_and_returns_its_bond_once(monkeypatch, is_withheld):
    monkeypatch.setattr(disputes, "JURY_BLOCKS", 4)
    world = new_world()
    trial, before = world.last_id(ALICE, ENTRY), world.balance(ALICE.address)
    if is_withheld:
        world.blocks(6)
        judge(world, trial, *LOADED)
    else:
        judge(world, trial, *[AnswerFinding(None)] * 3)
    assert status(world, trial) is (DisputeStatus.EXPIRED if is_withheld else DisputeStatus.UPHELD)
    assert (view(world).status, view(world).record.locked) == (AgentStatus.RETIRED, 0)
    assert world.balance(ALICE.address) == before + BOND
    assert world.do((ALICE, WithdrawAgentBond(1))) == ("agent_unbonded",)
    assert world.do((ALICE, ENTRY)) == ("ok",)


def test_an_agent_that_retires_in_its_trial_waits_for_the_end():
    world, take = new_world(), (ALICE, WithdrawAgentBond(1))
    trial = world.last_id(ALICE, ENTRY)
    world.last_id(ALICE, RetireAgent(1))
    world.blocks(WAIT + 1)
    assert world.do(take) == ("agent_bond_locked",)
    judge(world, trial, *LOADED)
    assert world.do(take) == ("ok",)


def test_trials_leave_room_for_disputes():
    world = new_world()
    judge(world, world.last_id(ALICE, ENTRY), *LOADED)
    entries = [replace(ENTRY, name=f"a{n}", bond=AIOS) for n in range(DISPUTES_OPEN_MAX // 2 + 1)]
    assert [world.do((ALICE, own))[0] for own in entries][-2:] == ["ok", "disputes_full"]
    assert world.do((BOB, disputing(world.chain_id, ALICE))) == ("ok",)
