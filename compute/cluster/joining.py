"""Connects a command to the operator's Ray cluster, so that all its machines work for it."""

import os
from pathlib import Path

from compute.cluster.admission import Protection, check_admission, find_token
from compute.cluster.encryption import secure_driver
from compute.cluster.environment import parse_host_port, set_environment
from compute.cluster.raylog import find_mismatch
from p2p_aios.errors import Unavailable
from p2p_aios.system.support import require_linux


def join_cluster(address: str, token_file: Path | None, node_ip: str | None = None) -> None:
    """Connect this process to the cluster at host:port. This machine must belong to it.

    token_file: as for `check_admission`. node_ip: as for `open_driver`. Raises as
    `check_admission`, Unavailable(`ray_failed`) and Invalid(`ray_version_differs`).
    """
    require_linux("a Ray cluster")
    protection = check_admission(address, token_file)
    set_environment(os.environ, token_file)
    if protection is Protection.TLS:
        secure_driver(find_token(token_file)[0], parse_host_port(address)[0], node_ip)
    # Imported here, because ray reads the environment when it is loaded.
    from compute.cluster.driver import open_driver

    try:
        open_driver(address, node_ip)
    except Exception as error:
        # Ray raises many kinds.
        raise find_mismatch(str(error)) or Unavailable(
            "ray_failed",
            f"cannot use the Ray cluster at {address} ({type(error).__name__}): run this command "
            "on a machine of the cluster",
        ) from error
