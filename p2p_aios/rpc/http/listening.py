"""The sockets on which the RPC listens. The node opens them, and can pass them to another
process."""

import errno
from collections.abc import Sequence
from typing import Final

import trio

from p2p_aios.codec.url import format_url, is_loopback
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.system.refusal import reason

TAKEN_S_MAX: Final = 3.0
TAKEN_POLL_S: Final = 0.05


async def open_listeners(config: RpcConfig) -> list[trio.SocketListener]:
    """Open the sockets. Raises Invalid(`token_required`), Unavailable(`port_unavailable`)."""
    if config.token is None and not is_loopback(config.host):
        raise Invalid(
            "token_required",
            f"the RPC would be open to others on {config.host}; set a token or use 127.0.0.1",
        )
    return await listen(config)


async def listen(config: RpcConfig) -> list[trio.SocketListener]:
    """For a server that guards itself. Raises Unavailable(`port_unavailable`)."""
    try:
        return await _listen(config)
    except OSError as error:
        raise Unavailable(
            "port_unavailable",
            f"cannot listen on {config.host}:{config.port} ({reason(error)}); "
            "does another program use it? Choose another port",
        ) from None


async def _listen(config: RpcConfig) -> list[trio.SocketListener]:
    """Open the sockets. If the port is taken, try again for a short time.

    The RPC process of a node that was killed may still be ending.
    """
    deadline_s = trio.current_time() + TAKEN_S_MAX
    while True:
        try:
            return list(await trio.open_tcp_listeners(config.port, host=config.host))
        except OSError as error:
            if error.errno != errno.EADDRINUSE or trio.current_time() >= deadline_s:
                raise
        await trio.sleep(TAKEN_POLL_S)


def url_of(config: RpcConfig, listeners: Sequence[trio.SocketListener]) -> str:
    """Base URL of the sockets."""
    return format_url(config.host, listeners[0].socket.getsockname()[1])
