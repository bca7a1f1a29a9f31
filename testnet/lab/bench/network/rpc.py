"""Measure a node's RPC: single requests, batches, and the cost of subscribers.

One validator runs in its own process and makes two empty blocks per second. The clients run on the
same machine and use little processor time. They ask for many different accounts, so that no answer
comes from a cache. `subscribers_cpu_percent` is the additional load of the node, in percent of one
core, when 200 WebSockets follow its blocks. No comparable program is available as a package.
"""

import json
import secrets
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from itertools import cycle
from typing import Final

import trio

from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import invariant
from p2p_aios.units import AIOS, Address, Amount
from testnet.lab.bench import Measured
from testnet.lab.bench.network.rawclient import RawConnection
from testnet.lab.bench.scratch import only_validators
from testnet.lab.bench.usage import node_pids, node_usage
from testnet.network import open_local_network
from testnet.quantiles import median, quantile

SECONDS: Final = 10.0
"""Length of each part of the measurement."""
WARM_UP_S: Final = 5.0
CLIENTS: Final = 8
"""Concurrent connections."""
BATCH: Final = 100
ACCOUNTS: Final = 4_000
"""Accounts that the requests ask for, one after the other."""
SUBSCRIBERS: Final = 200
SUBSCRIBE: Final = '{"jsonrpc":"2.0","id":1,"method":"subscribe","params":{"topic":"blocks"}}'


async def measure(seconds: float = SECONDS) -> Measured:
    """Returns (figures, peers) for single requests, batches and subscribers."""
    accounts = [Address(secrets.token_bytes(20)) for _ in range(ACCOUNTS)]
    funds = tuple((account, Amount(AIOS)) for account in accounts)
    async with open_local_network(only_validators(1, funds)) as network:
        plan, state = network.plan, network.state
        await trio.sleep(WARM_UP_S)
        port, pid = plan.nodes[0].rpc_port, node_pids(plan, state)[0]
        single = await _ask(port, _messages(accounts, 1), seconds)
        batched = await _ask(port, _messages(accounts, BATCH), seconds)
        idle = await _cpu_percent(pid, seconds)
        followed, received = await _follow(port, pid, seconds)
    figures = {
        "requests_per_s": len(single) / seconds,
        "p50_ms": median(single),
        "p99_ms": quantile(single, 0.99),
        "batched_requests_per_s": BATCH * len(batched) / seconds,
        "batched_p99_ms": quantile(batched, 0.99),
        "idle_cpu_percent": idle,
        "subscribers_cpu_percent": followed - idle,
        "received_kb_per_s": received / 1000 / seconds,
    }
    return {name: round(value, 2) for name, value in figures.items() if value is not None}, {}


def _messages(accounts: list[Address], calls: int) -> list[bytes]:
    """Requests that ask for each account once, `calls` in each message."""
    asked = [_call(account) for account in accounts]
    batches = [asked[start : start + calls] for start in range(0, len(asked), calls)]
    return [json.dumps(batch if calls > 1 else batch[0]).encode() for batch in batches]


def _call(account: Address) -> dict[str, object]:
    params = {"address": format_address(account)}
    return {"jsonrpc": "2.0", "id": 1, "method": "account.get", "params": params}


async def _ask(port: int, messages: list[bytes], seconds: float) -> list[float]:
    """Milliseconds that each message took, for all clients together."""
    took_ms: list[float] = []
    bodies = cycle(messages)

    async def ask() -> None:
        async with RawConnection(port) as connection:
            while True:
                request = connection.request(next(bodies))
                begun_s = trio.current_time()
                answer = await connection.ask(request)
                took_ms.append(1000 * (trio.current_time() - begun_s))
                invariant(b'"error"' not in answer, "the node answers every call")

    await _together([ask] * CLIENTS, seconds)
    return took_ms


async def _follow(port: int, pid: int, seconds: float) -> tuple[float, int]:
    """Returns the node's load in percent of one core, and the bytes that subscribers received."""
    received = 0

    async def drain(connection: RawConnection) -> None:
        nonlocal received
        count = await connection.drain(seconds)
        received += count

    async with AsyncExitStack() as opened, trio.open_nursery() as nursery:
        for _ in range(SUBSCRIBERS):
            connection = await opened.enter_async_context(RawConnection(port))
            await connection.follow(SUBSCRIBE)
            nursery.start_soon(drain, connection)
        percent = await _cpu_percent(pid, seconds)
    return percent, received


async def _cpu_percent(pid: int, seconds: float) -> float:
    before_s, begun_s = node_usage([pid]).cpu_s, trio.current_time()
    await trio.sleep(seconds)
    return 100 * (node_usage([pid]).cpu_s - before_s) / (trio.current_time() - begun_s)


async def _together(tasks: list[Callable[[], Awaitable[None]]], seconds: float) -> None:
    with trio.move_on_after(seconds):
        async with trio.open_nursery() as nursery:
            for task in tasks:
                nursery.start_soon(task)
