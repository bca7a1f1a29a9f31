"""Demands and accusations of confidential parts, and the cheats that they stop."""

from dataclasses import replace

import pytest

from p2p_aios.ledger.compute.confidential.disputes import open_disputes
from p2p_aios.ledger.compute.confidential.records import accusation_of
from p2p_aios.ledger.compute.records import WORKER_INDEX
from p2p_aios.ledger.scores.chapter import SCORES
from p2p_aios.ledger.state import State
from p2p_aios.trie.roots import is_weighed
from p2p_aios.types.audit import OUTPUT_LATE, WorkerStruck
from p2p_aios.types.compute import (
    JobRefunded,
    RetireWorker,
)
from p2p_aios.types.confidential import (
    DisputePart,
    PayParts,
    WorkerContact,
    WorkerFined,
)
from tests.ledger.compute import trainings
from tests.ledger.compute.confidential import (
    STAGE_BLOCKS,
    WORKER,
    Market,
    accusing,
    contact_offer,
    shorten_stages,
)
from tests.ledger.compute.test_batch_parts import (
    FIRST,
    PRICE,
    RIGHT,
    UNABLE,
    WITHHELD,
    WRONG,
    deliver,
    part_order,
)
from tests.ledger.world import ALICE, BOB, PARAMS, VALIDATORS, WORKER_BOND


@pytest.fixture(autouse=True)
def short_stages(monkeypatch):
    shorten_stages(monkeypatch)


@pytest.mark.parametrize(
    ("dispute", "findings", "waits", "outcome", "lost"),
    [
        (Market.accuse, (WRONG, RIGHT, RIGHT, RIGHT), False, "SETTLED", 0),
        (Market.accuse, (WRONG, WRONG, RIGHT, WRONG), False, "REFUNDED output_wrong", WORKER_BOND),
        (Market.accuse, (WRONG, WRONG, RIGHT, UNABLE), False, "REFUNDED output_doubted", 0),
        (Market.accuse, (UNABLE, UNABLE, WRONG, WRONG), False, "REFUNDED output_doubted", 0),
        (Market.accuse, (WRONG, WRONG), True, "REFUNDED output_doubted", 0),
        (Market.accuse, (WRONG,), True, "SETTLED not_audited", 0),
        (Market.demand, (RIGHT,) * 4, False, "SERVED", 0),
        (Market.demand, (UNABLE,) * 4, False, "SERVED", 0),
        (Market.demand, (OUTPUT_LATE,) * 4, False, "REFUNDED output_withheld", 0),
        (Market.demand, (OUTPUT_LATE, WITHHELD), True, "REFUNDED output_withheld", 0),
        (Market.demand, (WITHHELD,), True, "SERVED", 0),
        (Market.demand, (WITHHELD,) * 2, True, "REFUNDED output_withheld", 0),
        (Market.demand, (WITHHELD, RIGHT) * 2, False, "REFUNDED output_withheld", 0),
        (Market.demand, (WITHHELD,) * 4, False, "REFUNDED output_withheld", PRICE),
    ],
)
def test_what_the_reports_decide(dispute, findings, waits, outcome, lost):
    world = Market()
    id = world.delivered()
    dispute(world, id, *findings)
    assert open_disputes(State(world.state)) == ([world.audit(id)] if waits else [])
    if waits:
        world.pass_deadline(id)
    assert world.outcome(id) == outcome
    assert WORKER_BOND - (world.worker.bond if world.worker else 0) == lost
    world.pass_deadline(id)
    assert not world.leftovers()


def test_the_buyer_accuses_falsely():
    world = Market()
    id = world.delivered()
    worker, balance = world.worker, world.balance(FIRST)
    world.accuse(id, RIGHT, RIGHT, RIGHT)
    assert (world.worker, world.balance(FIRST)) == (worker, balance + PRICE)
    assert world.refusal(ALICE, accusing(id)) == "job_closed"


@pytest.mark.parametrize("findings", [(UNABLE,) * 4, (WITHHELD,) * 4, ()])
def test_the_buyer_hides_rows_or_keys_in_a_dispute(findings):
    world = Market()
    id = world.delivered()
    world.accuse(id, *findings)
    world.pass_deadline(id)
    assert (world.outcome(id), world.worker.bond) == ("SETTLED not_audited", WORKER_BOND)


def test_the_worker_returns_rubbish_and_retires():
    world = Market()
    wrong, unchecked, demanded = (world.delivered() for _ in range(3))
    world.demand(demanded)
    public, assigned = world.last_id(BOB, part_order(window_blocks=9)), world.order()
    world.last_id(WORKER, RetireWorker())
    world.accuse(wrong, WRONG, WRONG, WRONG)
    assert world.found(WorkerStruck) == [WorkerStruck(wrong, FIRST, WORKER_BOND)]
    for id in (wrong, unchecked, demanded, assigned):
        assert (world.outcome(id), world.view(id).struck) == ("REFUNDED output_wrong", (FIRST,))
    assert (world.outcome(public), world.worker) == ("QUEUED", None)
    world.report(demanded, WITHHELD, WITHHELD, WITHHELD)
    assert not world.found(JobRefunded)


def test_the_worker_hides_a_false_output_from_validators():
    world = Market()
    id = world.delivered()
    world.last_id(ALICE, accusing(id, node="/p2p/buyer"))
    assert accusation_of(State(world.state), id).node == "/p2p/buyer"
    world.report(id, WRONG, WRONG, WRONG)
    assert world.worker is accusation_of(State(world.state), id) is None


