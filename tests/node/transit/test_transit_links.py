"""Encrypted blobs travel between the nodes of a part, and to nobody else."""

import pytest
import trio

from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.network import discovery
from p2p_aios.network.scopes import Scope
from p2p_aios.node.transit import links, service
from p2p_aios.sdk import Client, transit
from p2p_aios.sdk.transit import is_unreachable
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.confidential import Accusation, DisputePart, PayParts
from tests.live.node_cluster import open_cluster
from tests.node.transit.scene import (
    BUYER,
    FOUNDERS,
    MODEL,
    OUTPUT,
    ROWS,
    SEATED,
    STRANGER,
    WORKER,
    offer,
    open_scene,
    order,
)

CLOSED = {"listen": ()}
"""A node without an open port."""


@pytest.fixture(autouse=True)
def _quick(monkeypatch):
    monkeypatch.setattr(service, "TICK_S", 0.05)
    monkeypatch.setattr(links, "REDIAL_S", 0.1)
    monkeypatch.setattr(discovery, "OUTBOUND_WANTED", 0)


async def fault_of(calls, id, blob):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(transit, "MEETING_S", 0.5)
        with pytest.raises(Unavailable) as caught:
            await calls.fetch(id, cid_of(blob))
    return caught.value


@pytest.mark.parametrize(("first", "last"), [({}, {}), (CLOSED, {}), ({}, CLOSED)])
async def test_the_ends_of_a_line_meet_if_either_can_dial(tmp_path, first, last):
    async with open_scene(tmp_path) as scene:
        validator = await scene.start(SEATED)
        buyers = await scene.start("buyers", validator, **first)
        workers = await scene.start("workers", validator, **last)
        id = await scene.begin(buyers, workers)
        assert await workers.worker.fetch(id, cid_of(ROWS)) == ROWS
        assert await workers.worker.fetch(id, cid_of(MODEL)) == MODEL
        await scene.finish(id, workers)
        await workers.network.host.disconnect(buyers.network.peer)
        assert await buyers.buyer.fetch(id, cid_of(OUTPUT)) == OUTPUT
        assert await buyers.holds(ROWS, MODEL)
        assert await workers.holds(MODEL, OUTPUT)
        assert await validator.holds()
        await scene.act(BUYER, PayParts((id,)))
        while await buyers.buyer.has(cid_of(ROWS)) or await workers.worker.has(cid_of(OUTPUT)):
            await trio.sleep(0.05)


async def test_a_new_rpc_process_takes_no_file_from_a_duty(tmp_path, monkeypatch):
    async def pull_and_clear(*arguments):
        await pull(*arguments)
        workers.store.clear_uploads()

    async def clear_and_keep(*arguments):
        workers.store.clear_uploads()
        await keep(*arguments)

    async with open_scene(tmp_path) as scene:
        buyers = await scene.start("buyers")
        workers = await scene.start("workers", buyers)
        id = await scene.begin(buyers, workers)
        pull, keep = workers.transit._links.pull, workers.transit.held.keep
        monkeypatch.setattr(workers.transit._links, "pull", pull_and_clear)
        monkeypatch.setattr(workers.transit.held, "keep", clear_and_keep)
        assert await workers.transit.fetch(id, cid_of(ROWS)) == ROWS
        await workers.transit.put(OUTPUT, id)
        assert await workers.holds(OUTPUT)


async def test_a_stranger_gets_nothing_and_makes_no_node_pull(tmp_path):
    async with open_scene(tmp_path) as scene:
        validator = await scene.start(SEATED)
        buyers = await scene.start("buyers", validator)
        id = await scene.begin(buyers, buyers)
        for node in (validator, buyers):
            async with Client(node.url, signer=STRANGER) as signed, Client(node.url) as nobody:
                assert await signed.blobs.find(cid_of(ROWS)) is None
                with pytest.raises(Invalid, match="part_not_yours"):
                    await signed.transit.fetch(id, cid_of(ROWS))
                with pytest.raises(Invalid, match="unauthorized"):
                    await nobody.transit.fetch(id, cid_of(ROWS))
                with pytest.raises(Invalid, match="unauthorized"):
                    await nobody.transit.put(ROWS)
        assert (await fault_of(validator.buyer, id, OUTPUT)).code == "part_not_open"
        assert await validator.holds()


