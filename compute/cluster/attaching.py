"""Adds a machine to the Ray cluster of its owner, for `aios worker attach`."""

import logging
import shutil
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

from compute.cluster.environment import address_here, check_token, claim_folder, read_token
from compute.cluster.head import cores_text
from compute.cluster.ports import check_own_address, describe_exposure
from compute.cluster.raylet import (
    HeadContact,
    Raylet,
    RayletConfig,
    owner_arguments,
    run_until_signalled,
    supervise_raylet,
)
from p2p_aios.errors import Unavailable
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.system.support import require_linux
from p2p_aios.system.terminal import join_lines

log = logging.getLogger(__name__)


async def run_attached(
    config: RayletConfig, address: str, tell: ProgressListener, may_move: bool = False
) -> None:
    """Keep this machine in the cluster with the head at host:port, until SIGTERM or SIGINT.

    It tells `joined` after each start. may_move: whether the user has named no address for this
    machine. Raises as `check_token`, `check_own_address`, `claim_folder`, `HeadContact.wait` and
    `supervise_raylet`.
    """
    require_linux("a Ray cluster")
    claim_folder(config.folder)
    find_address = partial(_find_address, address) if may_move else None
    raylet = Raylet(config, owner_arguments(config, address), "raylet", find_address)
    head = HeadContact(address, config.token_file)

    async def announce() -> None:
        begun_s = time.monotonic()
        await raylet.wait_started()
        seconds, cores = time.monotonic() - begun_s, cores_text(config.cpus)
        text = f"joined {address} as {raylet.config.node_ip} after {seconds:.1f} s, with {cores}"
        figures = {"address": address, "cpus": config.cpus, "seconds": round(seconds, 3)}
        exposure = describe_exposure(raylet.config.node_ip)
        tell(ProgressEvent("joined", join_lines(text, exposure), figures))

    try:
        _protect_copy(config.token_file)
        check_token(config.token_file)
        check_own_address(config.node_ip)
        await run_until_signalled(partial(supervise_raylet, raylet, head.wait, announce))
    finally:
        shutil.rmtree(config.folder, ignore_errors=True)


def _find_address(head: str, _last: str) -> str | None:
    """The one with which this machine reaches the head now, even if it still has the last one."""
    try:
        return address_here(head)
    except Unavailable:
        return None


def _protect_copy(token_file: Path) -> None:
    """A copy often gets the usual permissions. If this fails, `check_token` says what is wrong."""
    with suppress(OSError):
        if token_file.is_file() and token_file.stat().st_mode & 0o077:
            read_token(token_file)  # any other file keeps its permissions
            token_file.chmod(0o600)
            log.warning("other users could read %s; now only you can", token_file)
