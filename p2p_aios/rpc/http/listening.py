"""The sockets on which the RPC listens. The node opens them, and can pass them to another
process."""

import errno
import logging
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import trio

from p2p_aios.codec.url import format_url, is_loopback
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.http.tls import ServerCertificate
from p2p_aios.system.refusal import reason

LOOPBACK: Final = "127.0.0.1"
TAKEN_S_MAX: Final = 3.0
TAKEN_POLL_S: Final = 0.05

log = logging.getLogger(__name__)


async def open_listeners(config: RpcConfig) -> list[trio.SocketListener]:
    """Open the sockets. A node that trusts loopback also listens there.

    Raises as `check_exposure`, `certificate_of` and `listen`.
    """
    check_exposure(config)
    if (certificate := certificate_of(config)) is not None and certificate.is_expired:
        # No reason to stop a validator: it reads the files again when they change.
        log.warning("the certificate of the RPC expired at %s; renew it", certificate.expires)
    listeners = await listen(config)
    places = [each.socket.getsockname() for each in listeners]
    if config.trusts_loopback and not any(place[0] in (LOOPBACK, "0.0.0.0") for place in places):
        listeners += await listen(replace(config, host=LOOPBACK, port=places[0][1]))
    return listeners


def check_exposure(config: RpcConfig) -> None:
    """Raises Invalid: `token_required`, `tls_required`, if other machines could connect."""
    if is_loopback(config.host):
        return
    if config.token is None:
        raise Invalid(
            "token_required",
            f"the RPC would be open to others on {config.host}; set a token or use 127.0.0.1",
        )
    if config.tls_certificate is None:
        raise Invalid(
            "tls_required",
            f"tokens would reach the RPC on {config.host} unencrypted; beside the node's "
            "configuration, run `aios node certificate NAME`, and add "
            'tls_certificate = "tls/rpc.crt" and tls_key = "tls/rpc.key" under [rpc]. Behind a '
            "proxy on this machine, listen on 127.0.0.1",
        )


def certificate_of(config: RpcConfig) -> ServerCertificate | None:
    """Raises Invalid(`certificate_unusable`)."""
    key = None if config.tls_key is None else Path(config.tls_key)
    if config.tls_certificate is not None:
        return ServerCertificate(Path(config.tls_certificate), key)
    if key is not None:
        raise Invalid("certificate_unusable", "rpc.tls_key needs rpc.tls_certificate")
    return None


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
    port = listeners[0].socket.getsockname()[1]
    return format_url(config.host, port, is_secure=config.tls_certificate is not None)
