"""The registry of agents, deposits and disputes. The world checks all coins in each block."""

from dataclasses import replace
from random import Random

import pytest

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.ledger.agents import disputes, queries
from p2p_aios.ledger.agents.queries import AgentStatus
from p2p_aios.ledger.agents.records import DISPUTED_QUESTIONS, DISPUTES_OPEN_MAX
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.jury import answer_seal
from p2p_aios.ledger.state import State
from p2p_aios.types import agents
from p2p_aios.types.answers import (
    INPUT_BYTES_MAX,
    LONG_INPUT_BYTES_MAX,
    AnswerFinding,
    DisputeStatus,
    ReportDispute,
    SealDispute,
    Skill,
)
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.types.proposals import RollBackModel
from p2p_aios.units import AIOS, ZERO_HASH
from tests.ledger.agents.entries import BOND, LISTING, OUTPUT, PRICE, collection, disputing, entry
from tests.ledger.fairness.test_standards import FAIR, MODEL
from tests.ledger.governance.test_changes import OPEN, audited, promote
from tests.ledger.learning.test_version_2 import UPDATES
from tests.ledger.world import ALICE, BOB, PARAMS, VALIDATORS, World, make_task

LEASE, WAIT = 20, 24
TERMS = schema.encode(agents.AgentParameters(LEASE, WAIT))
EDITIONS = tuple(
    replace(e, parameters=TERMS) if e.chapter == "agents" else e for e in FIRST_EDITIONS
)
TORCH = ModelSpec(ModelKind.TORCH, (64, 10), module="nets:Net", size=100)
TRUE, FALSE = AnswerFinding(OUTPUT), AnswerFinding(ZERO_HASH)


def trained(editions=EDITIONS, **changes):
    """Model 1 was trained, and model 2 imported."""
    world = World(replace(PARAMS, epoch_blocks=1200), chapters=editions)
    world.register_workers()
    task = world.last_id(ALICE, make_task(rounds=1, **changes))
    world.block()
    world.train(task, 0, UPDATES)
    world.settle(task)
    world.block()
    world.last_id(ALICE, MODEL)
    return world


@pytest.fixture
def world():
    world = trained()
    world.last_id(ALICE, entry(ALICE))
    return world


def view(world, number=1):
    return queries.get_agent.answer(world.state, PARAMS, queries.GetAgent(number))


def deposit(world):
    return queries.get_deposit.answer(world.state, PARAMS, queries.GetDeposit(1, BOB.address))


def status(world, id):
    return queries.get_dispute.answer(world.state, PARAMS, queries.GetDispute(id)).status


def judge(world, id, *findings):
    seats = list(zip(VALIDATORS, findings, strict=False))
    seals = [(v, answer_seal(world.chain_id, id, v.address, own, ZERO_HASH)) for v, own in seats]
    world.block(*(world.free(v, SealDispute(id, seal)) for v, seal in seals))
    world.block(*(world.free(v, ReportDispute(id, own, ZERO_HASH)) for v, own in seats))


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({}, "agent_exists"),
        ({"name": "Loans"}, "name_malformed"),
        ({"public_key": BOB.public_key}, "agent_malformed"),
        ({"channel": "loans"}, "agent_malformed"),
        ({"model": None}, "agent_malformed"),
        ({"listing": replace(LISTING, endpoint="javascript:alert(1)")}, "agent_malformed"),
        ({"listing": replace(LISTING, endpoint="http://a:b@hub")}, "agent_malformed"),
        ({"model": 9}, "unknown_model"),
        ({"model": None, "channel": "loans"}, "unknown_channel"),
        ({"model": 2}, "bond_impossible"),
        ({"name": "rich", "bond": 10**6 * AIOS}, "funds_insufficient"),
        ({"name": "free", "model": 2, "bond": 0}, "ok"),
    ],
)
def test_registration(world, changes, code):
    assert world.do((ALICE, entry(ALICE, **changes))) == (code,)


def test_only_an_exact_model_carries_a_bond():
    world = trained(model=TORCH)
    assert world.do((ALICE, entry(ALICE))) == ("bond_impossible",)
    assert world.do((ALICE, entry(ALICE, bond=0))) == ("ok",)


def test_an_agent_is_dead_without_renewal_and_comes_back(world):
    world.blocks(LEASE)
    assert view(world).status is AgentStatus.ALIVE
    moved = agents.RenewAgent(1, replace(LISTING, endpoint="http://[::1]:1/hub"))
    assert world.do((BOB, moved)) == ("not_agent_owner",)
    assert view(world).status is AgentStatus.DEAD
    assert world.do((ALICE, moved)) == ("ok",)
    assert (view(world).status, view(world).record.spec.listing) == (1, moved.listing)


