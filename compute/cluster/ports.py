"""The TCP ports of Ray. Left to itself it takes any, so that no firewall could let it through."""

import random
import socket
from collections.abc import Iterable, Iterator
from typing import Final

from compute.cluster.environment import is_closed
from p2p_aios.errors import Invalid, Unavailable

MACHINE_PORTS: Final = range(10002, 20000)
"""All ports of a machine, except that of the head. Ray's own default for its workers."""
SERVER_PORTS: Final = MACHINE_PORTS[-2000:]
"""For the raylet, its object store and its agents. The ports below are for workers and drivers."""
FIRST_WORKER_PORTS: Final = MACHINE_PORTS[:4000]
"""Each raylet begins at one of these. Two on one host would else give out a port both at once."""
HEAD_PORTS: Final = range(6380, 7000)
"""For a head that a worker starts. 6379 stays free for `ray start` and Redis."""
DASHBOARD_PORTS: Final = range(8265, 8365)
OPEN_PORTS: Final = f"the TCP ports {MACHINE_PORTS[0]} to {MACHINE_PORTS[-1]}"
_SERVERS: Final = (
    "node-manager",
    "object-manager",
    "runtime-env-agent",
    "dashboard-agent-grpc",
    "dashboard-agent-listen",
)


def describe_exposure(node_ip: str) -> str:
    """Say who can reach the Ray of a machine that has this address in its cluster."""
    if is_closed(node_ip):
        return "Ray listens only on loopback"
    return "Ray's ports are open on all network interfaces, to whoever has its token"


def port_arguments() -> list[str]:
    """Arguments for one `ray start`. Raises Unavailable(`port_taken`)."""
    free = free_ports(shuffle_ports(SERVER_PORTS))
    return [
        f"--min-worker-port={random.choice(FIRST_WORKER_PORTS)}",
        f"--max-worker-port={SERVER_PORTS[0] - 1}",
        *(f"--{server}-port={next(free)}" for server in _SERVERS),
    ]


def shuffle_ports(ports: range) -> list[int]:
    return random.sample(ports, len(ports))


def free_ports(ports: Iterable[int]) -> Iterator[int]:
    """Those that no program uses. Raises Unavailable(`port_taken`) after the last one."""
    yield from (port for port in ports if can_listen("", port))
    raise Unavailable("port_taken", "other programs use all ports that Ray could take")


def can_listen(host: str, port: int = 0) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, port))
        except OSError, TypeError:  # the second for a name that cannot be encoded
            return False
        return True


def check_head_port(port: int) -> None:
    """Raises Invalid(`address_unjoinable`)."""
    if port in MACHINE_PORTS:
        raise Invalid(
            "address_unjoinable",
            f"Ray keeps {OPEN_PORTS} for its workers, so the head cannot have {port}; take 6379",
        )


def check_own_address(host: str) -> None:
    """Raises Invalid(`address_unjoinable`)."""
    if not can_listen(host):
        raise Invalid(
            "address_unjoinable",
            f"{host!r} is no IPv4 address of this machine; `hostname -I` shows them",
        )
