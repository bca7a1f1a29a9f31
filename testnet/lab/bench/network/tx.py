"""Measure how many transfers per second a testnet of four validators finalizes.

The nodes run on this machine, without Ray, and the sender uses the same cores. All transfers are
signed before the measurement. They are sent in RPC batches: a batch has one transfer of each of a
hundred accounts, and the later transfers of these accounts go to the same node. The number of final
transfers is read afterwards, from the receipts of the finalized blocks. No comparable program is
available as a package.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Final

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import AiosError, invariant
from p2p_aios.ledger.signing import sign_action
from p2p_aios.node.identity import load_genesis
from p2p_aios.params import Params
from p2p_aios.sdk import Client
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.money import Transfer
from p2p_aios.types.receipt import SUCCESS
from p2p_aios.units import AIOS, Amount, Hash, Height
from testnet.ensemble.control import open_testnet
from testnet.folder.layout import Layout, Plan
from testnet.health.inspection import compare_nodes
from testnet.lab.bench import Measured
from testnet.lab.bench.scratch import scratch_testnet
from testnet.lab.bench.usage import node_pids, node_usage
from testnet.quantiles import median, quantile

NAME: Final = "tx"

NODES: Final = 4
SECONDS: Final = 20.0
WARM_UP_S: Final = 4.0
"""Time until blocks are equally full. It is not measured."""
OFFERED_PER_S: Final = 1_200
"""Rate at which all senders together try to send. The chain may accept less."""
BATCH: Final = 100
BACKLOG_MAX: Final = 3_000
"""Transfers that may be sent and not yet final. At this limit the senders wait."""
POLL_S: Final = 0.02
ACCOUNTS_PER_NODE: Final = 500
BALANCE: Final = Amount(1_000 * AIOS)
AMOUNT: Final = Amount(1_000)


@dataclass(slots=True)
class Load:
    """What was sent, and what became final."""

    sent: int = 0
    refused: int = 0
    final: int = 0
    """Number of transactions in the finalized blocks."""
    heights: list[Height] = field(default_factory=list)
    """Heights of the blocks that became final during the measurement."""
    intervals_ms: list[float] = field(default_factory=list)
    """Time between the timestamps of consecutive blocks."""
    is_measuring: bool = False
    cpu_s: float = 0.0
    """Processor time of all nodes during the measurement."""
    rss_mb: float = 0.0
    """Memory of the largest node."""


def measure(seconds: float = SECONDS) -> Measured:
    """Returns (figures, peers), measured over `seconds` of load after a warm-up."""
    return trio.run(_measure, seconds)


async def _measure(seconds: float) -> Measured:
    senders = [generate_key() for _ in range(NODES * ACCOUNTS_PER_NODE)]
    funds = tuple((key.address, BALANCE) for key in senders)
    with scratch_testnet(NODES, funds) as (layout, plan):
        count = int(OFFERED_PER_S * (WARM_UP_S + seconds + 1))
        batches = sign_all(layout, senders, -(-count // (NODES * BATCH)))
        async with open_testnet(layout) as state:
            load = await _run(plan, batches, seconds, node_pids(plan, state))
            final, failed = await _count_receipts(plan, load.heights)
            forks = await compare_nodes(plan.nodes)
    figures = {
        "finalized_per_s": final / seconds,
        "block_interval_p50_ms": median(load.intervals_ms),
        "block_interval_p95_ms": quantile(load.intervals_ms, 0.95),
        "offered_per_s": float(OFFERED_PER_S),
        "node_cpu_ms_per_transfer": 1000 * load.cpu_s / (NODES * max(1, final)),
        "rss_mb": load.rss_mb,
        "refused": float(load.refused),
        "failed": float(failed),
        "forks": float(len(forks)),
    }
    return {name: round(value, 2) for name, value in figures.items() if value is not None}, {}


def sign_all(layout: Layout, senders: list[KeyPair], rounds: int) -> list[list[list[bytes]]]:
    """The batches for each node, in the order in which they must be sent."""
    genesis = load_genesis(layout.genesis_file)
    chain, params = chain_id(genesis), genesis.params
    return [list(_batches(chain, params, senders[node::NODES], rounds)) for node in range(NODES)]


def _batches(
    chain: Hash, params: Params, senders: list[KeyPair], count: int
) -> Iterator[list[bytes]]:
    invariant(len(senders) % BATCH == 0, "a batch holds one transfer of each sender")
    groups = [senders[low : low + BATCH] for low in range(0, len(senders), BATCH)]
    for number in range(count):
        nonce, group = divmod(number, len(groups))
        yield [
            _transfer(chain, params, key, nonce, groups[group][index - 1])
            for index, key in enumerate(groups[group])
        ]


def _transfer(chain: Hash, params: Params, key: KeyPair, nonce: int, to: KeyPair) -> bytes:
    expires = Height(params.transaction_lifetime_blocks)
    pay = Transfer(to.address, AMOUNT)
    return sign_action(key, chain, params, pay, nonce=nonce, expires=expires).raw


async def _run(
    plan: Plan, batches: list[list[list[bytes]]], seconds: float, pids: list[int]
) -> Load:
    load = Load()
    async with trio.open_nursery() as nursery:
        await nursery.start(_follow, plan.nodes[0].url, load)
        for index, node in enumerate(plan.nodes):
            nursery.start_soon(_send, node.url, batches[index], load, index / NODES)
        await trio.sleep(WARM_UP_S)
        load.is_measuring, before = True, node_usage(pids)
        await trio.sleep(seconds)
        load.is_measuring, after = False, node_usage(pids)
        load.cpu_s, load.rss_mb = after.cpu_s - before.cpu_s, after.rss_mb
        nursery.cancel_scope.cancel()
    return load


async def _send(url: str, batches: list[list[bytes]], load: Load, offset: float) -> None:
    """Send one node's batches at its share of the rate.

    `offset` delays the start by a part of the pause between two batches, so that the nodes do not
    all get their batches at the same time.
    """
    gap_s = BATCH * NODES / OFFERED_PER_S
    due_s = trio.current_time() + offset * gap_s
    async with Client(url) as client:
        for batch in batches:
            await trio.sleep_until(due_s)
            due_s = max(due_s + gap_s, trio.current_time() - gap_s)
            while load.sent - load.refused - load.final > BACKLOG_MAX:
                await trio.sleep(POLL_S)
            load.sent += len(batch)
            answers = await client.submit_all(batch)
            load.refused += sum(isinstance(answer, AiosError) for answer in answers)


async def _follow(url: str, load: Load, task_status: Any = trio.TASK_STATUS_IGNORED) -> None:
    previous_ms: int | None = None
    async with Client(url) as client, client.subscribe_blocks() as blocks:
        task_status.started()
        async for summary in blocks:
            header = summary.header
            load.final += summary.transactions
            if load.is_measuring:
                load.heights.append(header.height)
                if previous_ms is not None:
                    load.intervals_ms.append(header.timestamp_ms - previous_ms)
            previous_ms = header.timestamp_ms


async def _count_receipts(plan: Plan, heights: list[Height]) -> tuple[int, int]:
    """Number of transactions in these blocks that succeeded, and that failed."""
    codes: list[str] = []
    async with Client(plan.nodes[-1].url) as client:
        for height in heights:
            block = await client.block(height, has_outcome=True)
            invariant(block.outcome is not None, "the outcome was asked for")
            assert block.outcome is not None
            codes += [receipt.code for receipt in block.outcome.receipts]
    return codes.count(SUCCESS), len(codes) - codes.count(SUCCESS)