def test_a_bond_leaves_only_after_the_time_for_disputes_and_after_open_ones(world):
    take, dispute = (ALICE, agents.WithdrawAgentBond(1)), disputing(world.chain_id, ALICE)
    assert world.do(take) == ("agent_bond_locked",)
    world.last_id(ALICE, agents.RetireAgent(1))
    assert world.do((ALICE, agents.RenewAgent(1, LISTING))) == ("agent_ended",)
    world.blocks(WAIT - 3)
    assert world.do(take) == ("agent_bond_locked",)
    last = world.last_id(BOB, dispute)
    assert world.do(take, (BOB, dispute)) == ("agent_bond_locked", "agent_unbonded")
    judge(world, last, TRUE, TRUE, TRUE)
    assert status(world, last) is DisputeStatus.DISMISSED
    assert world.do(take) == ("ok",)
    assert world.found(agents.AgentBondWithdrawn)[0].bond == BOND
    assert world.do(take) == ("agent_unbonded",)
    world.last_id(ALICE, entry(ALICE))
    again = queries.find_agent.answer(
        world.state, PARAMS, queries.FindAgent(ALICE.address, "loans")
    )
    listed = queries.list_agents.answer(world.state, PARAMS, queries.ListAgents())
    assert listed == (again, view(world))
    assert [own.status for own in listed] == [AgentStatus.ALIVE, AgentStatus.RETIRED]


@pytest.mark.parametrize("finding", [FALSE, AnswerFinding(None)])
def test_a_false_answer_costs_the_bond_once(world, finding):
    first, second = (world.last_id(BOB, disputing(world.chain_id, ALICE)) for _ in range(2))
    before = world.balance(BOB.address)
    judge(world, first, finding, TRUE, finding, finding)
    judge(world, second, finding, finding, finding)
    assert {status(world, first), status(world, second)} == {DisputeStatus.UPHELD}
    assert world.balance(BOB.address) - before == BOND // 2
    record = view(world).record
    assert (record.bond, record.lost, record.disputes) == (0, first, 0)
    assert view(world).status is AgentStatus.SLASHED


def test_without_a_quorum_in_time_the_bond_stays(world, monkeypatch):
    monkeypatch.setattr(disputes, "JURY_BLOCKS", 5)
    split, late = (world.last_id(BOB, disputing(world.chain_id, ALICE)) for _ in range(2))
    judge(world, split, FALSE, FALSE, TRUE, TRUE)
    world.blocks(5)
    judge(world, late, FALSE, FALSE, FALSE)
    assert {status(world, split), status(world, late)} == {DisputeStatus.EXPIRED}
    assert (view(world).record.bond, view(world).record.disputes) == (BOND, 0)


def test_only_what_the_agent_has_signed_can_be_disputed(world):
    chain, signed = world.chain_id, disputing(world.chain_id, ALICE)
    for action, code in (
        (disputing(chain, BOB), "receipt_forged"),
        (disputing(ZERO_HASH, ALICE), "receipt_forged"),
        (replace(signed, input=b"{}"), "receipt_forged"),
        (replace(signed, claim=replace(signed.claim, output=ZERO_HASH)), "receipt_forged"),
        (disputing(chain, ALICE, agent=None), "agent_unbonded"),
        (disputing(chain, ALICE, agent=7), "unknown_agent"),
    ):
        assert world.do((BOB, action)) == (code,)


def test_an_agent_is_held_to_its_model_whatever_it_names(world):
    id = world.last_id(BOB, disputing(world.chain_id, ALICE, model=2))
    assert queries.get_dispute.answer(world.state, PARAMS, queries.GetDispute(id)).model == 1


def test_the_longest_input_of_version_2_can_be_disputed(world, monkeypatch):
    monkeypatch.setattr("tests.ledger.world.FEE_BYTES", 64 << 10)
    input = b"x" * LONG_INPUT_BYTES_MAX
    largest = dict.fromkeys(("model", "seed", "height"), 2**40) | {"name": "n" * 64}
    largest |= {"task": ZERO_HASH, "base": PretrainedBase("n" * 240, ZERO_HASH, 2**48)}
    action = disputing(world.chain_id, ALICE, rules=2, input=sha256(input), **largest)
    action = replace(action, input=input[:INPUT_BYTES_MAX], rest=input[INPUT_BYTES_MAX:])
    assert world.do((BOB, replace(action, rest=b"x"))) == ("receipt_forged",)
    id = world.last_id(BOB, action)
    kept = State(world.state).require(DISPUTED_QUESTIONS, id)
    assert (kept.question.version, kept.question.input + kept.rest) == (2, input)
    judge(world, id, FALSE, FALSE, FALSE)
    assert status(world, id) is DisputeStatus.UPHELD


