"""A real node keeps a model and its round after the challenge window, for as long as it is told."""

import time
from contextlib import asynccontextmanager
from dataclasses import replace

import numpy as np
import pytest
import trio

from compute.exact.parameters import write_parameters
from compute.exact.shard import make_shard, write_shard
from compute.models.initial import initial_parameters
from compute.verify.judge import judge
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.lookup import read_round, read_task
from p2p_aios.node.config import NetworkSection, NodeConfig, NodeSection, RpcSection, StoreSection
from p2p_aios.node.identity import NodeKeys
from p2p_aios.node.run import serve_node
from p2p_aios.node.work.panel import judge_request
from p2p_aios.sdk import Client
from p2p_aios.solo.rounds import attest_result, find_round, inspect_updates, submit_updates
from p2p_aios.storage.retention import DAY_MS
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.learning import Verdict
from p2p_aios.types.retention import BlobRole
from testnet.data.digits import load_digits_split
from tests.live.aios_here import AiosHere
from tests.node.founders import ALICE, BOB, PARAMS, Founders
from tests.rpc.world import TASK
from tests.waiting import wait_for_rpc

pytestmark = pytest.mark.slow

QUICK = replace(
    PARAMS,
    block_interval_ms=25,
    challenge_blocks=20,
    epoch_blocks=1200,
    beacon_chain_length=1 << 15,
)
WINDOW = QUICK.window_blocks_max
MOMENT_DAYS = 1e-9


class Driven:
    """A running node, with what `p2p_aios.solo.rounds` needs: the test is its panel."""

    def __init__(self, serving, client):
        self.url, self.client = serving.url, client
        self.chain, self.key = serving.parts.chain, serving.parts.key
        self.store = serving.parts.blobs.store

    async def act(self, *signed):
        for key, action in signed:
            status = await self.client.wait(await self.client.sender(key).send(action))
            assert status.receipt.code == "ok"
        return status.id

    async def finalize(self):
        height = self.chain.tip.height
        await until(lambda: self.chain.tip.height > height)

    async def verify(self, task):
        """Exit status and errors of `aios verify round`."""
        aios = AiosHere({"AIOS_RPC": self.url, "AIOS_HOME": str(self.store.root / "home")})
        words = ("verify", "round", "--task", task.hex(), "--round", "0")
        status, _, errors = await trio.to_thread.run_sync(aios.run, *words)
        return status, " ".join(errors.split())


async def until(condition):
    while not condition():
        await trio.sleep(0.02)


@asynccontextmanager
async def running(founders, folder, **settings):
    config = NodeConfig(
        NodeSection(folder, folder, folder),
        NetworkSection("/ip4/127.0.0.1/tcp/0"),
        RpcSection("127.0.0.1:0", niceness=0),
        store=StoreSection(**settings),
    )
    keys = NodeKeys(founders.peer(0), founders.validators[0])
    async with trio.open_nursery() as nursery:
        serving = await nursery.start(serve_node, config, founders.genesis, keys)
        await wait_for_rpc(serving.url)
        async with Client(serving.url) as client:
            yield Driven(serving, client)
        nursery.cancel_scope.cancel()


async def finish_task(node):
    """Returns the id of a task of one round, and its blobs. The last one is the model."""
    _, test = load_digits_split()
    start = initial_parameters(TASK.model, b"first")
    base, update = write_parameters(start), write_parameters(np.ones_like(start))
    shard = write_shard(make_shard(test.x, test.y))
    blobs = {cid_of(blob): blob for blob in (base, shard, update)}
    offer = RegisterWorker(
        node.key.address, 1, (JobKind.TRAIN,), QUICK.worker_bond_min, (ALICE.address,)
    )
    windows = dict.fromkeys(("commit_blocks", "reveal_blocks", "attest_blocks"), WINDOW)
    spec = replace(TASK, base=cid_of(base), test_shard=cid_of(shard), rounds=1, **windows)
    task = await node.act((BOB, offer), (ALICE, spec))
    await until(lambda: find_round(node, task, 0))
    opened = find_round(node, task, 0)
    await submit_updates(node, opened, {BOB: cid_of(update)})
    await inspect_updates(node, opened, (Verdict.ACCEPTED,))
    with node.chain.state() as state:
        request = judge_request(state, read_task(state, task), read_round(state, task, 0))
    judged = judge(request, blobs)
    await attest_result(node, opened, judged.result)
    return task, [await node.client.put_blob(blob) for blob in (*blobs.values(), judged.model)]


async def test_a_model_and_its_round_stay_for_the_configured_time(tmp_path):
    founders = Founders(1, QUICK, time.time_ns() // 10**6)
    founders = replace(founders, rich=(ALICE, BOB, *founders.validators))
    async with running(founders, tmp_path) as node:
        task, cids = await finish_task(node)
        model, other = cids[-1], await node.client.put_blob(b"other")
        await until(lambda: not node.store.has(other) and node.store.bytes_needed == 0)
        status, errors = await node.verify(task)
        assert status == 0, errors
        assert cid_of(await node.client.get_blob(model)) == (await node.client.task(task)).model
        told = (await node.client.blobs.retention(cids)).blobs
        assert [blob.role for blob in told] == [BlobRole.ROUND] * 3 + [BlobRole.MODEL]
        days = [round((blob.until_ms - founders.timestamp_ms) / DAY_MS) for blob in told]
        assert days == [30, 30, 30, 365]

    async with running(founders, tmp_path, keep_rounds_days=MOMENT_DAYS) as node:
        await until(lambda: list(node.store) == [model])
        status, errors = await node.verify(task)
        assert status != 0
        assert "time was over (store.keep_rounds_days)" in errors
        assert cid_of(await node.client.get_blob(model)) == model

    brief = {"keep_rounds_days": MOMENT_DAYS, "keep_models_days": MOMENT_DAYS}
    async with running(founders, tmp_path, **brief) as node:
        await until(lambda: len(node.store) == 0)
        with pytest.raises(Unavailable, match=r"blob_unavailable.*deleted on .*keep_models_days"):
            await node.client.get_blob(model)
