"""Measure the time between blocks, and the time until a transfer is final.

A testnet of four validators runs on this machine, without Ray, and gets 20 transfers per second.
The client measures finality: from before it signs a transaction until the event of the finalized
block arrives. No comparable program is available as a package.
"""

from functools import partial
from typing import Final

import trio

from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.sdk import Client
from testnet.demo.progress import Progress, follow
from testnet.folder.layout import WALLETS, Layout, Plan
from testnet.health.inspection import compare_nodes
from testnet.lab.bench import Measured
from testnet.lab.bench.scratch import only_validators
from testnet.network import open_local_network
from testnet.quantiles import median, quantile
from testnet.traffic import Traffic, Wallet

NODES: Final = 4
TRANSFERS_PER_S: Final = 20.0
SECONDS: Final = 60.0
WARM_UP_S: Final = 5.0
"""Time for connections and caches to settle. It is not measured."""
DRAIN_S_MAX: Final = 5.0


async def measure(seconds: float = SECONDS) -> Measured:
    """Returns (figures, peers): medians and high quantiles over `seconds` of traffic."""
    begun_s = trio.current_time()
    async with open_local_network(only_validators(NODES)) as network:
        setup_s = trio.current_time() - begun_s
        progress, traffic = await _run(network.layout, network.plan, seconds)
        forks = await compare_nodes(network.plan.nodes)
    figures = {
        "block_interval_p50_ms": median(progress.intervals_ms),
        "block_interval_p95_ms": quantile(progress.intervals_ms, 0.95),
        "block_arrival_p50_ms": median(progress.arrivals_ms),
        "finality_p50_ms": median(progress.finality_ms),
        "finality_p99_ms": quantile(progress.finality_ms, 0.99),
        "transfers_per_s": len(progress.finality_ms) / seconds,
        "refused": float(traffic.refused),
        "forks": float(len(forks)),
        "setup_s": setup_s,
    }
    return {name: round(value, 2) for name, value in figures.items() if value is not None}, {}


async def _run(layout: Layout, plan: Plan, seconds: float) -> tuple[Progress, Traffic]:
    progress = Progress()
    traffic = Traffic(progress.on_final)
    async with Client(plan.nodes[0].url) as client, trio.open_nursery() as nursery:
        async with trio.open_nursery() as sending:
            sending.start_soon(traffic.run, _wallets(layout, plan), TRANSFERS_PER_S)
            await trio.sleep(WARM_UP_S)
            progress.finality_ms.clear()
            following = partial(follow, client, progress, lambda: None)
            nursery.start_soon(following, trio.Event())
            await trio.sleep(seconds)
            sending.cancel_scope.cancel()
        await traffic.drain(DRAIN_S_MAX)
        nursery.cancel_scope.cancel()
    return progress, traffic


def _wallets(layout: Layout, plan: Plan) -> list[Wallet]:
    keys = [load_keystore(layout.wallet(name), None) for name in WALLETS]
    return [
        Wallet(key, plan.nodes[1 + number].url, keys[(number + 1) % len(keys)].address)
        for number, key in enumerate(keys)
    ]
