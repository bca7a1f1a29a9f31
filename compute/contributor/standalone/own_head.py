"""Starts the Ray head of a worker that brings no cluster, and keeps it running.

It listens only on loopback, until its owner names an address in order to add machines. Its token
and its address stay in the worker's folder, so that they find it again. If the machine loses an
address that it has chosen itself, the head moves.
"""

import logging
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import trio

from compute.cluster.admission import check_own_cluster
from compute.cluster.environment import AUTO_ADDRESS, address_here, parse_host_port, short_folder
from compute.cluster.head import HeadConfig, choose_dashboard_port, describe_head, serve_head
from compute.cluster.leftovers import end_leftovers
from compute.cluster.ports import (
    HEAD_PORTS,
    can_listen,
    check_own_address,
    free_ports,
    shuffle_ports,
)
from compute.contributor.cluster_state import ClusterState
from compute.contributor.config import OwnHead
from compute.contributor.enrolment import naming_cluster
from compute.contributor.standalone.cluster_watch import CONNECT_S_MAX, ClusterWatch
from compute.contributor.standalone.errands import open_tasks
from compute.contributor.standalone.own_cluster import OwnCluster
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.progress import ProgressListener, ignore_progress
from p2p_aios.system.addresses import is_address_gone
from p2p_aios.system.cores import count_cores
from p2p_aios.system.files import replace_file
from p2p_aios.system.proxies import find_proxy, host_and_port

TOKEN_FILE: Final = "ray.token"
ADDRESS_FILE: Final = "ray.address"
LOOPBACK_HOST: Final = "127.0.0.2"
"""Ray would replace 127.0.0.1."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ComingCluster:
    """A worker follows the chain while its cluster comes up, because a reveal may be due."""

    state: ClusterState | None
    wait: Callable[[], Awaitable[None]]
    """Returns when the cluster can be used. Raises as `check_admission`."""


@asynccontextmanager
async def open_cluster(
    wish: OwnCluster | OwnHead | None,
    folder: Path,
    node_url: str,
    tell: ProgressListener = ignore_progress,
    other_urls: Sequence[str] = (),
) -> AsyncIterator[ComingCluster]:
    """The cluster of the worker that holds `folder`. Raises as `settle_head` and `serve_head`."""
    if wish is None:
        yield ComingCluster(None, trio.lowlevel.checkpoint)
    elif isinstance(wish, OwnCluster):
        check = partial(check_own_cluster, wish.address, wish.token_file)
        state = ClusterState(folder, wish)
        with naming_cluster(folder, wish.address, wish.token_file):
            async with open_tasks() as nursery:
                nursery.start_soon(ClusterWatch(state).run)
                yield ComingCluster(state, lambda: trio.to_thread.run_sync(check))
                nursery.cancel_scope.cancel()
    else:
        is_up = trio.Event()
        follow = partial(_follow_machine, (node_url, *other_urls))
        find_address = follow if wish.node_ip == AUTO_ADDRESS else None

        def ready(running: HeadConfig, seconds: float) -> None:
            if running.address != state.cluster.address:
                with suppress(OSError):  # Without the file, the next start chooses anew.
                    _keep_address(folder, state.cluster.address, running.address)
            state.note_up(OwnCluster(running.address, running.token_file))
            tell(describe_head(running, seconds, "cluster", "--node-ip auto"))
            is_up.set()

        with (
            settle_head(wish, folder, node_url) as head,
            naming_cluster(folder, head.address, head.token_file),
        ):
            state = ClusterState(folder, OwnCluster(head.address, head.token_file))
            async with open_tasks() as nursery:
                nursery.start_soon(serve_head, head, ready, state.note_down, find_address)
                yield ComingCluster(state, is_up.wait)
                nursery.cancel_scope.cancel()


@contextmanager
def settle_head(wish: OwnHead, folder: Path, node_url: str) -> Iterator[HeadConfig]:
    """Choose the head's settings. Only for the holder of the worker's `folder`.

    Raises as `short_folder`, `check_own_address`, `free_ports` and `choose_dashboard_port`.
    """
    ray_folder = wish.ray_folder or short_folder(folder)
    end_leftovers(ray_folder)  # they may still use the port
    old_host, old_port = _read_address(folder)
    host = wish.node_ip or LOOPBACK_HOST
    if host == AUTO_ADDRESS:
        host = _choose_host(old_host, node_url)
    check_own_address(host)
    with _reserve_port(old_port) as port:
        address = f"{host}:{port}"
        _keep_address(folder, f"{old_host}:{old_port}" if old_host else address, address)
        yield HeadConfig(
            address,
            folder.absolute() / TOKEN_FILE,
            ray_folder,
            wish.log_file or folder / "ray.log",
            wish.cpus or count_cores(),
            choose_dashboard_port() if wish.has_dashboard else None,
        )


def _keep_address(folder: Path, old: str, new: str) -> None:
    if new.startswith(f"{LOOPBACK_HOST}:") and not old.startswith(f"{LOOPBACK_HOST}:"):
        log.warning("Ray leaves %s and is closed; attached machines need --node-ip", old)
    elif old != new:
        log.warning("Ray moves from %s to %s: attach your machines anew", old, new)
    replace_file(folder / ADDRESS_FILE, new.encode())


def _read_address(folder: Path) -> tuple[str, int] | tuple[None, None]:
    try:
        return parse_host_port((folder / ADDRESS_FILE).read_text().strip())
    except OSError, ValueError, Invalid:
        return None, None


def _choose_host(old: str | None, node_url: str) -> str:
    """The old address while this machine has it, or else the one with which it reaches the node."""
    if old and old != LOOPBACK_HOST and can_listen(old):
        return old
    return _find_host(node_url) or LOOPBACK_HOST


def _follow_machine(node_urls: Sequence[str], last: str) -> str | None:
    """Choose as at the start. But without a network, wait: no machine could join on loopback."""
    if not is_address_gone(last):
        return last
    if host := next(filter(None, map(_find_host, node_urls)), None):
        return host
    return LOOPBACK_HOST if any(map(_is_reachable, node_urls)) else None


def _find_host(node_url: str) -> str | None:
    """None without a network, and if the node has IPv6 only, or is behind a proxy."""
    try:
        host = address_here(f"{urlsplit(node_url).hostname}:443")
    except Invalid, Unavailable:
        return None
    return LOOPBACK_HOST if host.startswith("127.") else host


def _is_reachable(node_url: str) -> bool:
    """Whether the node accepts a connection, or else the proxy that leads to it."""
    try:
        proxy = find_proxy(node_url)
        place = host_and_port(proxy.url if proxy else node_url)
        with socket.create_connection(place, CONNECT_S_MAX):
            return True
    except OSError, Invalid:
        return False


@contextmanager
def _reserve_port(old: int | None) -> Iterator[int]:
    """Ray binds it only seconds later. An abstract socket keeps other workers off meanwhile."""
    others = shuffle_ports(HEAD_PORTS)
    with socket.socket(socket.AF_UNIX) as mark:
        for port in free_ports([old, *others] if old else others):
            with suppress(OSError):
                mark.bind(f"\0aios-ray-head-{port}")
                break
        yield port