def test_the_worker_signs_for_nothing_hoping_that_the_buyer_is_away():
    world, half = Market(capacity=1), WORKER_BOND // 2
    ids = [world.delivered(payment=half) for _ in range(3)]
    world.demand(ids[0])
    balance = world.balance(ALICE.address)
    world.report(ids[0], *[WITHHELD] * 3)
    assert world.found(WorkerFined) == [WorkerFined(ids[0], FIRST, half)]
    assert world.balance(ALICE.address) == balance + half
    assert State(world.state).require(WORKER_INDEX).places[0].bond == world.worker.bond == half
    world.demand(ids[1], *[WITHHELD] * 3)
    assert set(map(world.outcome, ids)) == {"REFUNDED output_withheld"}
    assert world.worker is None


def test_a_fined_worker_can_name_another_node_with_the_rest_of_its_bond():
    world = Market()
    world.demand(world.delivered(), *[WITHHELD] * 3)
    moved = contact_offer(
        bond=WORKER_BOND - PRICE, contact=WorkerContact(WORKER.public_key, "/p2p/other")
    )
    assert world.refusal(WORKER, replace(moved, bond=moved.bond - 1)) == "bond_too_low"
    world.last_id(WORKER, moved)
    world.last_id(WORKER, RetireWorker())
    assert world.refusal(WORKER, moved) == "bond_too_low"


def test_somebody_farms_pash_or_influence_with_its_own_orders():
    busy, idle = (Market(params=replace(PARAMS, epoch_blocks=100)) for _ in range(2))
    busy.last_id(ALICE, PayParts((busy.delivered(),)))
    id = busy.delivered()
    busy.demand(id, *[RIGHT] * 4)
    busy.accuse(id, *[RIGHT] * 4)
    idle.blocks(busy.height - idle.height)
    changed = {key for key, _ in busy.state.items() ^ idle.state.items()}
    assert not any(map(is_weighed, changed))
    assert not {key[:1] for key in changed} & {table.prefix for table in SCORES.tables}


def test_a_wrong_public_part_refunds_the_confidential_ones():
    world = Market()
    id = world.delivered()
    world.say(deliver(world, world.last_id(BOB, part_order())).report(WRONG), 0, 1, 2)
    assert (world.outcome(id), world.worker) == ("REFUNDED output_wrong", None)


def test_a_wrong_training_refunds_the_confidential_parts():
    world = Market(2)
    played = trainings.Played(world)
    played.deliver(trainings.right(0), trainings.WRONG)
    honest, lying = (world.delivered(worker=worker) for worker in played.workers)
    played.report(trainings.right(0))
    world.block()
    assert (world.outcome(honest), world.outcome(lying)) == ("CHECKING", "REFUNDED output_wrong")


def test_a_demand_comes_once_and_its_reports_do_not_count_in_an_accusation():
    world = Market()
    id = world.delivered()
    world.demand(id)
    assert world.refusal(ALICE, accusing(id)) == "part_disputed"
    served = world.audit(id).report(RIGHT)
    world.say(served, 0, 1, 2)
    assert world.view(id).check.until == world.height + STAGE_BLOCKS
    assert world.refusal(ALICE, DisputePart(id, None)) == "part_disputed"
    world.accuse(id)
    assert {world.refusal(validator, served) for validator in VALIDATORS} == {"unknown_audit"}


def test_paying_ends_a_demand_but_no_accusation():
    world = Market()
    demanded, accused = world.delivered(), world.delivered()
    world.demand(demanded)
    world.accuse(accused)
    world.last_id(ALICE, PayParts((demanded, accused)))
    world.report(demanded, *[WITHHELD] * 4)
    assert (world.outcome(demanded), world.outcome(accused)) == ("SETTLED", "ACCUSED")
    assert world.worker.bond == WORKER_BOND


def test_an_accusation_holds_after_the_end_of_its_epoch_and_in_the_last_block():
    world = Market()
    id = world.delivered()
    signed = world.transaction(ALICE, accusing(id))
    world.blocks(STAGE_BLOCKS - 1)
    assert world.context().epoch == 1
    world.block(signed)
    assert world.audit(id).panel == 0
    world.report(id, *[WRONG] * 3)
    assert world.outcome(id) == "REFUNDED output_wrong"


def test_a_hopeless_accusation_costs_no_fee():
    world = Market(params=replace(PARAMS, transaction_lifetime_blocks=100))
    world.blocks(110)
    id, now = world.delivered(), world.context().epoch
    for action, code in (
        (accusing(id, panel=0), "panel_not_current"),
        (accusing(id, panel=now + 2), "panel_not_current"),
        (accusing(id, panel=now, row=100), "accusation_malformed"),
        (accusing(id, panel=now, keys=(bytes(145),)), "accusation_malformed"),
        (accusing(id, panel=now, node="here"), "node_address_malformed"),
    ):
        assert world.refusal(ALICE, action) == code
        assert world.do((ALICE, action)) == (code,)


def test_disputes_and_audits_do_not_displace_each_other(monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.AUDITS_OPEN_MAX", 1)
    world = Market()
    world.accuse(cheap := world.delivered(payment=1))
    deliver(world, public := world.last_id(BOB, part_order()))
    world.accuse(dear := world.delivered(payment=2 * PRICE))
    assert [*map(world.outcome, (cheap, public, dear))] == ["ACCUSED", "DELIVERED", "ACCUSED"]
