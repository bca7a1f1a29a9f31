"""The effect of attacks on the RPC. Each attack runs twice: with one client, and with many.

The testnet has two validators, and both must vote for every block. All attacks go to the first one,
so a slow first validator delays every block. Figures:

- `interval_p99_ms`: time between finalized blocks, as the second validator reports them
- `added_ms`: the part of it that the attack caused
- `call_p99_ms`: time that an honest client waits for an answer, with a new connection for each call

Real attackers would run on other machines, so these run with the lowest priority. No comparable
program is available as a package.
"""

import subprocess
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

import tomlkit
import trio

from p2p_aios.errors import AiosError, Invalid
from p2p_aios.sdk import Client
from p2p_aios.system.children import child_environment, python_command
from testnet.folder.layout import Layout, NodePlan
from testnet.lab.bench.network.attacks import ATTACKS
from testnet.lab.bench.network.rawclient import RawConnection
from testnet.lab.bench.scratch import only_validators, scratch_folder
from testnet.lab.bench.tables import attack_line
from testnet.network import NetworkSpec, open_local_network
from testnet.quantiles import median, quantile

SECONDS: Final = 10.0
"""Length of each attack, and of the measurement without an attack."""
CLIENTS: Final = (1, 64)
WARM_UP_S: Final = 8.0
RECOVERY_S: Final = 2.0
"""Length of the measurement that shows whether a testnet has recovered."""
RECOVERY_S_MAX: Final = 20.0
"""If the testnet has not recovered by then, it is started again."""
CALL_PAUSE_S: Final = 0.05
CALL_S_MAX: Final = 10.0
REST: Final = "rest"
COLUMNS: Final = (
    "blocks_per_s", "interval_p50_ms", "interval_p99_ms", "added_ms",
    "call_p50_ms", "call_p99_ms", "calls_failed",
)  # fmt: skip

Figures = dict[str, float]


@dataclass(slots=True)
class Observation:
    """What an observer and an honest client measured during one attack."""

    begun_s: float
    arrivals_s: list[float] = field(default_factory=list)
    """Arrival times of finalized blocks."""
    calls_ms: list[float] = field(default_factory=list)
    failed: int = 0
    """Number of calls without an answer."""
    asked_s: float | None = None
    """Start of the call that has no answer yet."""

    def figures(self, end_s: float) -> Figures:
        """An unfinished interval at the end counts if it is longer than all others."""
        arrivals = self.arrivals_s or [self.begun_s]
        intervals = [1000 * (later - earlier) for earlier, later in pairwise(arrivals)]
        _close(intervals, arrivals[-1], end_s)
        _close(self.calls_ms, self.asked_s, end_s)
        return {
            "blocks_per_s": len(self.arrivals_s) / (end_s - self.begun_s),
            "interval_p50_ms": median(intervals) or 0.0,
            "interval_p99_ms": quantile(intervals, 0.99) or 0.0,
            "call_p50_ms": median(self.calls_ms) or 1000 * CALL_S_MAX,
            "call_p99_ms": quantile(self.calls_ms, 0.99) or 1000 * CALL_S_MAX,
            "calls_failed": float(self.failed),
        }


def measure(
    seconds: float = SECONDS,
    attack: Sequence[str] = (),
    report: Callable[[str], None] = lambda _: None,
) -> tuple[Figures, Figures]:
    """Returns (figures, peers) for all attacks, or for the chosen ones.

    Raises Invalid(`unknown_attack`).
    """
    if not ATTACKS.keys() >= set(attack):
        raise Invalid("unknown_attack", f"choose one of {', '.join(ATTACKS)}")
    return trio.run(_measure, seconds, attack or tuple(ATTACKS), report), {}


