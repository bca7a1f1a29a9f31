"""Measure rounds with many contributors that use only the RPC, each in a process of its own.

Four validators and all contributors share this machine, and there is no Ray. The task is that of
the demo, with public test rows. One contributor talks through a relay, which counts its bytes. The
RPC has no TLS here. docs/reference/benchmarks.md calculates with these figures.
"""

import re
import shutil
import statistics
import subprocess
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import pairwise
from typing import Final

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import Unavailable, require
from p2p_aios.node.genesis import WORKING_BALANCE
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.subscription import Notifications
from p2p_aios.system.children import child_environment
from p2p_aios.types.learning import Verdict
from p2p_aios.types.learning_events import (
    AttestOpened,
    InspectOpened,
    RevealOpened,
    RoundOpened,
    RoundSettled,
    RoundVoided,
    SealOpened,
    TaskOpened,
)
from p2p_aios.types.views import EventNotice
from testnet.demo.submission import submit_digits
from testnet.ensemble.readiness import REGISTERED, require_hope
from testnet.ensemble.service import ServiceProcess, stop_services
from testnet.folder.digits import digits_task, write_digits
from testnet.folder.layout import Layout, Plan
from testnet.lab.bench import Measured
from testnet.lab.bench.scratch import only_validators
from testnet.lab.bench.usage import family_usage, node_pids, usage_of
from testnet.network import open_local_network
from testnet.standalone import make_standalone

VALIDATORS: Final = 4
ROUNDS: Final = 5
WINDOW_BLOCKS: Final = 120
"""Phases close early, so a long window costs nothing."""
IDLE_S: Final = 6.0
STARTING_MAX: Final = 4
"""Processes that load their modules at the same time."""
JOIN_S_MAX: Final = 120.0
PHASES: Final = {
    RoundOpened: "drawing",
    RevealOpened: "commit",
    InspectOpened: "reveal",
    SealOpened: "inspect",
    AttestOpened: "seal",
    RoundSettled: "attest",
}
"""By the event that ends them."""


@dataclass(slots=True)
class CountingRelay:
    """Passes TCP connections on to a port of this machine."""

    port: int
    sent: int = 0
    received: int = 0
    requests: int = 0

    async def serve(self, client: trio.SocketStream) -> None:
        with suppress(OSError):
            node = await trio.open_tcp_stream("127.0.0.1", self.port)
            async with node, trio.open_nursery() as nursery:
                nursery.start_soon(self._copy, client, node, True, nursery.cancel_scope)
                await self._copy(node, client, False, nursery.cancel_scope)

    async def _copy(
        self, source: trio.SocketStream, to: trio.SocketStream, is_up: bool, end: trio.CancelScope
    ) -> None:
        with suppress(trio.BrokenResourceError):
            async for data in source:
                self.sent += len(data) if is_up else 0
                self.received += 0 if is_up else len(data)
                self.requests += data.count(b" HTTP/1.1\r\n") if is_up else 0
                await to.send_all(data)
        end.cancel()


@dataclass(frozen=True, slots=True)
class CostMeter:
    """Reads what has been used so far."""

    plan: Plan
    nodes: Sequence[int]
    contributors: Sequence[ServiceProcess]
    relay: CountingRelay

    def read(self) -> dict[str, float]:
        """Averages of one validator and of one contributor."""
        pids = [each.process.pid for each in self.contributors if each.process is not None]
        return {
            "s": trio.current_time(),
            "validator_cpu_ms": 1000 * statistics.mean(family_usage(n).cpu_s for n in self.nodes),
            "validator_sent_bytes": _count_peer_bytes(self.plan) / len(self.nodes),
            "contributor_cpu_ms": 1000 * usage_of(pids).cpu_s / max(1, len(pids)),
            "contributor_sent_bytes": self.relay.sent,
            "contributor_received_bytes": self.relay.received,
            "contributor_calls": self.relay.requests,
        }

    def since(self, before: dict[str, float]) -> dict[str, float]:
        return {name: value - before[name] for name, value in self.read().items()}

    async def rates(self) -> dict[str, float]:
        """Per second, without a task."""
        before = self.read()
        await trio.sleep(IDLE_S)
        used = self.since(before)
        return {name: value / used["s"] for name, value in used.items()}


def measure(report: Callable[[str], None], count: int = 50) -> Measured:
    """Raises Unavailable: `testnet_failed`, `testnet_slow`."""
    keys = [generate_key() for _ in range(count)]
    return trio.run(_measure, keys, report), {}


