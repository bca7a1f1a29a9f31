"""Cause faults, for tests and for `aios testnet kill NAME`.

NAME is a service (`node-1`, `ray-head`, `worker-0`) or a gateway: `gateway-1` is the gateway
process of `node-1`.
"""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import trio

from p2p_aios.errors import Invalid, Unavailable
from testnet.ensemble.processes import ProcessId, command_of, find_processes, signal_process
from testnet.ensemble.service import ServicePhase
from testnet.ensemble.state import ServiceState, read_state
from testnet.folder.layout import Layout, read_plan

GATEWAY_PROGRAM: Final = "compute.cluster.gateway"
RESTART_S_MAX: Final = 30.0
POLL_S: Final = 0.1


def locate(layout: Layout, name: str) -> ProcessId:
    """The running process with this name.

    Raises Invalid: `testnet_missing`, `unknown_process`; Unavailable(`testnet_not_running`).
    """
    plan = read_plan(layout)
    kind, _, number = name.rpartition("-")
    holder = f"node-{number}" if kind == "gateway" else name
    if holder not in plan.service_names():
        raise Invalid(
            "unknown_process",
            f"no process {name!r}; choose {', '.join(plan.service_names())} or gateway-N",
        )
    if kind == "gateway":
        return _gateway(plan.id, holder)
    service = _service(layout, name)
    if service.phase is not ServicePhase.RUNNING or service.process is None:
        raise _not_running(name)
    return service.process


def send_signal(layout: Layout, name: str, signum: int) -> ProcessId:
    """Send a signal to one process, not to its children. Raises the errors of `locate`."""
    process = locate(layout, name)
    if not signal_process(process, signum):
        raise _not_running(name)
    return process


def kill(layout: Layout, name: str) -> ProcessId:
    """Send SIGKILL. Raises the errors of `locate`."""
    return send_signal(layout, name, signal.SIGKILL)


@contextmanager
def kept_down(layout: Layout, name: str) -> Iterator[ProcessId]:
    """Kill a service. It is not started again before the end of the block.

    Raises the errors of `locate`.
    """
    hold = layout.hold(name)
    hold.touch()
    try:
        yield kill(layout, name)
    finally:
        hold.unlink(missing_ok=True)


async def wait_restarted(layout: Layout, name: str, killed: ProcessId) -> ProcessId:
    """The process that replaced a killed one. Raises Unavailable(`testnet_slow`)."""
    with trio.move_on_after(RESTART_S_MAX):
        while True:
            try:
                process = locate(layout, name)
            except Unavailable:
                process = killed
            if process != killed:
                return process
            await trio.sleep(POLL_S)
    raise Unavailable("testnet_slow", f"{name} did not restart within {RESTART_S_MAX:.0f} s")


def _service(layout: Layout, name: str) -> ServiceState:
    state = read_state(layout)
    service = state.service(name) if state else None
    if service is None:
        raise _not_running(name)
    return service


def _gateway(testnet: str, node: str) -> ProcessId:
    """If the node has two, the one with Ray: it has arguments."""
    commands = {row.id: command_of(row.id.pid) for row in find_processes(testnet, node)}
    gateways = [process for process, words in commands.items() if GATEWAY_PROGRAM in words]
    if not gateways:
        raise _not_running(f"the gateway of {node}")
    return max(gateways, key=lambda process: len(commands[process]))


def _not_running(name: str) -> Unavailable:
    return Unavailable("testnet_not_running", f"{name} is not running; see `aios testnet status`")
