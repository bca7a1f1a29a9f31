"""Starts the Ray head of a worker that brings no cluster, and keeps it running.

Its token and its address stay in the worker's folder, so that added machines find it again.
"""

import logging
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import trio

from compute.cluster.admission import warn_if_unprotected
from compute.cluster.environment import address_here, parse_host_port, short_folder
from compute.cluster.head import HeadConfig, choose_dashboard_port, describe_head, serve_head
from compute.cluster.leftovers import end_leftovers
from compute.cluster.ports import (
    HEAD_PORTS,
    can_listen,
    check_own_address,
    free_ports,
    shuffle_ports,
)
from compute.contributor.config import OwnHead
from compute.contributor.enrolment import naming_cluster
from compute.contributor.standalone.errands import open_tasks
from compute.contributor.standalone.own_cluster import OwnCluster
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.progress import ProgressListener, ignore_progress
from p2p_aios.system.cores import count_cores
from p2p_aios.system.files import replace_file

TOKEN_FILE: Final = "ray.token"
ADDRESS_FILE: Final = "ray.address"
LOOPBACK_HOST: Final = "127.0.0.2"
"""Ray would replace 127.0.0.1."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ComingCluster:
    """A worker follows the chain while its cluster comes up, because a reveal may be due."""

    cluster: OwnCluster | None
    wait: Callable[[], Awaitable[None]]
    """Returns when the cluster can be used. Raises as `check_admission`."""


@asynccontextmanager
async def open_cluster(
    wish: OwnCluster | OwnHead | None,
    folder: Path,
    node_url: str,
    tell: ProgressListener = ignore_progress,
) -> AsyncIterator[ComingCluster]:
    """The cluster of the worker that holds `folder`. Raises as `settle_head` and `serve_head`."""
    if wish is None:
        yield ComingCluster(None, trio.lowlevel.checkpoint)
    elif isinstance(wish, OwnCluster):
        check = partial(warn_if_unprotected, wish.address, wish.token_file)
        with naming_cluster(folder, wish.address, wish.token_file):
            yield ComingCluster(wish, lambda: trio.to_thread.run_sync(check))
    else:
        is_up = trio.Event()

        def ready(seconds: float) -> None:
            tell(describe_head(head, seconds, "cluster", "--node-ip"))
            is_up.set()

        with (
            settle_head(wish, folder, node_url) as head,
            naming_cluster(folder, head.address, head.token_file),
        ):
            async with open_tasks() as nursery:
                nursery.start_soon(serve_head, head, ready)
                yield ComingCluster(OwnCluster(head.address, head.token_file), is_up.wait)
                nursery.cancel_scope.cancel()


@contextmanager
def settle_head(wish: OwnHead, folder: Path, node_url: str) -> Iterator[HeadConfig]:
    """Choose the head's settings. Only for the holder of the worker's `folder`.

    Raises as `short_folder`, `check_own_address`, `free_ports` and `choose_dashboard_port`.
    """
    ray_folder = wish.ray_folder or short_folder(folder)
    end_leftovers(ray_folder)  # they may still use the port
    old_host, old_port = _read_address(folder)
    host = wish.node_ip or _choose_host(old_host, node_url)
    check_own_address(host)
    with _reserve_port(old_port) as port:
        address = f"{host}:{port}"
        if old_host and (old_host, old_port) != (host, port):
            log.warning(
                "Ray moves from %s:%d to %s: attach your machines anew", old_host, old_port, address
            )
        replace_file(folder / ADDRESS_FILE, address.encode())
        yield HeadConfig(
            address,
            folder.absolute() / TOKEN_FILE,
            ray_folder,
            wish.log_file or folder / "ray.log",
            wish.cpus or count_cores(),
            choose_dashboard_port() if wish.has_dashboard else None,
        )


def _read_address(folder: Path) -> tuple[str, int] | tuple[None, None]:
    try:
        return parse_host_port((folder / ADDRESS_FILE).read_text().strip())
    except (OSError, ValueError, Invalid):
        return None, None


def _choose_host(old: str | None, node_url: str) -> str:
    """The old address while this machine has it, or else the one with which it reaches the node."""
    if old and old != LOOPBACK_HOST and can_listen(old):
        return old
    try:
        host = address_here(f"{urlsplit(node_url).hostname}:443")
    except (Invalid, Unavailable):  # the node has IPv6 only, or is behind a proxy
        return LOOPBACK_HOST
    return LOOPBACK_HOST if host.startswith("127.") else host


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
