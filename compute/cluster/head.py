"""Runs the head of a Ray cluster, for `aios worker head` and `aios worker join`.

Everybody who has the token of a Ray cluster can run code on all its machines. So authentication
with the token is always on. The cluster stores nothing. After a restart of the head, the
other machines join again automatically.
"""

import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import trio

from compute.cluster.environment import claim_folder, ensure_token, parse_host_port
from compute.cluster.ports import (
    DASHBOARD_PORTS,
    can_listen,
    check_head_port,
    check_own_address,
    free_ports,
)
from compute.cluster.raylet import (
    Raylet,
    RayletConfig,
    head_arguments,
    run_until_signalled,
    supervise_raylet,
)
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.support import require_linux

DASHBOARD_MODULES: Final = ("aiohttp", "aiohttp_cors", "opencensus")


@dataclass(frozen=True, slots=True)
class HeadConfig:
    address: str
    """host:port of this machine, where contributors and gateways join. Not 127.0.0.1."""
    token_file: Path
    """Created with mode 0600 if it does not exist. Copy it to the machines that may join."""
    ray_folder: Path
    """Private folder with a short path, see `compute.cluster.environment.short_folder`. It is
    removed at the end."""
    log_file: Path
    cpus: int = 1
    dashboard_port: int | None = None
    """On loopback. None: no dashboard."""


def check_dashboard() -> None:
    """Raises Invalid(`dashboard_missing`)."""
    if not all(map(find_spec, DASHBOARD_MODULES)):
        raise Invalid(
            "dashboard_missing",
            "Ray's dashboard is not installed here; install aios with the extra `dashboard`",
        )


def choose_dashboard_port() -> int:
    """Raises as `check_dashboard` and `free_ports`."""
    check_dashboard()
    return next(free_ports(DASHBOARD_PORTS))


async def run_head(config: HeadConfig, on_ready: Callable[[float], None]) -> None:
    """As `serve_head`, until SIGTERM or SIGINT."""
    raylet = await _prepare(config)
    await run_until_signalled(lambda: _supervise(config, raylet, on_ready))


async def serve_head(config: HeadConfig, on_ready: Callable[[float], None]) -> None:
    """Run the head until cancelled.

    on_ready: called after each start, with its duration in seconds. Raises
    Unavailable(`port_taken`) if another program uses the address; Invalid: `folder_unsafe`,
    `ray_token_exposed`, `address_unjoinable`; and as `supervise_raylet`.
    """
    await _supervise(config, await _prepare(config), on_ready)


async def _prepare(config: HeadConfig) -> Raylet:
    require_linux("a Ray cluster")
    node_ip, port = parse_host_port(config.address)
    check_head_port(port)
    check_own_address(node_ip)
    claim_folder(config.ray_folder)
    machine = RayletConfig(
        config.ray_folder, node_ip, config.token_file, config.log_file, config.cpus
    )
    arguments = head_arguments(machine, port, config.dashboard_port)
    raylet = Raylet(machine, arguments, watched="gcs_server,raylet")
    ensure_token(config.token_file)
    # First end processes of an earlier run, because they may still use the port.
    await trio.to_thread.run_sync(raylet.stop)
    if not can_listen("", port):
        raise Unavailable(
            "port_taken", f"another program already uses {config.address}, or only root may"
        )
    return raylet


async def _supervise(config: HeadConfig, raylet: Raylet, on_ready: Callable[[float], None]) -> None:
    async def announce() -> None:
        begun_s = time.monotonic()
        await raylet.wait_started()
        on_ready(time.monotonic() - begun_s)

    try:
        await supervise_raylet(raylet, trio.lowlevel.checkpoint, announce)
    finally:
        shutil.rmtree(config.ray_folder, ignore_errors=True)