async def _measure(
    seconds: float, attacks: Sequence[str], report: Callable[[str], None]
) -> Figures:
    figures: Figures = {}

    def keep(attack: str, clients: int, found: Figures) -> None:
        found = {name: round(found[name], 1) for name in COLUMNS}
        figures.update({f"{attack}_{clients}_{name}": value for name, value in found.items()})
        report(attack_line(attack, clients, found))

    with scratch_folder(only_validators(2)) as (layout, plan):
        victim, observer = plan.nodes
        _treat_as_strangers(layout, victim)
        trials = [(attack, clients) for attack in attacks for clients in CLIENTS]
        rest: Figures = {}
        while trials:
            # It starts again if an attack has broken it.
            async with open_local_network(NetworkSpec(root=layout.root)):
                await trio.sleep(WARM_UP_S)
                if not rest:
                    rest = await _watch(victim, observer, 2 * seconds)
                    keep(REST, 0, {**rest, "added_ms": 0.0})
                while trials:
                    attack, clients = trials.pop(0)
                    found = await _suffer(victim, observer, attack, clients, seconds)
                    added_ms = found["interval_p99_ms"] - rest["interval_p99_ms"]
                    keep(attack, clients, {**found, "added_ms": added_ms})
                    if not await _recovers(victim, observer, rest):
                        break
    return figures


async def _recovers(victim: NodePlan, observer: NodePlan, rest: Figures) -> bool:
    """Whether blocks come as fast as before, so that one attack does not affect the next."""
    with trio.move_on_after(RECOVERY_S_MAX):
        while True:
            found = await _watch(victim, observer, RECOVERY_S)
            if found["blocks_per_s"] > rest["blocks_per_s"] / 2 and not found["calls_failed"]:
                return True
    return False


def _treat_as_strangers(layout: Layout, node: NodePlan) -> None:
    """Make the node apply the limits of remote clients to clients on this machine."""
    path = layout.node(node.name) / "config.toml"
    config = tomlkit.parse(path.read_text())
    config["rpc"]["limits"] = {"limits_loopback": True}
    path.write_text(tomlkit.dumps(config))


async def _suffer(
    victim: NodePlan, observer: NodePlan, attack: str, clients: int, seconds: float
) -> Figures:
    command = python_command(
        "testnet.lab.bench.network.attacker", attack, victim.rpc_port, clients, seconds + 1
    )
    attacker = subprocess.Popen(command, env=child_environment())
    try:
        await trio.sleep(1)  # until the attack has begun
        return await _watch(victim, observer, seconds)
    finally:
        attacker.kill()
        attacker.wait()


async def _watch(victim: NodePlan, observer: NodePlan, seconds: float) -> Figures:
    seen = Observation(trio.current_time())
    with trio.move_on_after(seconds):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_follow, observer, seen)
            while True:
                await _call(victim.rpc_port, seen)
                await trio.sleep(CALL_PAUSE_S)
    return seen.figures(trio.current_time())


async def _follow(observer: NodePlan, seen: Observation) -> None:
    async with Client(observer.url) as client, client.subscribe_blocks() as blocks:
        async for _ in blocks:
            seen.arrivals_s.append(trio.current_time())


async def _call(port: int, seen: Observation) -> None:
    """Send one request on a new connection."""
    seen.asked_s = trio.current_time()
    is_answered = False
    with suppress(AiosError, OSError, trio.BrokenResourceError), trio.move_on_after(CALL_S_MAX):
        async with RawConnection(port) as connection:
            question = b'{"jsonrpc":"2.0","id":1,"method":"supply.get"}'
            is_answered = b'"result"' in await connection.ask(connection.request(question))
    if is_answered:
        seen.calls_ms.append(1000 * (trio.current_time() - seen.asked_s))
    else:
        seen.failed += 1
    seen.asked_s = None


def _close(samples_ms: list[float], since_s: float | None, end_s: float) -> None:
    if since_s is not None and 1000 * (end_s - since_s) > max(samples_ms, default=0.0):
        samples_ms.append(1000 * (end_s - since_s))
