"""Runs a hub, or another server of ours, beside a testnet."""

import json
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Final

import trio

from p2p_aios.errors import Unavailable, require
from p2p_aios.system.children import child_environment
from testnet.ensemble.logs import tail
from testnet.ensemble.readiness import LOG_LINES, require_hope
from testnet.ensemble.roster import AIOS, FORGOTTEN
from testnet.ensemble.service import ServiceProcess, ServiceSpec
from testnet.folder.layout import Layout, Plan

READY_S_MAX: Final = 120.0
POLL_S: Final = 0.1


@dataclass(frozen=True, slots=True)
class RunningServer:
    url: str
    pid: int


def serving_agents(
    layout: Layout, plan: Plan, *agents: object
) -> AbstractAsyncContextManager[RunningServer]:
    """`aios agent serve` with Alice's key, on a free port. Raises as `serving`."""
    options = ("--listen", "127.0.0.1:0", "--key", layout.wallet("alice"))
    words = ("--rpc", plan.nodes[0].url, "--json", "agent", "serve", *agents, *options)
    return serving(layout, plan, "hub", (*AIOS, *map(str, words)))


@asynccontextmanager
async def serving(
    layout: Layout, plan: Plan, name: str, command: Sequence[str]
) -> AsyncIterator[RunningServer]:
    """Run a program that prints JSON with its `url` when it is ready.

    If this process is killed, the end of the testnet ends the program too.

    Raises Unavailable: `testnet_failed`, `testnet_slow`.
    """
    variables = {key: v for key, v in child_environment().items() if key not in FORGOTTEN}
    variables["AIOS_HOME"] = str(layout.worker(name))
    spec = ServiceSpec(name, tuple(command), layout.log(name), layout.root, variables)
    spec.log.unlink(missing_ok=True)  # it may have the URL of an earlier run
    service = ServiceProcess(spec, plan.id, lambda: None)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(service.run)
        try:
            url = await _wait_for_url(service)
            yield RunningServer(url, require(service.process, "it has printed").pid)
        finally:
            with trio.CancelScope(shield=True):
                await service.stop()


async def _wait_for_url(service: ServiceProcess) -> str:
    with trio.move_on_after(READY_S_MAX):
        while True:
            require_hope([service])
            for line in tail(service.spec.log, LOG_LINES):
                with suppress(ValueError, KeyError, TypeError):  # a line of its log
                    return str(json.loads(line)["url"])
            await trio.sleep(POLL_S)
    raise Unavailable("testnet_slow", f"{service.spec.name} was not ready in {READY_S_MAX:.0f} s")
