"""Measure processor time and memory of an idle testnet with four validators.

The nodes run on this machine, without Ray, and make two empty blocks per second. Processor time is
a percentage of one core, for all nodes together. The supervisor is measured separately, because
real nodes have none. Memory is that of the largest node, including the process that serves its RPC.
No comparable program is available as a package.
"""

from typing import Final

import trio

from p2p_aios.sdk import Client
from testnet.ensemble.control import open_testnet
from testnet.ensemble.state import EnsembleState
from testnet.folder.layout import Plan
from testnet.lab.bench import Measured
from testnet.lab.bench.scratch import scratch_testnet
from testnet.lab.bench.usage import node_pids, node_usage, usage_of

NAME: Final = "node"

NODES: Final = 4
SECONDS: Final = 600.0
WARM_UP_S: Final = 10.0
"""Time for imports, connections and the first blocks. It is not measured."""


def measure(seconds: float = SECONDS) -> Measured:
    """Returns (figures, peers), measured over `seconds` without transactions."""
    return trio.run(_measure, seconds)


async def _measure(seconds: float) -> Measured:
    with scratch_testnet(NODES) as (layout, plan):
        async with open_testnet(layout) as state:
            return await _watch(plan, state, seconds), {}


async def _watch(plan: Plan, state: EnsembleState, seconds: float) -> dict[str, float]:
    nodes, supervisor = node_pids(plan, state), [state.supervisor.pid]
    await trio.sleep(WARM_UP_S)
    begun_s, height = trio.current_time(), await _height(plan)
    before, watched_before = node_usage(nodes), usage_of(supervisor)
    await trio.sleep(seconds)
    after, watched_after = node_usage(nodes), usage_of(supervisor)
    took_s = trio.current_time() - begun_s
    figures = {
        "idle_cpu_percent": 100 * (after.cpu_s - before.cpu_s) / took_s,
        "supervisor_cpu_percent": 100 * (watched_after.cpu_s - watched_before.cpu_s) / took_s,
        "rss_mb": after.rss_mb,
        "rss_growth_mb": after.rss_mb - before.rss_mb,
        "blocks_per_s": (await _height(plan) - height) / took_s,
    }
    return {name: round(value, 2) for name, value in figures.items()}


async def _height(plan: Plan) -> int:
    async with Client(plan.nodes[0].url) as client:
        return (await client.status()).height
