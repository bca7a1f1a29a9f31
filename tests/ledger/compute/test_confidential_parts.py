"""Confidential parts without a dispute: offers, orders, places, bonds and payment."""

from dataclasses import replace

import pytest

from p2p_aios.codec import cbor, schema
from p2p_aios.codec.cid import DAG_CBOR, DAG_PB, cid_of, fragment_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.audits import AUDIT_INDEX
from p2p_aios.ledger.compute.blobs import PART_KEEPER
from p2p_aios.ledger.compute.confidential.records import contact_of
from p2p_aios.ledger.compute.records import JOB_INDEX, WORKER_INDEX
from p2p_aios.ledger.lookup import list_open_jobs
from p2p_aios.ledger.state import State
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.compute import (
    CancelJob,
    DeclineJob,
    DeclineReason,
    JobSettled,
    ReportWorker,
    RetireWorker,
    WorkerCondition,
)
from p2p_aios.types.confidential import (
    UNPAID_MAX,
    DisputePart,
    PayParts,
    WorkerContact,
)
from p2p_aios.units import ZERO_HASH
from tests.ledger.compute import trainings
from tests.ledger.compute.confidential import (
    BARE,
    NODE,
    STAGE_BLOCKS,
    WORKER,
    Market,
    accusing,
    contact_offer,
    order_for,
    shorten_stages,
)
from tests.ledger.compute.test_batch_parts import (
    BASE,
    FIRST,
    PRICE,
    SECOND,
    part_order,
)
from tests.ledger.compute.test_engines import SPEC, TOY, offers_of
from tests.ledger.compute.test_jobs import job_of, receipt_for
from tests.ledger.membership.test_private import with_sites
from tests.ledger.world import ALICE, BOB, PARAMS, WORKER_BOND, WORKERS


@pytest.fixture(autouse=True)
def short_stages(monkeypatch):
    shorten_stages(monkeypatch)


def test_a_part_goes_to_its_worker_at_once_and_its_buyer_pays():
    world = Market(3)
    id = world.order()
    assert (world.worker.parts, world.worker.held, world.listed()) == ((id,), 1, {id})
    assert [job.id for job in list_open_jobs(world.state)] == [id]
    receipt = receipt_for(job_of(world, id))
    assert world.refusal(WORKERS[1], receipt) == "receipt_wrong_worker"
    world.last_id(WORKER, receipt)
    assert (world.outcome(id), world.worker.parts, world.listed()) == ("CHECKING", (), {id})
    (offer,) = (offer for offer in offers_of(world).workers if offer.address == FIRST)
    assert (offer.held, offer.unpaid, offer.bond, offer.contact.node) == (0, 1, WORKER_BOND, NODE)
    before = world.balance(FIRST)
    world.last_id(ALICE, PayParts((id, id)))
    assert (world.outcome(id), world.balance(FIRST)) == ("SETTLED", before + PRICE)
    assert not world.leftovers()


def test_the_happy_path_changes_no_index_and_lets_no_block_look_for_workers():
    world = Market()
    order = world.transaction(ALICE, order_for())
    written = set(world.block(order).writes)
    for step in ((WORKER, receipt_for(job_of(world, order.id))), (ALICE, PayParts((order.id,)))):
        assert not world.chain.is_hiring
        written |= set(world.block(world.transaction(*step)).writes)
    assert not world.chain.is_hiring
    assert not written & {JOB_INDEX.prefix, AUDIT_INDEX.prefix, WORKER_INDEX.prefix}


def test_a_contact_has_the_key_of_its_sender_and_a_well_formed_node():
    world = Market(0)
    assert world.refusal(WORKER, contact_offer(BOB)) == "contact_wrong_key"
    for node in ("x", "/ip4/127.0.0.1/tcp/1", "/p2p/", NODE + "\n", "/unix/a/p2p/b", "/p2p/\x1b"):
        offer = contact_offer(contact=WorkerContact(WORKER.public_key, node))
        assert world.refusal(WORKER, offer) == "node_address_malformed"
    for node in ("/p2p/16U", "/ip6/::1/tcp/1/p2p/16U", "/dns4/a-b.example/tcp/9645/p2p/16U"):
        world.last_id(WORKER, contact_offer(contact=WorkerContact(WORKER.public_key, node)))
        assert contact_of(State(world.state), FIRST).node == node


