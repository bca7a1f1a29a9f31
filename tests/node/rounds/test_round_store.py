"""The round store of one node, through its RPC."""

import shutil

import httpx
import pytest
import trio

from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Trait
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.http.throttle import ByteThrottle
from p2p_aios.rpc.rounds import items, keeping, rules
from p2p_aios.rpc.server import serve_rpc
from p2p_aios.sdk import Client
from p2p_aios.storage.rounds import SPARED_BYTES, item_path
from p2p_aios.types.rounds import (
    ASKED_ITEMS_MAX,
    ITEM_BYTES_MIN,
    MASKED_CHUNK_BYTES_MAX,
    RESULT_SLOT,
    START_SLOT,
    RoundRoom,
    add_chunk,
)
from p2p_aios.types.studies import StepRole
from p2p_aios.units import ZERO_HASH
from tests.node.rounds.scene import (
    FOUNDERS,
    SITES,
    UNIT,
    item,
    open_scene,
    plain_sum,
    refused,
    until,
)
from tests.rpc.test_rpc_sign_in import TOKEN

A, B, C, D, E = CHUNKS = [item(name) for name in "abcde"]
CIDS = [*map(cid_of, CHUNKS)]
BLOCK_MS = FOUNDERS.params.block_interval_ms


def test_lanes_wrap_around_and_carry_nothing_over():
    total = bytearray(b"\xff" * 24)
    add_chunk(total, b"\x01" + bytes(15) + b"\x01" + bytes(7))
    assert total == bytes(8) + b"\xff" * 8 + bytes(4) + b"\xff" * 4
    total = bytearray(A)
    add_chunk(total, memoryview(B))
    assert total == plain_sum([A, B])
    add_chunk(total, B, subtracts=True)
    assert total == A


@pytest.mark.parametrize("sizes", [(16, 16), (22, 22), (20, 24), (MASKED_CHUNK_BYTES_MAX + 4,) * 2])
def test_only_masked_chunks_of_one_size_are_added(sizes):
    with refused("chunk_malformed"):
        add_chunk(bytearray(sizes[0]), bytes(sizes[1]))


async def test_parties_upload_read_and_add(tmp_path):
    async with open_scene(tmp_path) as scene:
        node, study = await scene.start("node"), await scene.submit(8 << 20)
        chunks = [item(number, MASKED_CHUNK_BYTES_MAX) for number in range(3)]
        cids = [*map(cid_of, chunks)]
        for site, chunk in zip(node.sites, chunks, strict=True):
            await site.put(study, 0, chunk)
        expected = plain_sum(chunks)
        for party in (node.sites[0], node.submitter, node.operator):
            assert await party.add(study, 0, cids, len(chunks[0])) == expected
            assert await party.get(study, 0, cids[1], len(chunks[1])) == chunks[1]
        most = await node.sites[0].add(study, 0, cids[:1] * 64, len(chunks[0]))
        assert most[:100] == plain_sum([chunks[0][:100]] * 64)
        for data in (b"", item("large", 5 << 20)):
            await node.submitter.put(study, START_SLOT, bytearray(data), cid_of(data))
            assert await node.sites[1].get(study, START_SLOT, cid_of(data), len(data)) == data
        others = [cid_of(b"%d" % number) for number in range(ASKED_ITEMS_MAX + 5)]
        assert await node.sites[0].lacking(study, 0, [cids[0], *others, cids[1]]) == others
        assert await node.sites[0].lacking(study, 1, cids) == cids
        assert not any(map(scene.solo.blobs.has, cids))


async def test_a_chain_in_one_process_serves_checking_clients_past_a_dead_node(tmp_path):
    async with open_scene(tmp_path) as scene:
        solo, study, dead = scene.solo, await scene.submit(), await scene.start("dead")
        url = await scene.nursery.start(serve_rpc, solo, solo.feed, RpcConfig(port=0))
        await dead.task.stop()
        async with Client([dead.url, url], signer=SITES[0], checked=FOUNDERS.genesis) as client:
            for chunk in (A, B):
                await client.round_store.put(study, 0, chunk)
            assert await client.round_store.add(study, 0, CIDS[:2], UNIT) == plain_sum([A, B])
        async with Client(url) as client:
            with refused("item_absent", Trait.AGAIN):
                await client.round_store.get(study, 0, CIDS[2], UNIT)


