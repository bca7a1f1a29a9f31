"""Serves the RPC on a TCP port."""

import logging
import socket
import ssl
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import trio
from starlette.routing import BaseRoute
from starlette.types import ASGIApp

from p2p_aios.codec.url import is_loopback
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.rpc.app import make_app
from p2p_aios.rpc.chain.backend import Backend
from p2p_aios.rpc.chain.feed import Feed
from p2p_aios.rpc.chain.fetches import Fetches
from p2p_aios.rpc.client_limits import ConnectionLimits
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.guests.readers import Readership
from p2p_aios.rpc.guests.sign_in import SignIn
from p2p_aios.rpc.guests.standing import Standings
from p2p_aios.rpc.guests.uploads import UploadQuotas
from p2p_aios.rpc.http.access import AccessControl
from p2p_aios.rpc.http.caller import Caller
from p2p_aios.rpc.http.connection import IDLE_S_MAX, Connection
from p2p_aios.rpc.http.listening import certificate_of, open_listeners, url_of
from p2p_aios.rpc.http.tls import ServerCertificate
from p2p_aios.rpc.jsonrpc.dispatch import CallMeter
from p2p_aios.rpc.jsonrpc.registry import JobService, Service
from p2p_aios.rpc.rounds.items import RoundItems
from p2p_aios.rpc.rounds.keeping import RoundKeeper
from p2p_aios.rpc.rounds.routes import RoundRoutes

DEAD_S: Final = 60
"""If a client does not acknowledge bytes for this time, its connection is closed."""
TLS_HANDSHAKE: Final = b"\x16"
"""The first byte of a client that speaks TLS (RFC 8446 §5.1)."""
_FULL: Final = b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"

log = logging.getLogger(__name__)


async def serve_rpc(
    backend: Backend,
    feed: Feed,
    config: RpcConfig,
    routes: Sequence[BaseRoute] = (),
    *,
    rulebook: Rulebook = RULEBOOK,
    meter: CallMeter | None = None,
    listeners: Sequence[trio.SocketListener] | None = None,
    jobs: JobService | None = None,
    task_status: Any = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve until cancelled. The start value is the base URL.

    `meter` counts every call. `rulebook` has the chapters that clients can use. `listeners` is the
    result of `open_listeners`, if the caller has already opened them. Raises as `open_listeners`,
    and Corrupt (in a group).
    """
    certificate, standings = certificate_of(config), Standings(backend, rulebook)
    readers = Readership(backend, config.is_private)
    sign_in = SignIn(config, backend.chain_id, standings, certificate, readers)
    access = AccessControl(config, sign_in, jobs.api_keys if jobs else ())
    service = Service(
        backend,
        feed,
        rulebook,
        fetches=Fetches(config.limits),
        quotas=UploadQuotas(backend, standings, config.limits),
        jobs=jobs,
    )
    keeper = None
    if (rounds := backend.rounds) is not None:
        keeper = RoundKeeper(backend, rounds.settings)
        round_routes = RoundRoutes(keeper, RoundItems(keeper, rounds), access, service.fetches)
        routes = (*routes, *round_routes.list_routes())
    app = make_app(service, config, access, meter or CallMeter(), sign_in, routes)
    if listeners is None:
        listeners = await open_listeners(config)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(readers.run, feed)
        if keeper is not None:
            nursery.start_soon(keeper.run, feed)
        await serve_app(app, access, config, listeners, tls=certificate, task_status=task_status)


async def serve_app(
    app: ASGIApp,
    access: AccessControl,
    config: RpcConfig,
    listeners: Sequence[trio.SocketListener] | None = None,
    *,
    tls: ssl.SSLContext | ServerCertificate | None = None,
    task_status: Any = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve any web application within the limits of `access`. Arguments, start value and errors as
    in `serve_rpc`.

    tls: a context speaks only TLS. With a certificate, programs on this machine may also speak
    plain HTTP: their bytes never leave it, and the certificate rarely names 127.0.0.1.
    """
    if listeners is None:
        listeners = await open_listeners(config)
    async with trio.open_nursery() as connections:
        connections.start_soon(access.throttle.run)
        acceptor = Acceptor(app, access, tls)
        task_status.started(url_of(config, listeners))
        await trio.serve_listeners(acceptor.accept, listeners, handler_nursery=connections)


class Acceptor:
    """Serves new connections, up to the limits."""

    def __init__(
        self,
        app: ASGIApp,
        access: AccessControl,
        tls: ssl.SSLContext | ServerCertificate | None = None,
    ) -> None:
        self._app = app
        self._tls = tls
        self._access = access
        self._slots = ConnectionLimits(
            access.limits.connections_max, access.limits.client_connections_max
        )

    async def accept(self, stream: trio.SocketStream) -> None:
        """Serve one connection."""
        try:
            client = stream.socket.getpeername()[:2]
        except OSError:  # the client has already left
            await trio.aclose_forcefully(stream)
            return
        try:
            with self._slots.hold(client[0], self._access.is_own(client[0])) as slot:
                _give_up_on_the_dead(stream)
                await self._serve(stream, client, slot)
        except Unavailable:
            if self._tls is None:
                await _turn_away(stream)
        finally:
            await trio.aclose_forcefully(stream)

    async def _serve(
        self, stream: trio.SocketStream, client: tuple[str, int], slot: trio.CancelScope
    ) -> None:
        tls, is_plain = self._tls, False
        if isinstance(tls, ServerCertificate):
            first = await _peek(stream)
            if not first:
                return
            is_plain = first != TLS_HANDSHAKE
            tls = None if is_plain else tls.context()
        is_local = _is_local(client[0], stream)

        def admit(caller: Caller) -> None:
            if is_plain and not is_local:
                raise Invalid("tls_required", "this node speaks TLS: write https:// in its URL")
            if caller.is_bonded:
                self._slots.hand_over(slot, caller.name)

        await Connection(self._app, self._access, stream, client, tls, admit).run()


def _is_local(host: str, stream: trio.SocketStream) -> bool:
    """Whether the client runs on this machine."""
    return is_loopback(host) or host == stream.socket.getsockname()[0]


async def _peek(stream: trio.SocketStream) -> bytes:
    """The first byte of the client, which stays unread. Empty if it sends none."""
    with trio.move_on_after(IDLE_S_MAX), suppress(OSError):
        return await stream.socket.recv(1, socket.MSG_PEEK)
    return b""


async def _turn_away(stream: trio.SocketStream) -> None:
    with trio.move_on_after(1):
        try:
            await stream.send_all(_FULL)
        except trio.BrokenResourceError:
            log.debug("a refused client left early")


def _give_up_on_the_dead(stream: trio.SocketStream) -> None:
    """Close the connection if the client has disappeared. Then it does not acknowledge our
    pings."""
    if hasattr(socket, "TCP_USER_TIMEOUT"):  # Linux
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000 * DEAD_S)
