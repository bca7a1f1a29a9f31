"""A slow node gains its party nothing in a dispute, and holds up no other part."""

from types import SimpleNamespace

import pytest
import trio
import trio.testing

from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.lookup import read_job
from p2p_aios.ledger.state import State
from p2p_aios.network import discovery
from p2p_aios.node.peers import pulling
from p2p_aios.node.transit import places
from p2p_aios.node.work import part_disputes
from p2p_aios.types.audit import OUTPUT_LATE, PartFinding
from p2p_aios.types.confidential import Accusation, DisputePart
from tests.node.transit.scene import BUYER, OUTPUT, ROWS, SEATED, VALIDATOR, blob, open_scene


@pytest.fixture(autouse=True)
def _no_limits_of_time(monkeypatch):
    monkeypatch.setattr(discovery, "OUTBOUND_WANTED", 0)
    monkeypatch.setattr(pulling, "CHUNK_S_MAX", 1000)


async def start_three(scene):
    validator = await scene.start(SEATED)
    return validator, await scene.start("b", validator), await scene.start("w", validator)


def stall(node):
    """Let it finish no answer. The event tells that it was asked."""
    asked = trio.Event()

    async def never(_):
        asked.set()
        await trio.sleep_forever()

    node.transit._links.serve(never)
    return asked


async def finding_of(scene, validator, id):
    chain, blobs = scene.solo.chain, scene.solo.blob_service
    tools = SimpleNamespace(chain=chain, key=VALIDATOR, transit=validator.transit, blobs=blobs)
    with chain.state() as state:
        job, audit = read_job(state, id), State(state).require(AUDITS, id)
    return await part_disputes._examine(tools, job, audit)


async def test_a_transfer_that_outlasts_a_demand_earns_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(part_disputes, "time_to_check_s", lambda *_: 0.2)
    async with open_scene(tmp_path) as scene:
        validator, buyers, workers = await start_three(scene)
        await scene.finish(id := await scene.begin(buyers, workers), workers)
        stall(workers)
        await scene.act(BUYER, DisputePart(id, None))
        assert await finding_of(scene, validator, id) is OUTPUT_LATE


async def test_nothing_is_withheld_while_other_outputs_arrive(tmp_path, monkeypatch):
    monkeypatch.setattr(part_disputes, "PATIENCE_S", 0)
    async with open_scene(tmp_path) as scene:
        validator, buyers, workers = await start_three(scene)
        await scene.finish(served := await scene.begin(buyers, workers), workers)
        await scene.deliver(missing := await scene.order(buyers.address, ROWS), blob("missing"))
        for id in served, missing:
            await scene.act(BUYER, DisputePart(id, None))
        fetch = validator.transit.fetch

        async def fetch_behind_the_other(id, cid):
            validator.transit.fetch = fetch
            assert await finding_of(scene, validator, served) is PartFinding.RIGHT
            return await fetch(id, cid)

        validator.transit.fetch = fetch_behind_the_other
        assert await finding_of(scene, validator, missing) is OUTPUT_LATE
        assert await finding_of(scene, validator, missing) is PartFinding.WITHHELD


@pytest.mark.parametrize("is_accused", [False, True])
async def test_the_opponent_cannot_use_up_the_time(tmp_path, is_accused):
    async with open_scene(tmp_path) as scene:
        validator, buyers, workers = await start_three(scene)
        await scene.deliver(id := await scene.begin(buyers, workers))
        stall(workers if is_accused else buyers)
        accusation = Accusation(0, 0, (bytes(145),), buyers.address) if is_accused else None
        await scene.act(BUYER, DisputePart(id, accusation))
        with pytest.raises(Unavailable, match="blob_absent"):
            await validator.transit.fetch(id, cid_of(OUTPUT))


async def test_a_served_output_comes_from_the_validators(tmp_path):
    async with open_scene(tmp_path) as scene:
        validator, buyers, workers = await start_three(scene)
        await scene.finish(id := await scene.begin(buyers, workers), workers)
        await scene.act(BUYER, DisputePart(id, None))
        await scene.report(id, await finding_of(scene, validator, id))
        stall(workers)
        assert await buyers.buyer.fetch(id, cid_of(OUTPUT)) == OUTPUT


async def test_waiting_for_one_node_takes_no_place_from_others(tmp_path, monkeypatch):
    monkeypatch.setattr(places, "OTHER_PULLS_MAX", 2)
    async with open_scene(tmp_path) as scene:
        validator, buyers, workers = await start_three(scene)
        id, asked = await scene.begin(buyers, workers), stall(workers)
        for rows in map(blob, "ab"):
            slow = await scene.order(workers.address, rows)
            scene.nursery.start_soon(validator.transit.fetch, slow, cid_of(rows))
        await asked.wait()
        await trio.testing.wait_all_tasks_blocked()
        assert await validator.transit.fetch(id, cid_of(ROWS)) == ROWS


@pytest.mark.parametrize(("count", "finding"), [(2, PartFinding.RIGHT), (1, PartFinding.UNABLE)])
async def test_slow_strangers_cost_no_worker_its_pay(tmp_path, monkeypatch, count, finding):
    monkeypatch.setattr(places, "PULLS_MAX", count)
    monkeypatch.setattr(places, "OTHER_PULLS_MAX", 1)
    if finding is PartFinding.UNABLE:
        monkeypatch.setattr(part_disputes, "time_to_check_s", lambda *_: 0.2)
    async with open_scene(tmp_path) as scene:
        validator, buyers, workers = await start_three(scene)
        await scene.finish(id := await scene.begin(buyers, workers), workers)
        asked = []
        for rows, node in (blob("a"), buyers), (blob("b"), await scene.start("c", validator)):
            asked.append(stall(node))
            slow = await scene.order(node.address, rows)
            scene.nursery.start_soon(validator.transit.fetch, slow, cid_of(rows))
            await asked[0].wait()
        await scene.act(BUYER, DisputePart(id, None))
        assert await finding_of(scene, validator, id) is finding


async def test_a_party_that_fetches_holds_up_no_duty(tmp_path):
    async with open_scene(tmp_path) as scene:
        validator, buyers, workers = await start_three(scene)
        await scene.finish(id := await scene.begin(buyers, workers), workers)
        asked = stall(workers)
        scene.nursery.start_soon(validator.transit.lend, id, cid_of(OUTPUT), None)
        await asked.wait()
        await buyers.buyer.put(OUTPUT, id)
        await scene.act(BUYER, DisputePart(id, Accusation(0, 0, (bytes(145),), buyers.address)))
        assert await validator.transit.fetch(id, cid_of(OUTPUT)) == OUTPUT