async def test_only_parties_of_a_study_with_rounds_are_served(tmp_path):
    async with open_scene(tmp_path) as scene:
        node, study, plain = (
            await scene.start("node"),
            await scene.submit(),
            await scene.submit(None),
        )
        site = node.sites[0]
        for chunk in (A, B):
            await site.put(study, 0, chunk)
        for client, id, code in (
            (node.nobody, study, "unauthorized"),
            (node.stranger, study, "study_not_yours"),
            (site, ZERO_HASH, "unknown_study"),
            (site, plain, "study_without_rounds"),
            (node.operator, plain, "study_without_rounds"),
        ):
            with refused(code):
                await client.put(id, 0, C)
            with refused(code):
                await client.get(id, 0, CIDS[0], UNIT)
            with refused(code):
                await client.add(id, 0, CIDS[:2], UNIT)
            with refused(code):
                await client.lacking(id, 0, CIDS)
        for client, slot in ((site, START_SLOT), (node.submitter, 0), (node.submitter, "result")):
            with refused("slot_not_yours"):
                await client.put(study, slot, C)
        with refused("slot_not_open", Trait.EARLY):
            await site.put(study, 2, C)
        with refused("blob_mismatch"):
            await site.put(study, 0, C, CIDS[3])
        with refused("item_absent"):
            await site.get(study, 1, CIDS[0], UNIT)
        with refused("item_absent"):
            await site.add(study, 0, CIDS[:3], UNIT)
        with refused("answer_too_large"):
            await site.get(study, 0, CIDS[0], UNIT - 1)
        for size in (UNIT - 4, UNIT + 1):
            with refused("chunk_malformed"):
                await site.add(study, 0, CIDS[:2], size)
        assert len(node.files()) == 2


async def test_malformed_requests_get_a_code(tmp_path):
    async def chunked():
        yield A

    async with open_scene(tmp_path) as scene:
        node, study = await scene.start("node"), (await scene.submit()).hex()
        name, headers = format_cid(CIDS[0]), {"authorization": f"Bearer {TOKEN}"}
        async with httpx.AsyncClient(base_url=node.url, headers=headers, trust_env=False) as http:
            for verb, path, body, code in (
                ("PUT", f"{study[1:]}/0/{name}", A, "request_malformed"),
                ("PUT", f"{study}/-1/{name}", A, "request_malformed"),
                ("PUT", f"{study}/00/{name}", A, "request_malformed"),
                ("PUT", f"{study}/0/x", A, "cid_malformed"),
                ("PUT", f"{study}/0/{name}", chunked(), "length_required"),
                ("PUT", f"{study}/0/{name}", bytes((64 << 20) + 1), "body_too_large"),
                ("GET", f"{study}/0/{name}?bytes_max=x", None, "request_malformed"),
                ("GET", f"{study}/0/sum?size=20&of={name}", None, "request_malformed"),
                (
                    "GET",
                    f"{study}/0/sum?size=20&of={name}{f',{name}' * 64}",
                    None,
                    "request_malformed",
                ),
                ("GET", f"{study}/0/sum?of={name},{name}", None, "chunk_malformed"),
                ("POST", f"{study}/0/lacking", b"[", "json_malformed"),
                ("POST", f"{study}/0/lacking", b"{}", "schema_mismatch"),
            ):
                answer = await http.request(verb, f"/rounds/{path}", content=body)
                assert answer.json()["error"]["data"]["code"] == code, path
        assert not node.files()


