"""Parts with a brought model go only to those who have opted in to its size."""

from dataclasses import replace

import pytest

from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.types.engines import EngineId, ListEngines
from tests.ledger.compute.confidential import BARE, Market, contact_offer, order_for
from tests.ledger.compute.test_batch_parts import BASE, SECOND
from tests.ledger.compute.test_engines import engine_order, offers_of
from tests.ledger.compute.test_jobs import job_of
from tests.ledger.world import ALICE, WORKERS

ENGINES = (EngineId("predict/folder", 4, 2),)
# Nobody accepts this base, which only tells a size.
BROUGHT = replace(
    BARE, engine=ENGINES[0], base=replace(BASE, name="", id=bytes(32)), brought_mib=100
)


def test_a_public_part_waits_for_a_worker_that_accepts_its_size():
    world = Market(engines=ENGINES, brought_mib=99)
    world.say(ListEngines(ENGINES, 100), 0, 1, 2)
    id = world.last_id(ALICE, engine_order(BROUGHT))
    world.blocks(2)
    assert job_of(world, id).status is JobStatus.QUEUED
    world.do((WORKERS[1], contact_offer(WORKERS[1], engines=ENGINES, brought_mib=100)))
    world.blocks(1)
    assert job_of(world, id).worker == SECOND
    assert [offer.address for offer in offers_of(world).workers if offer.runs(BROUGHT)] == [SECOND]


@pytest.mark.parametrize("third", [ListEngines(ENGINES, 99), ListEngines((), 100)])
def test_a_public_part_is_refused_until_a_quorum_can_audit_it(third):
    world = Market(engines=ENGINES, brought_mib=100)
    world.say(ListEngines(ENGINES, 1024), 0, 1)
    world.say(third, 2)
    assert not offers_of(world).audits(BROUGHT)
    assert world.refusal(ALICE, engine_order(BROUGHT)) == "model_not_accepted"
    world.say(ListEngines(ENGINES, 200), 3)
    assert offers_of(world).brought_mib == 200
    assert world.do((ALICE, engine_order(BROUGHT))) == ("ok",)


def test_a_confidential_part_needs_only_its_worker():
    world = Market(engines=ENGINES, brought_mib=100)
    assert world.outcome(world.order(spec=BROUGHT)) == "ASSIGNED"
    assert world.refusal(ALICE, order_for(spec=replace(BROUGHT, brought_mib=101))) == "worker_unfit"


@pytest.mark.parametrize("spec", [replace(BROUGHT, brought_mib=0), replace(BARE, brought_mib=1)])
def test_only_a_brought_model_has_a_size(spec):
    assert Market().refusal(ALICE, engine_order(spec)) == "model_malformed"
