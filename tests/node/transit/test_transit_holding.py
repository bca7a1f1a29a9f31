"""A node holds an encrypted blob only while it may be needed, and counts what it holds now."""

import httpx
import pytest

from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.confidential import orders
from p2p_aios.node.transit import holding, parts
from p2p_aios.storage.transit import ROOM_PARTS
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.confidential import PayParts
from tests.node.transit.scene import BUYER, MODEL, OUTPUT, ROWS, STRANGER, UNIT, blob, open_scene
from tests.rpc.test_rpc_sign_in import TOKEN
from tests.rpc.world import make_blocks


async def test_a_model_is_sent_once_and_goes_soon_after_its_last_part(tmp_path, monkeypatch):
    async with open_scene(tmp_path) as scene:
        node = await scene.start("node")
        first = await scene.begin(node, node)
        await scene.finish(first, node)
        await scene.act(BUYER, PayParts((first,)))
        assert await node.holds(MODEL)
        monkeypatch.setattr(holding, "GRACE_S", 0)
        monkeypatch.setattr(holding, "MODEL_GRACE_S", 0)
        file = node.transit.store.path(cid_of(MODEL))
        inode = file.stat().st_ino
        for data in (MODEL, ROWS, blob("never ordered")):
            await node.buyer.put(data)
        second = await scene.order(node.address, ROWS, MODEL)
        assert file.stat().st_ino == inode
        assert await node.holds(ROWS, MODEL)
        await scene.finish(second, node)
        monkeypatch.setattr(holding, "GRACE_S", 1000)
        await node.worker.fetch(second, cid_of(MODEL))
        await scene.act(BUYER, PayParts((second,)))
        assert await node.holds()


async def test_a_full_quota_stops_only_new_orders(tmp_path):
    async with open_scene(tmp_path) as scene:
        limits = {"account_bytes_per_hour": len(ROWS + MODEL), "worker_bytes_per_hour": 0}
        buyers, workers = [await scene.start(name, limits=limits) for name in "bw"]
        for turn in range(3):
            id = await scene.begin(buyers, workers)
            if turn == 1:
                await buyers.task.stop()
                await buyers.task.start()
            with pytest.raises(Unavailable, match="upload_quota_used"):
                await buyers.buyer.put(b"more")
            await scene.finish(id, workers)
            assert await buyers.buyer.fetch(id, cid_of(OUTPUT)) == OUTPUT
            for shown in (ROWS, MODEL, OUTPUT):
                await buyers.buyer.put(shown, id)
            assert await buyers.holds(ROWS, MODEL, OUTPUT)
            await scene.act(BUYER, PayParts((id,)))


async def test_a_greedy_account_leaves_room_for_others(tmp_path):
    async with open_scene(tmp_path) as scene:
        node = await scene.start("node", quota=ROOM_PARTS * 40 * UNIT)
        await node.stranger.put(ROWS)
        with pytest.raises(Unavailable, match="storage_full"):
            await node.stranger.put(b"more")
        await node.buyer.put(MODEL)
        await node.operator.put(blob("own", 19 * UNIT))
        await scene.register(node.address)
        await scene.finish(await scene.order(node.address, MODEL), node)


async def test_a_part_has_one_output_of_limited_size(tmp_path):
    async with open_scene(tmp_path) as scene:
        node = await scene.start("node")
        id = await scene.begin(node, node)
        await node.worker.put(blob("first try"), id)
        await node.worker.put(OUTPUT, id)
        with pytest.raises(Invalid, match="blob_too_large"):
            await node.worker.put(bytes(PART_BYTES_MAX + 1), id)
        with pytest.raises(Invalid, match="part_not_yours"):
            await node.stranger.put(b"other", id)
        await scene.deliver(id)
        for party in (node.worker, node.buyer):
            with pytest.raises(Unavailable, match="part_not_open"):
                await party.put(b"other", id)
        assert await node.holds(ROWS, MODEL, OUTPUT)


@pytest.mark.parametrize("sender", ["buyer", "operator"])
async def test_nobody_holds_a_blob_at_the_cost_of_another(tmp_path, sender):
    async with open_scene(tmp_path) as scene:
        node = await scene.start("node")
        await scene.register(node.address)
        await getattr(node, sender).put(ROWS)
        await scene.order(node.address, ROWS, OUTPUT, buyer=STRANGER)
        id = await scene.order(node.address, ROWS)
        await scene.finish(id, node)
        await scene.act(BUYER, PayParts((id,)))
        assert {claim.owner for claim in node.transit.store.claims} <= {STRANGER.address}


@pytest.mark.parametrize("is_crowded", [False, True])
async def test_an_output_waits_for_a_buyer_that_was_away(tmp_path, monkeypatch, is_crowded):
    monkeypatch.setattr(orders, "CHECK_BLOCKS", 1)
    monkeypatch.setattr(parts, "UNCOLLECTED_BLOCKS", 10)
    async with open_scene(tmp_path) as scene:
        buyers, workers = (
            await scene.start("b"),
            await scene.start("w", quota=2 * ROOM_PARTS * UNIT),
        )
        id = await scene.begin(buyers, workers)
        await workers.worker.put(OUTPUT, id)
        await workers.task.stop()
        await workers.task.start()
        await scene.deliver(id)
        await make_blocks(scene.solo, 3)
        assert await workers.holds(OUTPUT)
        await workers.task.stop()
        await workers.task.start()
        assert await buyers.buyer.fetch(id, cid_of(OUTPUT)) == OUTPUT
        assert await buyers.holds(MODEL)
        if is_crowded:
            await workers.worker.put(b"next", await scene.order(buyers.address, ROWS))
            assert await workers.holds(b"next")
        else:
            await make_blocks(scene.solo, 10)
            assert await workers.holds()


async def test_a_damaged_file_is_absent_until_it_is_sent_again(tmp_path):
    async with open_scene(tmp_path) as scene:
        node = await scene.start("node")
        id = await scene.begin(node, node)
        node.transit.store.path(cid_of(ROWS)).write_bytes(b"damaged")
        with pytest.raises(Unavailable, match="blob_absent"):
            await node.worker.fetch(id, cid_of(ROWS))
        await node.buyer.put(ROWS)
        assert await node.worker.fetch(id, cid_of(ROWS)) == ROWS


async def test_a_wrong_upload_leaves_nothing(tmp_path):
    headers = {"authorization": f"Bearer {TOKEN}"}
    async with open_scene(tmp_path) as scene, httpx.AsyncClient(trust_env=False) as http:
        node = await scene.start("node")
        for end, code in (("", "blob_mismatch"), ("/no-id", "request_malformed")):
            url = f"{node.url}/transit/{format_cid(cid_of(ROWS))}{end}"
            answer = await http.put(url, content=b"other", headers=headers)
            assert answer.json()["error"]["data"]["code"] == code
        assert await node.holds()


async def test_an_output_above_the_limit_is_absent_also_if_the_node_holds_it(tmp_path):
    async with open_scene(tmp_path) as scene:
        buyers, workers = await scene.start("buyers"), await scene.start("workers")
        for size in (PART_BYTES_MAX, PART_BYTES_MAX + 1):
            id, junk = await scene.begin(buyers, workers), bytes(size)
            cid = await buyers.stranger.put(junk)
            await scene.deliver(id, junk)
            for fetch in (buyers.buyer.fetch, buyers.transit.fetch):  # a client's, and a duty's
                if size == PART_BYTES_MAX:
                    assert await fetch(id, cid) == junk
                    continue
                with pytest.raises(Unavailable, match="blob_absent"):
                    await fetch(id, cid)