def test_a_hopeless_order_costs_no_fee():
    world = Market()
    world.last_id(WORKERS[1], contact_offer(contact=None))
    for order, code in (
        (order_for(BOB.address), "worker_unfit"),
        (order_for(SECOND), "worker_unfit"),
        (order_for(avoided=(FIRST,)), "worker_unfit"),
        (order_for(payment=WORKER_BOND // 8 + 1), "worker_unfit"),
        (order_for(spec=replace(BARE, engine=replace(TOY, task_version=3))), "worker_unfit"),
        (order_for(spec=replace(BARE, base=replace(BASE, parameters=1001))), "worker_unfit"),
        (order_for(spec=SPEC), "arguments_malformed"),
        (order_for(node="here"), "node_address_malformed"),
        (order_for(surcharge=1), "surcharge_without_draw"),
    ):
        assert world.refusal(ALICE, order) == code
        assert world.do((ALICE, order)) == (code,)


def test_the_buyer_pays_less_than_the_workers_fees():
    world = Market(price_min=PRICE)
    assert world.refusal(ALICE, order_for(payment=PRICE - 1)) == "worker_unfit"
    assert world.outcome(world.order()) == "ASSIGNED"


@pytest.mark.parametrize("code", ["deadline_missed", "job_declined"])
def test_the_buyer_sends_rubbish_or_a_useless_key(code):
    world = Market(2)
    before, id = world.worker, world.order()
    if code == "job_declined":
        world.block(world.free(WORKER, DeclineJob(id, 0, DeclineReason.CANNOT_RUN)))
        assert world.view(id).declined[0].worker == FIRST
    else:
        world.pass_deadline(id)
    assert (world.outcome(id), world.worker, world.leftovers()) == (f"REFUNDED {code}", before, [])
    assert {offer.condition for offer in offers_of(world).workers} == {WorkerCondition.READY}


def test_the_buyer_never_pays():
    world = Market()
    id = world.delivered()
    world.blocks(STAGE_BLOCKS)
    assert world.view(id).check.until == world.height
    assert world.refusal(ALICE, accusing(id)) == "job_closed"
    assert world.do((ALICE, PayParts((id,)))) == ("ok",)
    assert [event.paid for event in world.found(JobSettled)] == [PRICE]
    assert (world.outcome(id), world.leftovers()) == ("SETTLED not_checked", [])


def test_only_the_buyer_pays_and_only_delivered_confidential_parts():
    world = Market()
    id, early, public = world.delivered(), world.order(), world.last_id(ALICE, part_order())
    for make in (lambda job: PayParts((job,)), accusing):
        assert world.refusal(WORKER, make(id)) == "not_submitter"
        assert world.refusal(ALICE, make(ZERO_HASH)) == "unknown_job"
        assert world.refusal(ALICE, make(early)) == "part_not_delivered"
        assert world.refusal(ALICE, make(public)) == "not_confidential"
    world.last_id(ALICE, PayParts((id,)))
    assert world.refusal(ALICE, PayParts((id,))) == "job_closed"


def test_cancelling_takes_no_delivered_work_from_a_worker():
    world = Market(capacity=1)
    delivered, assigned, waiting = world.delivered(), world.order(), world.order()
    world.in_one_block(ALICE, map(CancelJob, (delivered, assigned, waiting)))
    assert world.outcome(assigned) == "ASSIGNED job_cancelled"
    world.pass_deadline(delivered)
    assert world.outcome(assigned) == world.outcome(waiting) == "REFUNDED job_cancelled"
    assert world.outcome(delivered) == "SETTLED not_checked"


def test_a_worker_that_stops_gives_up_only_its_assigned_parts():
    world = Market()
    delivered, assigned = world.delivered(), world.order()
    world.last_id(WORKER, ReportWorker(is_running=False))
    world.block()
    assert world.outcome(assigned) == "REFUNDED deadline_missed"
    assert world.outcome(delivered) == "CHECKING"
    assert world.refusal(ALICE, order_for()) == "worker_unfit"


def test_a_block_refunds_only_so_many_parts_of_stopped_workers(monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.presence.DUE_TOGETHER_MAX", 1)
    world = Market()
    first, second = world.order(), world.order()
    world.last_id(WORKER, ReportWorker(is_running=False))
    world.block()
    assert (world.outcome(first), world.outcome(second)) == ("REFUNDED deadline_missed", "ASSIGNED")
    world.pass_deadline(second)
    assert not world.leftovers()


@pytest.mark.parametrize(
    "leaving",
    [RetireWorker(), ReportWorker(is_running=False), contact_offer(capacity=1, contact=None)],
)
def test_a_queued_part_is_refunded_when_its_worker_leaves(leaving):
    world = Market(2, capacity=1)
    _, queued = world.order(), world.order()
    world.last_id(WORKER, leaving)
    assert world.outcome(queued) == "QUEUED"
    world.block()
    assert world.outcome(queued) == "REFUNDED no_worker"


def test_an_output_has_only_the_name_under_which_its_buyer_can_show_it():
    world = Market()
    action = receipt_for(job_of(world, world.order()))
    for cid in cid_of(b"", DAG_CBOR), cid_of(b"", DAG_PB), fragment_cid(ZERO_HASH):
        renamed = replace(action, receipt=replace(action.receipt, output=cid))
        (receipt,) = world.block(world.transaction(WORKER, renamed)).receipts
        assert receipt.code == "cid_malformed"


@pytest.mark.parametrize("way_out", ["retires", "is displaced", "drops its contact"])
def test_bond_and_contact_stay_until_the_last_part_closes(way_out, monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.workers.WORKERS_MAX", 1)
    bond = 2 * WORKER_BOND
    world = Market(bond=bond)
    id = world.delivered()
    steps = {
        "retires": (WORKER, RetireWorker()),
        "is displaced": (BOB, contact_offer(BOB, bond=bond + 1)),
        "drops its contact": (WORKER, contact_offer(bond=bond, contact=None)),
    }
    world.last_id(*steps[way_out])
    assert world.refusal(WORKER, contact_offer()) == "bond_in_use"
    assert world.refusal(ALICE, order_for()) == "worker_unfit"
    assert (world.worker.bond, world.listed()) == (bond, {id})
    assert contact_of(State(world.state), FIRST).node == NODE
    world.last_id(ALICE, PayParts((id,)))
    assert contact_of(State(world.state), FIRST) is None
    assert (world.worker is None) == (way_out != "drops its contact")


def test_a_part_waits_for_its_worker_while_too_many_are_unpaid():
    world, order = Market(2, capacity=64), order_for(payment=1)
    *ids, last = world.in_one_block(ALICE, [order] * (UNPAID_MAX + 1))
    world.in_one_block(WORKER, [receipt_for(job_of(world, id)) for id in ids])
    world.block()
    assert (world.outcome(last), world.worker.held) == ("QUEUED", 0)
    assert PART_KEEPER.blobs(State(world.state), job_of(world, last), 0) is None
    _, later = world.in_one_block(ALICE, [PayParts((ids[0],)), order])
    world.block()
    assert world.worker.parts == (last,)
    assert [due.id for due in State(world.state).require(JOB_INDEX).open] == [later]


@pytest.mark.parametrize("waiting", [part_order(), order_for()])
@pytest.mark.parametrize("later", [part_order(), order_for()])
def test_an_order_behind_a_receipt_does_not_overtake_the_queue(waiting, later):
    world = Market(capacity=1)
    running, first = world.order(), world.last_id(BOB, waiting)
    assert world.do((WORKER, receipt_for(job_of(world, running))), (ALICE, later)) == ("ok", "ok")
    world.block()
    assert world.worker.parts == (first,)


def test_a_full_queue_neither_stops_nor_displaces_an_assigned_part(monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.jobs.JOBS_OPEN_MAX", 1)
    world = Market()
    public, id = world.last_id(BOB, part_order(avoided=(FIRST,))), world.order(payment=1)
    assert world.listed() == {public, id}
    dearer = world.last_id(BOB, part_order(payment=2 * PRICE))
    assert world.listed() == {dearer, id}


def test_too_many_equal_deadlines_move_to_later_blocks(monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.confidential.deadlines.DUE_TOGETHER_MAX", 2)
    world = Market(capacity=5)
    ids = world.in_one_block(ALICE, [order_for()] * 5)
    assert [world.view(id).deadline - world.height for id in ids] == [3, 3, 4, 4, 5]
    world.pass_deadline(ids[-1])
    assert not world.leftovers()


def test_an_older_chain_takes_such_parts_only_after_a_vote():
    world = trainings.training_world(version=4)
    for action in (contact_offer(engines=()), PayParts((ZERO_HASH,)), accusing(ZERO_HASH)):
        with pytest.raises(Invalid, match="action"):
            world.do((WORKER, action))
    assert world.do((ALICE, order_for())) == ("arguments_malformed",)
    world.say(AdoptChapter(Edition("compute", 5), 2), 0, 1, 2)
    world.blocks(2 * PARAMS.epoch_blocks)
    world.last_id(WORKER, contact_offer())
    assert job_of(world, world.last_id(ALICE, order_for())).worker == FIRST


def test_on_a_private_network_only_researchers_pay_and_dispute():
    world = with_sites()
    world.last_id(WORKER, contact_offer())
    id = world.last_id(ALICE, order_for())
    world.last_id(WORKER, receipt_for(job_of(world, id)))
    for action in (DisputePart(id, None), PayParts((id,))):
        assert world.do((WORKER, action), (ALICE, action)) == ("role_missing", "ok")


def test_the_layout_of_what_buyers_and_workers_sign():
    def layout(record):
        return cbor.decode(schema.encode(record))

    assert (PayParts.TAG, DisputePart.TAG) == (48, 49)
    assert layout(contact_offer())[-1] == [WORKER.public_key, NODE]
    assert cbor.decode(order_for().arguments)[-1] == [FIRST, bytes(16), bytes(81), NODE, 1]
    assert layout(PayParts((ZERO_HASH,))) == [[ZERO_HASH]]
    assert layout(accusing(ZERO_HASH)) == [ZERO_HASH, [7, 0, [bytes(145)] * 4, NODE]]
