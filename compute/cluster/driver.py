"""Connects a process to a Ray cluster as a driver.

There are two kinds of driver: the gateway, and the short process that creates a contributor's
actor. By default, Ray lets the workers of a driver import modules from the driver's working folder
first. The workers of AIOS import only installed modules. Importing this module imports ray.
"""

import ray
from ray.job_config import JobConfig

from compute.cluster.encryption import locate_head
from compute.cluster.environment import NAMESPACE, is_closed
from p2p_aios.codec.url import is_loopback
from p2p_aios.system.children import SOURCE


class InstalledOnly(JobConfig):  # type: ignore[misc]
    """Prevents imports from the driver's folders. Ray adds them only if this method returns False.

    This depends on the pinned version of Ray.
    """

    def _runtime_env_has_working_dir(self) -> bool:
        return True


def open_driver(address: str, node_ip: str | None, *, is_own_source: bool = False) -> None:
    """Connect this process to the cluster at host:port. Raises many kinds of errors of ray.

    node_ip: of the raylet to use. None, or one on loopback: any on this machine, and the
    head's first.
    is_own_source: its workers, which must be on this machine, import AIOS from where this process
    does. Otherwise they have the version of their raylet, which can be another one in an upgrade.
    """
    if node_ip is not None and (is_loopback(node_ip) or is_closed(node_ip)):
        node_ip = None  # All closed raylets have 127.0.0.1.
    ray.init(
        address=locate_head(address),
        _node_ip_address=node_ip,
        namespace=NAMESPACE,
        job_config=InstalledOnly(_py_driver_sys_path=[str(SOURCE)] if is_own_source else None),
        log_to_driver=False,
        logging_level="ERROR",
    )
