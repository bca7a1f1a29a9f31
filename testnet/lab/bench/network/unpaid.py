"""Measure the time between blocks while nodes get transactions that can never be included.

190 accounts have a balance of one fee each. Each account signs 63 transactions, but does not send
the one with the first nonce. So none of the 11,970 transactions can be included, and no fee is
paid. First a client submits them to the RPC of every node. Then a peer gossips them repeatedly.
Four validators run on this machine, without Ray. No comparable program is available as a package.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Final

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.node.identity import load_genesis
from p2p_aios.sdk import Client, sign_action
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.money import Transfer
from p2p_aios.units import Amount, Height
from testnet.folder.layout import Layout, Plan
from testnet.health.inspection import compare_nodes
from testnet.lab.bench import Measured
from testnet.lab.bench.network.floods import MESSAGE, open_peer, publish_transactions
from testnet.lab.bench.scratch import only_validators, scratch_folder
from testnet.lab.bench.usage import node_pids, usage_of
from testnet.network import NetworkSpec, open_local_network
from testnet.quantiles import median, quantile

NODES: Final = 4
SECONDS: Final = 60.0
ACCOUNTS: Final = 190
EACH: Final = 63
"""Transactions of each account, from nonce 1 on."""
BALANCE: Final = Amount(125_000)
"""0.00125 AIOS: one fee."""
BATCH: Final = 100
PAUSE_S: Final = 0.5
"""Pause of the gossiping peer between two messages."""


async def measure(seconds: float = SECONDS) -> Measured:
    """Returns (figures, peers): half of `seconds` after the client, half while the peer gossips."""
    senders = [generate_key() for _ in range(ACCOUNTS)]
    funds = tuple((key.address, BALANCE) for key in senders)
    with scratch_folder(only_validators(NODES, funds)) as (layout, plan):
        raws = sign_unpaid(layout, senders)
        async with open_local_network(NetworkSpec(root=layout.root)) as network:
            pids = node_pids(plan, network.state)
            figures = await _run(plan, layout, raws, seconds / 2, pids)
            figures["forks"] = len(await compare_nodes(plan.nodes))
    return {name: round(value, 2) for name, value in figures.items()}, {}


def sign_unpaid(layout: Layout, senders: Sequence[KeyPair]) -> list[bytes]:
    """All transactions, grouped by account."""
    genesis = load_genesis(layout.genesis_file)
    chain, params = chain_id(genesis), genesis.params
    pay = Transfer(senders[0].address, Amount(1))
    expires = Height(params.transaction_lifetime_blocks)
    return [
        sign_action(key, chain, params, pay, nonce=nonce, expires=expires).raw
        for key in senders
        for nonce in range(1, EACH + 1)
    ]


async def _run(
    plan: Plan, layout: Layout, raws: list[bytes], seconds: float, pids: list[int]
) -> dict[str, float]:
    async with trio.open_nursery() as submitting:
        for node in plan.nodes:
            submitting.start_soon(_submit, node.url, raws)
    figures = await _watch(plan, pids, seconds, "submitted")
    async with trio.open_nursery() as gossiping:
        await gossiping.start(_gossip, layout, plan, raws)
        figures |= await _watch(plan, pids, seconds, "gossiped")
        gossiping.cancel_scope.cancel()
    return figures


async def _submit(url: str, raws: list[bytes]) -> None:
    async with Client(url) as client:
        for low in range(0, len(raws), BATCH):
            await client.submit_all(raws[low : low + BATCH])


async def _gossip(
    layout: Layout, plan: Plan, raws: list[bytes], task_status: Any = trio.TASK_STATUS_IGNORED
) -> None:
    """Run a peer that connects to every node and sends all transactions again and again."""
    async with open_peer(layout, plan) as gossip:
        task_status.started()
        while True:
            for low in range(0, len(raws), MESSAGE):
                await publish_transactions(gossip, raws[low : low + MESSAGE])
                await trio.sleep(PAUSE_S)


async def _watch(plan: Plan, pids: list[int], seconds: float, during: str) -> dict[str, float]:
    """Block intervals, the nodes' processor time, and the transactions that wait at the end."""
    before = usage_of(pids)
    async with Client(plan.nodes[0].url) as client:
        first = (await client.status()).height
        await trio.sleep(seconds)
        status = await client.status()
        used_s = usage_of(pids).cpu_s - before.cpu_s
        blocks = await client.blocks(first)
    stamps = [each.header.timestamp_ms for each in blocks if each.header.height <= status.height]
    intervals_ms = [float(later - earlier) for earlier, later in pairwise(stamps)]
    return {
        f"{during}_interval_p50_ms": median(intervals_ms) or 0.0,
        f"{during}_interval_p99_ms": quantile(intervals_ms, 0.99) or 0.0,
        f"{during}_node_cpu_percent": 100 * used_s / (NODES * seconds),
        f"{during}_waiting": float(status.waiting),
    }