async def test_each_sender_has_its_allowance_in_each_slot(tmp_path):
    async with open_scene(tmp_path) as scene:
        node = await scene.start("node", limits={"account_bytes_per_hour": 0})
        study, (first, second, third) = await scene.submit(UNIT), node.sites
        for _ in range(2):  # What the node has costs nothing.
            await first.put(study, 0, A)
        with refused("slot_full"):
            await first.put(study, 0, b"1")
        await first.put(study, 1, B)
        await second.put(study, 0, B)
        for number in range(UNIT // ITEM_BYTES_MIN):
            await third.put(study, 0, b"%d" % number)
        with refused("slot_full"):
            await third.put(study, 0, b"more")
        for chunk in (C, D, E):
            await node.operator.put(study, 0, chunk)
        with refused("slot_full"):
            await node.operator.put(study, 0, b"more")


async def test_uploads_at_the_same_time_do_not_pass_the_allowance(tmp_path):
    async def put(chunk):
        try:
            await node.sites[0].put(study, 0, chunk)
        except items.Invalid as fault:
            codes.append(fault.code)

    async with open_scene(tmp_path) as scene:
        node, study, codes = await scene.start("node"), await scene.submit(2 * UNIT), []
        async with trio.open_nursery() as nursery:
            for chunk in CHUNKS:
                nursery.start_soon(put, chunk)
        assert codes == ["slot_full"] * 3
        assert len(node.files()) == 2


async def test_transfers_of_parties_count_neither_as_calls_nor_as_steps(tmp_path, monkeypatch):
    steps, charge = [], ByteThrottle.charge
    monkeypatch.setattr(
        ByteThrottle, "charge", lambda *given: steps.append(given[2]) or charge(*given)
    )
    async with open_scene(tmp_path) as scene:
        node = await scene.start("node", limits={"calls_per_s": 1, "calls_burst": 20})
        study = await scene.submit(32 << 20)
        for number in range(15):
            data = item(number, 1 << 20)
            await node.sites[0].put(study, 0, data)
            await node.sites[0].get(study, 0, cid_of(data), len(data))
        assert sum(steps) < 1024  # One MiB of a blob.


async def test_a_sum_is_calculated_once_and_sums_are_bounded(tmp_path, monkeypatch):
    added, add_files = [], items._add_files
    monkeypatch.setattr(items, "_add_files", lambda *given: added.append(1) or add_files(*given))
    async with open_scene(tmp_path) as scene:
        node, study = await scene.start("node"), await scene.submit(2 * UNIT)
        for chunk in CHUNKS:
            await node.operator.put(study, 0, chunk)
        async with trio.open_nursery() as nursery:
            for site in node.sites:
                nursery.start_soon(site.add, study, 0, CIDS[:3], UNIT)
        assert await node.submitter.add(study, 0, CIDS[2::-1], UNIT) == plain_sum([A, B, C])
        assert len(added) == 1
        for other in CHUNKS:
            total = await node.sites[0].add(study, 0, [CIDS[0], cid_of(other)], UNIT)
            assert total == plain_sum([A, other])
        assert len(node.files("sum-*")) == 2


async def test_slots_are_dropped_as_the_study_goes_on(tmp_path):
    async with open_scene(tmp_path) as scene:
        node, study = await scene.start("node"), await scene.submit()
        site = node.sites[0]
        await node.submitter.put(study, START_SLOT, A)
        for slot in (0, 1, RESULT_SLOT):
            await site.put(study, slot, A)
        await scene.answer(study)
        await site.put(study, 2, A)
        assert node.slots(study) == {"start", "0", "1", "2", "result"}
        await scene.answer(study, StepRole.OPENS_ROUND)
        await site.put(study, 3, A)  # At the latest with the next upload.
        assert node.slots(study) == {"1", "2", "3", "result"}
        for client, slot in ((site, 0), (node.submitter, START_SLOT)):
            with refused("slot_dropped", Trait.GONE):
                await client.put(study, slot, A)
            with refused("slot_dropped"):
                await client.get(study, slot, CIDS[0], UNIT)
            assert await client.lacking(study, slot, CIDS) == CIDS
        await scene.end(study)
        await until(lambda: len(node.files()) == 1)  # And without one.
        with refused("slot_dropped"):
            await site.put(study, 2, B)
        assert await node.submitter.get(study, RESULT_SLOT, CIDS[0], UNIT) == A


async def test_results_come_for_a_while_and_stay_as_long_as_models(tmp_path, monkeypatch):
    monkeypatch.setattr(rules, "LATE_RESULTS_MS", BLOCK_MS)
    monkeypatch.setattr(keeping, "RESULTS_SWEEP_S", 0.05)
    async with open_scene(tmp_path) as scene:
        node, study = await scene.start("node", results_ms=2 * BLOCK_MS), await scene.submit()
        await scene.end(study)
        await scene.solo.finalize()
        await node.sites[0].put(study, RESULT_SLOT, A)
        await scene.solo.finalize()
        with refused("slot_dropped"):
            await node.sites[0].put(study, RESULT_SLOT, B)
        assert await node.submitter.get(study, RESULT_SLOT, CIDS[0], UNIT) == A
        await scene.solo.finalize()
        await until(lambda: not node.files())
        assert [path.name for path in node.root.iterdir()] == ["incoming"]


async def test_old_results_and_then_sums_give_way_within_the_quota(tmp_path):
    async with open_scene(tmp_path) as scene:
        node = await scene.start("node", quota_bytes=5 * UNIT)
        site, studies = node.sites[0], [await scene.submit(9 * UNIT) for _ in range(3)]
        newer, older, running = studies
        for study in (older, newer):
            await scene.end(study)
        for study in studies:
            await site.put(study, RESULT_SLOT, A)
        assert await node.nobody.room() == RoundRoom(5 * UNIT, 4 * UNIT)
        with refused("round_store_full", Trait.ELSEWHERE):
            await site.put(running, 0, item("large", 4 * UNIT + 1))
        assert len(node.files()) == 3
        for chunk in (A, B, C):
            await site.put(running, 0, chunk)
        assert (node.slots(older), node.slots(newer)) == (set(), {"result"})
        await site.add(running, 0, CIDS[:2], UNIT)
        assert (node.slots(newer), len(node.files("sum-*"))) == (set(), 1)
        await site.put(running, 0, D)
        assert await site.add(running, 0, CIDS[:4], UNIT) == plain_sum(CHUNKS[:4])
        with refused("round_store_full"):
            await site.put(running, 0, E)
        assert (len(node.files()), (await site.room()).free_bytes) == (5, 0)


async def test_the_disk_is_never_filled(tmp_path, monkeypatch):
    async with open_scene(tmp_path) as scene:
        node, study = await scene.start("node"), await scene.submit()
        disk = shutil.disk_usage(tmp_path)._replace(total=1 << 40, free=SPARED_BYTES + UNIT - 1)
        monkeypatch.setattr(shutil, "disk_usage", lambda _: disk)
        assert (await node.sites[0].room()).free_bytes == UNIT - 1
        with refused("round_store_full"):
            await node.sites[0].put(study, 0, A)


async def test_a_restart_keeps_what_is_sound_and_still_needed(tmp_path):
    async with open_scene(tmp_path) as scene:
        node = await scene.start("node", quota_bytes=20 * UNIT)
        study, ended = await scene.submit(), await scene.submit()
        for chunk in (A, B, C, D):
            await node.sites[0].put(study, 0, chunk)
        for slot in (0, RESULT_SLOT):
            await node.sites[0].put(ended, slot, E)
        await node.sites[0].add(study, 0, CIDS[:2], UNIT)
        await node.task.stop()
        await scene.end(ended)
        item_path(node.root, study, 0, CIDS[1]).write_bytes(bytes(UNIT))
        item_path(node.root, study, 0, CIDS[2]).write_bytes(b"")
        (node.root / "incoming" / "half").write_bytes(A)
        await node.task.start()
        site = node.sites[0]
        assert await site.lacking(study, 0, CIDS[:4]) == CIDS[1:3]
        assert (len(node.files()), (await site.room()).free_bytes) == (3, 18 * UNIT)
        await site.put(study, 0, B)
        assert await site.add(study, 0, CIDS[:2], UNIT) == plain_sum([A, B])
        assert await node.submitter.get(ended, RESULT_SLOT, CIDS[4], UNIT) == E


async def test_files_that_somebody_has_deleted_count_as_lacking(tmp_path):
    async with open_scene(tmp_path) as scene:
        node, study = await scene.start("node"), await scene.submit()
        site = node.sites[0]
        for chunk in (A, B):
            await site.put(study, 0, chunk)
        await site.add(study, 0, CIDS[:2], UNIT)
        shutil.rmtree(node.root / study.hex())
        with refused("item_absent"):
            await site.add(study, 0, CIDS[:2], UNIT)
        with refused("item_absent"):
            await site.get(study, 0, CIDS[1], UNIT)
        assert await site.lacking(study, 0, CIDS[:2]) == CIDS[:2]
        for chunk in (A, B):
            await site.put(study, 0, chunk)
        assert await site.add(study, 0, CIDS[:2], UNIT) == plain_sum([A, B])
