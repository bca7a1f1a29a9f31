"""Free TCP ports, chosen once per testnet."""

import random
import socket
from collections.abc import Mapping
from typing import Final

from p2p_aios.errors import Unavailable

PORT_LEAST: Final = 20_000
PORT_MOST: Final = 32_000
"""Below the ports that systems use for outgoing connections (from 32,768 on)."""
ATTEMPTS_MAX: Final = 1_000


def choose_ports(count: int) -> tuple[int, ...]:
    """`count` different ports that no program listens on.

    Raises Unavailable(`ports_exhausted`).
    """
    chosen: list[int] = []
    for _ in range(ATTEMPTS_MAX):
        if len(chosen) == count:
            return tuple(chosen)
        port = random.randrange(PORT_LEAST, PORT_MOST)
        if port not in chosen and is_free(port):
            chosen.append(port)
    raise Unavailable(
        "ports_exhausted", f"fewer than {count} ports are free in {PORT_LEAST}..{PORT_MOST}"
    )


def is_free(port: int) -> bool:
    """Whether `port` is free on every interface, as Ray's head needs it."""
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
        # As servers do: a recently closed connection must not make the port look taken.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("0.0.0.0", port))
        except OSError:
            return False
    return True


def require_free(ports: Mapping[str, int]) -> None:
    """Raises Unavailable(`testnet_port_taken`) for the first port that another program uses."""
    for purpose, port in ports.items():
        if not is_free(port):
            raise Unavailable(
                "testnet_port_taken",
                f"another program uses port {port} ({purpose}); stop it, or create another testnet "
                "with --dir, which gets other ports",
                port=port,
                purpose=purpose,
            )