async def test_a_dispute_gets_through_where_the_nodes_cannot_meet(tmp_path):
    """Neither node has a port, and neither knows the validator."""
    async with open_scene(tmp_path) as scene:
        validator = await scene.start(SEATED, discovers=True)
        relay = await scene.start("relay", validator, discovers=True)
        buyers = await scene.start("buyers", relay, **CLOSED)
        workers = await scene.start("workers", relay, **CLOSED)
        id = await scene.begin(buyers, workers)
        await scene.finish(id, workers)
        fault = await fault_of(buyers.buyer, id, OUTPUT)
        assert (fault.code, is_unreachable(fault)) == ("node_unreachable", True)
        await scene.act(BUYER, DisputePart(id, None))
        assert await validator.transit.fetch(id, cid_of(OUTPUT)) == OUTPUT
        await scene.report(id, PartFinding.RIGHT)
        await workers.task.stop()
        assert await buyers.buyer.fetch(id, cid_of(OUTPUT)) == OUTPUT
        await buyers.task.stop()
        other = await scene.start("other", relay, **CLOSED)
        await other.buyer.put(ROWS, id)
        await scene.act(BUYER, DisputePart(id, Accusation(0, 0, (bytes(145),), other.address)))
        assert await validator.transit.fetch(id, cid_of(ROWS)) == ROWS
        assert await validator.holds(ROWS, OUTPUT)
        await scene.report(id, PartFinding.RIGHT)
        assert all([await node.holds() for node in (validator, relay, other)])


async def test_blobs_outlast_a_restart_and_a_worker_can_move(tmp_path):
    async with open_scene(tmp_path) as scene:
        buyers, workers, other = [await scene.start(name) for name in "bwo"]
        id = await scene.begin(buyers, workers)
        await scene.finish(id, workers)
        await workers.task.stop()
        assert is_unreachable(await fault_of(buyers.buyer, id, OUTPUT))
        await workers.task.start()
        assert await buyers.buyer.fetch(id, cid_of(OUTPUT)) == OUTPUT
        await scene.register(other.address)
        with pytest.raises(Unavailable, match="blob_absent") as caught:
            await buyers.buyer.fetch(id, cid_of(OUTPUT))
        assert caught.value.traits == {Trait.UNSERVED}
        await other.worker.put(OUTPUT, id)
        assert await buyers.buyer.fetch(id, cid_of(OUTPUT)) == OUTPUT
        await scene.act(BUYER, PayParts((id,)))
        assert await workers.holds()


@pytest.mark.parametrize("rule", ["scope", "gate", "form"])
async def test_an_address_on_the_chain_is_only_a_strangers_word(tmp_path, rule):
    async with open_scene(tmp_path) as scene:
        target = await scene.start("target")
        workers = await scene.start("workers", admits=lambda _: rule != "gate")
        if rule == "scope":
            workers.network.visits._network_scope = lambda: Scope.WORLD
        await scene.register(workers.address)
        id = await scene.order(target.address + ("0" if rule == "form" else ""), ROWS)
        assert is_unreachable(await fault_of(workers.worker, id, ROWS))
        assert not target.network.host.connections()


async def test_a_node_on_all_interfaces_names_the_one_that_its_peers_see(tmp_path):
    async with open_scene(tmp_path) as scene:
        first = await scene.start("first")
        for discovers in (True, False):
            node = await scene.start(str(discovers), first, discovers=discovers)
            node.network.host._announced = node.address.replace("127.0.0.1", "0.0.0.0")
            bare = node.address[node.address.index("/p2p/") :]
            assert await node.buyer.node() == (node.address if discovers else bare)
        named = await scene.start("named", announce="/dns4/node.example/tcp/9645")
        assert named.address.startswith("/dns4/node.example/tcp/9645/p2p/16U")


async def test_a_client_of_several_nodes_never_changes_its_node_silently(tmp_path):
    async with open_scene(tmp_path) as scene:
        first, second = await scene.start("first"), await scene.start("second")
        async with Client([first.url, second.url], signer=BUYER, tries=1) as client:
            assert await client.transit.node() == first.address
            client._nodes.leave()
            await client.transit.put(ROWS)
            assert await first.holds(ROWS)
            await first.task.stop()
            with pytest.raises(Unavailable) as caught:
                await client.transit.put(MODEL)
            assert not is_unreachable(caught.value)
            assert await client.transit.node() == second.address


@pytest.mark.slow
async def test_whole_nodes_pass_rows(tmp_path):
    async with open_cluster(
        tmp_path, count=1, rich=(BUYER, WORKER), chapters=FOUNDERS.chapters
    ) as cluster:
        nodes = await cluster.start_validator(0), await cluster.start_observer()
        async with Client(nodes[0].serving.url) as buyer, Client(nodes[1].serving.url) as worker:
            await buyer.send_and_wait(WORKER, offer(await worker.transit.node()))
            cid = await buyer.transit.put(ROWS)
            id = await buyer.send(BUYER, order(await buyer.transit.node(), ROWS))
            assert await worker.transit.fetch(id, cid) == ROWS
