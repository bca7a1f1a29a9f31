"""What an open page asks of its node, and whether `aios bench explorer` does the same."""

import json
import time
from collections import Counter
from pathlib import Path
from typing import Any, Final

import pytest
import trio

from p2p_aios.explorer.files import explorer_routes
from p2p_aios.sdk.socket import NodeSocket
from p2p_aios.solo.chain import Solo
from testnet.lab.bench.network.explorer import load_page, show_overview
from testnet.lab.bench.network.page import measure_page
from tests.explorer.visiting import browsing, needs_chromium
from tests.node.chain_backend import ChainBackend
from tests.node.founders import Founders
from tests.rpc.serving import serving
from tests.rpc.world import await_histories, keeping_histories, make_blocks, open_world

pytestmark = [pytest.mark.slow, pytest.mark.alone, needs_chromium]

SECONDS: Final = 12
RECORD: Final = """
globalThis.asked = [];
const send = WebSocket.prototype.send;
WebSocket.prototype.send = function (text) {
  asked.push(JSON.parse(text).method);
  send.call(this, text);
};
"""
LOADED: Final = """
performance.getEntriesByType("resource").filter(({startTime, name}) => (
  startTime < performance.getEntriesByType("navigation")[0].loadEventStart && !name.includes("/ws?")
)).length
"""


async def live(solo: Solo) -> None:
    for _ in range(2 * SECONDS):
        await make_blocks(solo, 1)
        await trio.sleep(0.5)


async def test_the_bench_loads_and_asks_what_the_page_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    by_bench: Counter[str] = Counter()
    usual = NodeSocket.call

    async def call(self: NodeSocket, method: str, params: dict[str, Any]) -> Any:
        by_bench[method] += 1
        return await usual(self, method, params)

    async with (
        open_world() as solo,
        keeping_histories(solo, tmp_path / "index"),
        browsing(tmp_path / "browser") as browser,
        serving(backend=solo, routes=explorer_routes()) as served,
    ):
        await make_blocks(solo, 1)
        await await_histories(solo)
        await browser.send("Page.addScriptToEvaluateOnNewDocument", source=RECORD)
        await browser.send("Page.navigate", url=served.url)
        await live(solo)
        by_page = Counter(json.loads(await browser.run("JSON.stringify(asked)")))
        files, _ = await load_page(served.url)
        assert files == 1 + await browser.run(LOADED)

        monkeypatch.setattr(NodeSocket, "call", call)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(show_overview, served.url)
            await live(solo)
            nursery.cancel_scope.cancel()
    assert by_page.keys() == by_bench.keys()
    for method, count in by_page.items():
        assert abs(by_bench[method] - count) <= 2 + 0.2 * count, method


async def test_the_bench_times_the_page_and_its_checks(tmp_path: Path) -> None:
    founders = Founders(timestamp_ms=int(time.time() * 1000))
    async with founders.open_chain(tmp_path / "chain") as chain:
        await founders.extend(chain)
        async with serving(backend=ChainBackend(chain), routes=explorer_routes()) as served:
            found = await measure_page(served.url, tmp_path / "browser")
    assert 0 < found["first_block_shown_ms"] < found["first_proof_shown_ms"]
    assert 0 < found["certificate_4_ms"] < found["certificate_64_ms"]
