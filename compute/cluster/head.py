"""Runs the head of a Ray cluster, for `aios worker head` and `aios worker join`.

Everybody who has the token of a Ray cluster can run code on all its machines. So authentication
with the token is always on, and TLS beyond loopback. The cluster stores nothing. After a restart of
the head, the other machines join again automatically.
"""

import shlex
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import trio

from compute.cluster.encryption import (
    CREDENTIALS_FILE,
    TOKEN_BYTES_MIN,
    is_encrypted,
    tls_variables,
)
from compute.cluster.environment import claim_folder, ensure_token, parse_host_port, read_token
from compute.cluster.ports import (
    DASHBOARD_PORTS,
    can_listen,
    check_head_port,
    check_own_address,
    describe_exposure,
    free_ports,
)
from compute.cluster.raylet import (
    FindAddress,
    OnDown,
    Raylet,
    RayletConfig,
    head_arguments,
    supervise_raylet,
)
from p2p_aios.codec.url import is_loopback
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.progress import ProgressEvent
from p2p_aios.system.support import require_linux
from p2p_aios.system.terminal import join_lines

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


async def serve_head(
    config: HeadConfig,
    on_ready: Callable[[HeadConfig, float], None],
    on_down: OnDown | None = None,
    find_address: FindAddress | None = None,
) -> None:
    """Run the head until cancelled. It keeps its port. find_address: as for `Raylet`.

    on_ready: called after each start, with its present address and the duration in seconds. Raises
    Unavailable(`port_taken`) if another program uses the address; Invalid: `folder_unsafe`,
    `ray_token_exposed`, `ray_token_malformed`, `address_unjoinable`; and as `supervise_raylet`.
    """
    require_linux("a Ray cluster")
    node_ip, port = parse_host_port(config.address)
    check_head_port(port)
    check_own_address(node_ip)
    claim_folder(config.ray_folder)
    machine = RayletConfig(
        config.ray_folder, node_ip, config.token_file, config.log_file, config.cpus
    )
    arguments = head_arguments(machine, port, config.dashboard_port)
    raylet = Raylet(machine, arguments, "gcs_server,raylet", find_address)
    ensure_token(config.token_file)
    if is_encrypted(config.address) and len(read_token(config.token_file)) < TOKEN_BYTES_MIN:
        raise Invalid(
            "ray_token_malformed",
            f"the token in {config.token_file} could be guessed; remove the file to get a new one",
        )
    # First end processes of an earlier run, because they may still use the port.
    await trio.to_thread.run_sync(raylet.stop)
    if not can_listen("", port):
        raise Unavailable(
            "port_taken", f"another program already uses {config.address}, or only root may"
        )

    async def announce() -> None:
        begun_s = time.monotonic()
        await raylet.wait_started()
        head = replace(config, address=f"{raylet.config.node_ip}:{port}")
        on_ready(head, time.monotonic() - begun_s)

    try:
        await supervise_raylet(raylet, trio.lowlevel.checkpoint, announce, on_down)
    finally:
        shutil.rmtree(config.ray_folder, ignore_errors=True)


def describe_head(head: HeadConfig, seconds: float, event: str, host_option: str) -> ProgressEvent:
    """Say that a head is up, and how to use it. host_option: opens it to other machines."""
    address, token = head.address, head.token_file.absolute()
    host, _ = parse_host_port(address)
    dashboard = f"http://127.0.0.1:{head.dashboard_port}" if head.dashboard_port else None
    lines = [
        f"Ray head is up at {address} after {seconds:.1f} s, with {cores_text(head.cpus)}",
        describe_exposure(host),
    ]
    if is_loopback(host):
        lines += [f"no other machine can join; to add one, start again with {host_option}"]
    else:
        lines += [
            f"to add a machine, copy {token} to it, and run there:",
            f"  aios worker attach {address} --token-file {shlex.quote(token.name)}",
        ]
    variables = {
        "RAY_ADDRESS": address,
        "RAY_AUTH_MODE": "token",
        "RAY_AUTH_TOKEN_PATH": str(token),
    }
    if (credentials := head.ray_folder.absolute() / CREDENTIALS_FILE).exists():
        variables |= tls_variables(credentials)
    lines += [
        "for `ray status`, and ray.init() in your own programs:",
        "  export " + " ".join(f"{name}={shlex.quote(value)}" for name, value in variables.items()),
    ]
    if dashboard:
        lines += [f"dashboard {dashboard} (it asks for the token in that file)"]
    figures = {
        "address": address,
        "seconds": round(seconds, 3),
        "cpus": head.cpus,
        "token_file": str(token),
        "dashboard": dashboard,
    }
    return ProgressEvent(event, join_lines(*lines), figures)


def cores_text(count: int) -> str:
    return "1 core" if count == 1 else f"{count} cores"
