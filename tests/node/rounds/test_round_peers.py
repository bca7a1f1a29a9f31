"""Sites at different nodes: the nodes fetch each other's items over libp2p."""

import trio

from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Trait
from p2p_aios.storage.rounds import item_path
from p2p_aios.types.rounds import MASKED_CHUNK_BYTES_MAX, RESULT_SLOT, START_SLOT
from p2p_aios.types.studies import StepRole
from tests.node.rounds.scene import UNIT, item, open_scene, plain_sum, refused, until

A, B = item("a"), item("b")


async def add_everywhere(scene, nodes):
    """Each site uploads two chunks to its own node, and then all ask for both sums at once."""
    study = await scene.submit(2 * MASKED_CHUNK_BYTES_MAX)
    clients = [node.sites[place] for place, node in enumerate(nodes)]
    sizes = (MASKED_CHUNK_BYTES_MAX, UNIT)
    rows = [[item(f"{size} {place}", size) for place in range(len(nodes))] for size in sizes]
    for chunks in rows:
        for client, chunk in zip(clients, chunks, strict=True):
            await client.put(study, 0, chunk)

    async def add(client, chunks, expected):
        assert await client.add(study, 0, [*map(cid_of, chunks)], len(expected)) == expected

    totals = [plain_sum(chunks) for chunks in rows]
    async with trio.open_nursery() as nursery:
        for client in clients:
            for chunks, total in zip(rows, totals, strict=True):
                nursery.start_soon(add, client, chunks, total)
    for client in clients:
        assert not await client.lacking(study, 0, [cid_of(it) for row in rows for it in row])
    return study


async def test_each_node_adds_the_chunks_of_all_and_drops_them(tmp_path):
    async with open_scene(tmp_path) as scene:
        first = await scene.start("first")
        second = await scene.start("second", first)
        nodes = first, second, await scene.start("third", first, second)
        study = await add_everywhere(scene, nodes)
        await scene.answer(study)
        await scene.answer(study, StepRole.OPENS_ROUND)
        await until(lambda: not any(node.files() for node in nodes))


async def test_a_common_peer_relays_and_keeps_nothing(tmp_path):
    async with open_scene(tmp_path) as scene:
        middle = await scene.start("middle")
        nodes = [await scene.start(name, middle) for name in ("first", "second", "third")]
        await add_everywhere(scene, nodes)
        assert [len(node.network.peers.connected()) for node in nodes] == [1, 1, 1]
        assert not middle.files()


async def test_start_and_result_cross_but_not_into_another_slot(tmp_path):
    async with open_scene(tmp_path) as scene:
        first = await scene.start("first")
        second, study = await scene.start("second", first), await scene.submit(8 << 20)
        start = item("start", 5 << 20)
        await first.submitter.put(study, START_SLOT, start)
        assert await second.sites[0].lacking(study, START_SLOT, [cid_of(start)])
        with refused("item_absent"):
            await second.sites[0].get(study, START_SLOT, cid_of(start), len(start) - 1)
        with refused("item_absent", Trait.AGAIN):
            await second.sites[0].get(study, 0, cid_of(start), len(start))
        assert await second.sites[0].get(study, START_SLOT, cid_of(start), len(start)) == start
        await second.sites[0].put(study, RESULT_SLOT, A)
        await scene.end(study)
        assert await first.submitter.get(study, RESULT_SLOT, cid_of(A), UNIT) == A


async def test_wrong_bytes_are_not_kept_and_no_relay_is_blamed_for_them(tmp_path):
    async with open_scene(tmp_path) as scene:
        middle, study = await scene.start("middle"), await scene.submit()
        liar, asker = await scene.start("liar", middle), await scene.start("asker", middle)
        await liar.sites[0].put(study, 0, A)
        item_path(liar.root, study, 0, cid_of(A)).write_bytes(B)
        with refused("item_absent"):
            await asker.sites[1].get(study, 0, cid_of(A), UNIT)
        assert not asker.files()
        await middle.network.host.wait_disconnected(liar.network.peer)
        await middle.sites[0].put(study, 0, A)
        assert await asker.sites[1].get(study, 0, cid_of(A), UNIT) == A


async def test_fetching_keeps_the_limits_of_the_study_and_of_the_node(tmp_path):
    async with open_scene(tmp_path) as scene:
        holder, study = await scene.start("holder"), await scene.submit(UNIT)
        chunks = [item(number) for number in range(4)]
        for client, chunk in zip((*holder.sites, holder.operator), chunks, strict=True):
            await client.put(study, 0, chunk)
        cids, asker = [*map(cid_of, chunks)], await scene.start("asker", holder)
        assert await asker.sites[0].add(study, 0, cids[:3], UNIT) == plain_sum(chunks[:3])
        with refused("slot_full"):
            await asker.sites[0].get(study, 0, cids[3], UNIT)
        await asker.sites[0].put(study, 0, A)  # Its own allowance is untouched.
        small = await scene.start("small", holder, quota_bytes=UNIT)
        with refused("round_store_full"):
            await small.sites[0].add(study, 0, cids[:2], UNIT)
        await until(lambda: len(small.files()) <= 1)
        closed = await scene.start("closed", holder, limits={"worker_fetched_bytes_per_s": 0})
        with refused("fetching_off"):
            await closed.sites[0].get(study, 0, cids[0], UNIT)
        assert await closed.operator.get(study, 0, cids[0], UNIT) == chunks[0]