async def _measure(keys: Sequence[KeyPair], report: Callable[[str], None]) -> dict[str, float]:
    spec = only_validators(VALIDATORS, tuple((key.address, WORKING_BALANCE) for key in keys))
    async with open_local_network(spec) as network, trio.open_nursery() as nursery:
        layout, plan = network.layout, network.plan
        write_digits(layout, plan)
        relay, urls = CountingRelay(plan.nodes[0].rpc_port), [node.url for node in plan.nodes]
        (listener,) = await nursery.start(partial(trio.serve_tcp, relay.serve, 0, host="127.0.0.1"))
        relayed = [f"http://127.0.0.1:{listener.socket.getsockname()[1]}"]
        services = []
        for number, key in enumerate(keys):
            first = number % len(urls)
            own = [*urls[first:], *urls[:first]] if number else relayed
            services.append(make_standalone(layout, plan, number, key, own).service)
        meter = CostMeter(plan, node_pids(plan, network.state), services, relay)
        alone = await meter.rates()
        try:
            await _start(nursery, services, report)
            idle = await meter.rates()
            async with Client(urls) as client:
                figures = await _train(layout, client, meter, alone, report)
            pid = require(services[0].process, "it runs").pid
            figures["contributor_memory_mb"] = family_usage(pid).memory_mb
        finally:
            with trio.CancelScope(shield=True):
                await stop_services([each for each in services if each.process is not None])
        nursery.cancel_scope.cancel()
    follower_ms = (idle["validator_cpu_ms"] - alone["validator_cpu_ms"]) * VALIDATORS / len(keys)
    return figures | {
        "idle_contributor_cpu_percent": idle["contributor_cpu_ms"] / 10,
        "idle_contributor_bytes_per_s": idle["contributor_received_bytes"],
        "idle_contributor_calls_per_s": idle["contributor_calls"],
        "idle_contributor_at_node_cpu_percent": follower_ms / 10,
        "idle_validator_cpu_percent": alone["validator_cpu_ms"] / 10,
        "idle_validator_bytes_per_s": alone["validator_sent_bytes"],
    }


async def _start(
    nursery: trio.Nursery, services: Sequence[ServiceProcess], report: Callable[[str], None]
) -> None:
    waiting, starting = list(services), list[ServiceProcess]()
    with trio.move_on_after(JOIN_S_MAX) as patience:
        while waiting or starting:
            while waiting and len(starting) < STARTING_MAX:
                starting.append(waiting.pop(0))
                nursery.start_soon(starting[-1].run)
            await trio.sleep(0.2)
            require_hope(starting)
            for service in [each for each in starting if each.has_said(REGISTERED)]:
                starting.remove(service)
                patience.deadline = trio.current_time() + JOIN_S_MAX
                if (count := len(services) - len(waiting) - len(starting)) % 10 == 0:
                    report(f"{count} of {len(services)} contributors have registered")
        return
    raise Unavailable("testnet_slow", f"no contributor joined within {JOIN_S_MAX:.0f} s")


async def _train(
    layout: Layout,
    client: Client,
    meter: CostMeter,
    alone: dict[str, float],
    report: Callable[[str], None],
) -> dict[str, float]:
    """alone: what validators use per second without contributors. It is not counted here."""
    seats = len(meter.contributors)
    task = replace(
        digits_task(layout, meter.plan, ROUNDS),
        seats=seats,
        updates_min=seats,
        commit_blocks=WINDOW_BLOCKS,
        reveal_blocks=WINDOW_BLOCKS,
        attest_blocks=WINDOW_BLOCKS,
    )
    kinds = [kind.__name__ for kind in (TaskOpened, RoundVoided, *PHASES)]
    async with client.subscribe_events(kinds) as notices:
        before = meter.read()
        id = await submit_digits(layout, client, task)
        heard, ends = await _hear_rounds(notices, report)
    used = meter.since(before)
    phases: dict[str, list[float]] = {name: [] for name in PHASES.values()}
    for earlier, later in pairwise(heard):
        phases[PHASES[type(later.event)]].append((later.timestamp_ms - earlier.timestamp_ms) / 1000)
    rounds_s = [(later - earlier) / 1000 for earlier, later in pairwise(ends)]
    verdicts = [seat.verdict for round_ in await client.rounds(id) for seat in round_.seats]
    seconds = used.pop("s")
    costs = {name: (value - alone[name] * seconds) / ROUNDS for name, value in used.items()}
    return {
        "contributors": seats,
        "round_median_s": statistics.median(rounds_s),
        "round_worst_s": max(rounds_s),
        **{f"{name}_s": statistics.median(lengths) for name, lengths in phases.items()},
        "accepted_percent": 100 * verdicts.count(Verdict.ACCEPTED) / len(verdicts),
        "update_bytes": layout.base_model.stat().st_size,
        **{f"round_{name}": value for name, value in costs.items()},
        "update_validator_cpu_ms": costs["validator_cpu_ms"] / seats,
        "update_validator_sent_bytes": costs["validator_sent_bytes"] / seats,
    }


async def _hear_rounds(
    notices: Notifications[EventNotice], report: Callable[[str], None]
) -> tuple[list[EventNotice], list[int]]:
    """The events up to the last round, and the milliseconds at which rounds begin and end."""
    heard: list[EventNotice] = []
    ends: list[int] = []
    while len(ends) <= ROUNDS:
        heard.append(notice := await anext(notices))
        if isinstance(notice.event, RoundVoided):
            raise Unavailable("testnet_slow", f"a round was voided: {notice.event.code}")
        if isinstance(notice.event, TaskOpened | RoundSettled):
            ends.append(notice.timestamp_ms)
            if len(ends) > 1:
                report(f"round {len(ends) - 1} of {ROUNDS}: {(ends[-1] - ends[-2]) / 1000:.1f} s")
    return heard, ends


def _count_peer_bytes(plan: Plan) -> int:
    """What the nodes have sent each other. 0 without the program `ss` of iproute2."""
    if (program := shutil.which("ss")) is None:
        return 0
    ports = " or ".join(f"{end} = :{n.p2p_port}" for n in plan.nodes for end in ("sport", "dport"))
    listed = subprocess.run(
        [program, "-tinH", ports],
        env=child_environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    return sum(map(int, re.findall(r"bytes_sent:(\d+)", listed.stdout)))
