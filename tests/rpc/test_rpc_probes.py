"""`/health` and `/ready`, and clients that leave a node which is not ready."""

import time
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
import trio

from p2p_aios.rpc import probes
from p2p_aios.sdk import Client, subscription, transport
from p2p_aios.solo.chain import Solo
from p2p_aios.types.views import NodeProblem
from tests.rpc.serving import DEFAULT, serving
from tests.rpc.test_rpc_sign_in import public
from tests.rpc.world import make_blocks, open_world

STALLED = {"problems": (NodeProblem("stalled", "no block for a minute", True),)}


class Reporting(Solo):
    """Its last block is from now, and the test says what else it reports. None: it hangs."""

    told = None

    async def status(self):
        if self.told is None:
            await trio.sleep_forever()
        now = {"timestamp_ms": time.time_ns() // 1_000_000, "uptime_ms": 600_000, "problems": ()}
        return replace(await super().status(), **now | self.told)


@asynccontextmanager
async def reporting(height, config=DEFAULT):
    async with open_world(Reporting) as backend, serving(config, backend) as served:
        backend.told = {}
        await make_blocks(backend, height)
        yield served


@pytest.mark.parametrize(
    ("told", "health", "reasons"),
    [
        ({}, 200, []),
        ({"problems": (NodeProblem("clock", "late", False),)}, 200, []),
        (STALLED, 200, ["stalled"]),
        ({"is_syncing": True}, 200, []),
        ({"is_syncing": True, "timestamp_ms": 1}, 200, ["syncing"]),
        ({"timestamp_ms": 1}, 200, ["starting"]),
        (None, 503, ["silent"]),
    ],
)
async def test_probes_need_no_token_and_no_name(told, health, reasons, monkeypatch):
    if told is None:
        monkeypatch.setattr(probes, "STATUS_S_MAX", 0.01)
    async with reporting(1, public()) as served:
        served.backend.told = told
        for path, status in (("/health", health), ("/ready", 503 if reasons else 200)):
            for verb in ("HEAD", "GET"):
                answer = await served.http.request(verb, path, headers={"host": "balancer"})
                assert answer.status_code == status
            assert answer.json()["ok"] is (status == 200)
        assert [each["code"] for each in answer.json()["reasons"]] == reasons


async def test_a_client_leaves_a_stalled_node_unless_all_are_stalled():
    async with reporting(1) as first, reporting(2) as second:
        for told, other, height in (({}, {}, 1), (STALLED, {}, 2), (STALLED, STALLED, 1)):
            first.backend.told, second.backend.told = told, other
            async with Client([first.url, second.url], tries=1) as client:
                assert (await client.block()).header.height == height


async def test_a_subscriber_leaves_a_node_that_stalls(monkeypatch):
    for module in (subscription, transport):
        monkeypatch.setattr(module, "READY_S", 0.05)
    async with reporting(1) as first, reporting(3) as second:
        urls = [first.url, second.url]
        async with Client(urls) as client, client.subscribe_blocks() as blocks:
            first.backend.told = STALLED
            with trio.fail_after(60):
                assert [(await anext(blocks)).header.height for _ in range(2)] == [2, 3]