@pytest.mark.parametrize(
    ("version", "changes"),
    [
        (1, {"rules": 2}),
        (1, {"skill": Skill.COMPLETE}),
        (2, {"rules": 3}),
        (2, {"skill": Skill.RERANK}),
        (2, {"steps": bytes(32)}),
        (3, {"rules": 4}),
    ],
)
def test_an_older_version_refuses_the_block_of_a_newer_dispute(version, changes, world):
    assert world.do((BOB, disputing(world.chain_id, ALICE, **changes))) == ("ok",)
    older = (replace(e, version=version) if e.chapter == "agents" else e for e in EDITIONS)
    world = trained(tuple(older))
    world.last_id(ALICE, entry(ALICE))
    assert world.do((BOB, disputing(world.chain_id, ALICE))) == ("ok",)
    with pytest.raises(Invalid, match="unknown_action"):
        world.do((BOB, disputing(world.chain_id, ALICE, **changes)))


def test_open_disputes_are_limited(world):
    world.audit_each_block = False
    action = disputing(world.chain_id, ALICE)
    codes = [world.do((BOB, action))[0] for _ in range(DISPUTES_OPEN_MAX + 1)]
    assert codes == ["ok"] * DISPUTES_OPEN_MAX + ["disputes_full"]


def test_an_agent_follows_its_channel():
    world = audited(FAIR, FAIR)
    world.enact(OPEN)
    world.last_id(ALICE, entry(ALICE, model=None, channel="loans"))
    models = [view(world).model]
    for change in (promote(1), promote(2), RollBackModel("loans")):
        world.enact(change)
        models.append(view(world).model)
    assert models == [None, 1, 2, 1]
    rolled_back = world.last_id(BOB, disputing(world.chain_id, ALICE, model=2))
    assert status(world, rolled_back) is DisputeStatus.OPEN


@pytest.mark.parametrize("model", [None, 2, 9])
def test_naming_a_model_that_the_channel_never_had_costs_the_bond_at_once(model):
    world = audited(FAIR)
    world.enact(OPEN, promote(1))
    world.last_id(ALICE, entry(ALICE, model=None, channel="loans"))
    id = world.last_id(BOB, disputing(world.chain_id, ALICE, model=model))
    assert (status(world, id), view(world).status) == (DisputeStatus.UPHELD, AgentStatus.SLASHED)
    assert world.do((VALIDATORS[0], SealDispute(id, ZERO_HASH))) == ("not_on_panel",)


def test_a_deposit_pays_each_voucher_once_and_leaves_late(world):
    chain, take = world.chain_id, (BOB, agents.WithdrawDeposit(1))
    assert world.do((ALICE, collection(chain, BOB, PRICE))) == ("unknown_deposit",)
    assert world.do((BOB, agents.FundDeposit(1, 0))) == ("deposit_malformed",)
    world.last_id(BOB, agents.FundDeposit(1, 10 * PRICE))
    assert world.do(take) == ("deposit_locked",)
    raised = replace(collection(chain, BOB, PRICE).voucher, total=9 * PRICE)
    for forged in (agents.CollectVoucher(raised), collection(ZERO_HASH, BOB, PRICE)):
        assert world.do((ALICE, forged)) == ("voucher_forged",)
    world.last_id(BOB, agents.CloseDeposit(1))
    world.blocks(WAIT - 1)
    assert world.do(take, (ALICE, collection(chain, BOB, 3 * PRICE))) == ("deposit_locked", "ok")
    assert world.do(take) == ("ok",)
    assert world.found(agents.DepositWithdrawn)[0].amount == 7 * PRICE
    world.last_id(BOB, agents.FundDeposit(1, 2 * PRICE))
    assert world.do((ALICE, collection(chain, BOB, 3 * PRICE))) == ("voucher_spent",)
    world.last_id(ALICE, collection(chain, BOB, 9 * PRICE))
    assert (deposit(world).balance, deposit(world).collected) == (0, 5 * PRICE)


@pytest.mark.parametrize("seed", range(3))
def test_an_agent_never_gets_more_than_the_highest_voucher(world, seed):
    chance, highest, paid = Random(seed), 0, 0
    for _ in range(80):
        total = chance.randrange(1, highest + 3 * PRICE)
        actions = (
            agents.FundDeposit(1, chance.randrange(4 * PRICE)),
            agents.CloseDeposit(1),
            agents.WithdrawDeposit(1),
            collection(world.chain_id, BOB, total),
        )
        world.do((BOB, action := chance.choice(actions)))
        highest = max(highest, total * isinstance(action, agents.CollectVoucher))
        paid += sum(event.amount for event in world.found(agents.VoucherCollected))
        world.blocks(chance.choice((0, 0, 9)))
        assert paid <= highest
    assert 0 < paid == deposit(world).collected
