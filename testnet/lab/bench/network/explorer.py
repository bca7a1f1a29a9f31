"""Measure what the explorer costs a node: 50 pages that show the overview.

One validator runs in its own process and makes two empty blocks per second. Each page is a
WebSocket that does what the overview does (`p2p_aios/explorer/pages/overview.js`): it follows
blocks and rounds, reads the node's status about once a second, and proofs, workers, jobs and
studies less often. The loads are those that the pages add, in percent of one core, as medians of
several windows: `voting` is the process that votes, `rpc` the one that serves the pages. `page_kb`
is what a browser without any of the files receives for the first page, before the blocks.
`testnet.lab.bench.network.page` adds the times that a browser needs, if Chromium is installed. No
comparable program is available as a package.
"""

import re
from typing import Any, Final
from urllib.parse import urljoin

import httpx2
import trio

from p2p_aios.ledger.registry.records import COMMITTEES, epoch_key
from p2p_aios.sdk.socket import NodeSocket, open_socket
from testnet.ensemble.processes import children_of
from testnet.lab.bench import Measured
from testnet.lab.bench.network.page import measure_page
from testnet.lab.bench.scratch import only_validators
from testnet.lab.bench.usage import node_pids, usage_of
from testnet.network import open_local_network
from testnet.quantiles import median

SECONDS: Final = 30.0
"""Length of the measurement without pages, and of the one with them."""
WINDOWS: Final = 6
WARM_UP_S: Final = 5.0
PAGES: Final = 50
BLOCKS_SHOWN: Final = 100
STATUS_S: Final = 1.0
"""Pause of the page between two reads of the status."""
PROOF_S: Final = 3.0
"""Pause between two proofs of the latest block (`p2p_aios/explorer/frame/checking.js`)."""
ACTIVITY_S: Final = 3.0
"""Pause between two rounds of `ACTIVITY` (`p2p_aios/explorer/pages/activity.js`)."""
ACTIVITY: Final[dict[str, dict[str, Any]]] = {
    "worker.list": {"limit": 100},
    "job.history": {"by_batch": True, "limit": 25},
    "study.list": {"limit": 25},
}
LINK: Final = re.compile(r'(src|href|from|import)[= ]*"([^"]+\.(?:js|css|svg))"')
"""Files that a page or a module loads at once. `import(…)` loads later."""


async def measure(seconds: float = SECONDS) -> Measured:
    """Returns (figures, peers) for a node with and without open pages."""
    async with open_local_network(only_validators(1)) as network:
        await trio.sleep(WARM_UP_S)
        (voting,) = node_pids(network.plan, network.state)
        (rpc,) = children_of(voting)
        url = network.plan.nodes[0].url
        files, size = await load_page(url)
        idle = await _loads([voting, rpc], seconds)
        async with trio.open_nursery() as nursery:
            first_ms = [await nursery.start(show_overview, url) for _ in range(PAGES)]
            await trio.sleep(WARM_UP_S)
            loads = await _loads([voting, rpc], seconds)
            nursery.cancel_scope.cancel()
        in_browser = await measure_page(url, network.layout.root / "browser")
    figures = {
        "rpc_cpu_percent": loads[1] - idle[1],
        "voting_cpu_percent": loads[0] - idle[0],
        "idle_rpc_cpu_percent": idle[1],
        "idle_voting_cpu_percent": idle[0],
        "first_blocks_p50_ms": median(first_ms) or 0.0,
        "page_kb": size / 1000,
        "page_files": float(files),
        **in_browser,
    }
    return {name: round(value, 2) for name, value in figures.items()}, {}


async def load_page(url: str) -> tuple[int, int]:
    """Load the page and all files that it needs at once, like a browser that has none of them.

    Returns their number, and the bytes that were received, with headers.
    """
    found = [f"{url}/"]
    size = 0
    async with httpx2.AsyncClient(trust_env=False) as http:
        for each in found:
            async with http.stream("GET", each) as answer:
                text = (await answer.aread()).decode()
                size += answer.num_bytes_downloaded + sum(
                    len(name) + len(value) + len(": \r\n") for name, value in answer.headers.raw
                )
            # An attribute is relative to the page, and an import to its module.
            links = [
                urljoin(found[0] if word in ("src", "href") else each, link)
                for word, link in LINK.findall(text)
            ]
            found += [link for link in dict.fromkeys(links) if link not in found]
    return len(found), size


async def show_overview(url: str, *, task_status: Any = trio.TASK_STATUS_IGNORED) -> None:
    """Do what an open page does, until cancelled.

    The start value is the time in milliseconds until the first blocks are there.
    """
    begun_s = trio.current_time()
    async with open_socket(url, None) as connection:
        for topic in ("blocks", "rounds"):
            await connection.call("subscribe", {"topic": topic})
        status = await connection.call("node.status", {})
        first = max(1, status["height"] - BLOCKS_SHOWN + 1)
        await connection.call("block.range", {"first": first, "count": BLOCKS_SHOWN})
        task_status.started(1000 * (trio.current_time() - begun_s))
        await connection.call("learn.list", {})
        await connection.call("network.members", {})
        await connection.call("chain.genesis", {})
        await _follow(connection)


async def _follow(connection: NodeSocket) -> None:
    epoch, due_s, proof_due_s, activity_due_s = None, 0.0, 0.0, 0.0
    while True:
        block = await connection.next_notice()
        if block["header"]["epoch"] != epoch:
            epoch = block["header"]["epoch"]
            key = (COMMITTEES.prefix + epoch_key(epoch)).hex()
            await connection.call("committee.get", {"epoch": epoch})
            await connection.call("state.proof", {"key": key})
        if trio.current_time() >= due_s:
            await connection.call("node.status", {})
            due_s = trio.current_time() + STATUS_S
        if trio.current_time() >= proof_due_s:
            await connection.call("block.proof", {})
            proof_due_s = trio.current_time() + PROOF_S
        if trio.current_time() >= activity_due_s:
            for method, params in ACTIVITY.items():
                await connection.call(method, params)
            activity_due_s = trio.current_time() + ACTIVITY_S


async def _loads(pids: list[int], seconds: float) -> list[float]:
    """Load of each process, in percent of one core: the median of WINDOWS windows."""
    windows: list[list[float]] = [[] for _ in pids]
    for _ in range(WINDOWS):
        begun_s, before = trio.current_time(), [usage_of([pid]).cpu_s for pid in pids]
        await trio.sleep(seconds / WINDOWS)
        took_s = trio.current_time() - begun_s
        for window, pid, spent_s in zip(windows, pids, before, strict=True):
            window.append(100 * (usage_of([pid]).cpu_s - spent_s) / took_s)
    return [median(window) or 0.0 for window in windows]
