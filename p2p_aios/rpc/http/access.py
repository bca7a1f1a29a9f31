"""Decides who may call the node, and how often."""

import hmac
from typing import Final

import trio
from starlette.datastructures import Headers
from starlette.requests import HTTPConnection
from starlette.types import ASGIApp, Receive, Scope, Send
from starlette.websockets import WebSocket

from p2p_aios.codec.url import is_loopback
from p2p_aios.errors import Invalid
from p2p_aios.rpc.client_limits import Rates
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.http.bodies import refuse
from p2p_aios.rpc.http.throttle import ByteThrottle

PAUSE_S_MAX: Final = 20.0
"""Longest pause of a transfer whose client has used too much. Transfers have time limits."""
_READING: Final = ("GET", "HEAD", "OPTIONS")


class AccessControl:
    """Checks the token, and counts the recent calls of each client address."""

    def __init__(self, config: RpcConfig) -> None:
        self._token = config.token
        self.limits = config.limits
        self._rates = Rates(config.limits.calls_per_s, config.limits.calls_burst)
        self.throttle = ByteThrottle(config.limits)

    def is_authorized(self, headers: Headers) -> bool:
        """Whether this client may change the state."""
        if self._token is None:
            return True
        scheme, _, given = headers.get("authorization", "").partition(" ")
        # Headers are bytes. Starlette always decodes them as Latin-1.
        shown = given.strip().encode("latin-1")
        return scheme.lower() == "bearer" and hmac.compare_digest(shown, self._token.encode())

    def charge(self, caller: HTTPConnection, calls: int) -> None:
        """Raises Unavailable(`rate_limited`)."""
        if not self.is_exempt(host_of(caller), caller.headers):
            self._rates.take(host_of(caller), calls, trio.current_time())

    def charge_afterwards(self, caller: HTTPConnection, calls: int) -> None:
        """Count calls that cost more than expected. If it is too much, the next calls are
        refused."""
        if calls > 0 and not self.is_exempt(host_of(caller), caller.headers):
            self._rates.owe(host_of(caller), calls, trio.current_time())

    async def slow_down(self, caller: HTTPConnection, calls: int) -> None:
        """As `charge_afterwards`, but wait if it is too much. For work that goes on."""
        if not self.is_exempt(host_of(caller), caller.headers):
            owed_s = self._rates.owe(host_of(caller), calls, trio.current_time())
            await trio.sleep(min(owed_s, PAUSE_S_MAX))

    def is_own(self, host: str) -> bool:
        """Whether the client is a program on this machine. Such programs have no limits."""
        return is_loopback(host) and not self.limits.limits_loopback

    def is_exempt(self, host: str, headers: Headers) -> bool:
        """Whether there are no limits for this client. A page of another site is a stranger."""
        if self.is_own(host) and not is_cross_site(headers):
            return True
        return self._token is not None and self.is_authorized(headers)

    async def take_turn(self, caller: HTTPConnection) -> None:
        """Let others run, then continue when it is this client's turn."""
        await self.throttle.take_turn(host_of(caller))


class SameSite:
    """Refuses requests that a browser sends on behalf of another site, except for `/ipfs/`."""

    def __init__(self, app: ASGIApp, is_loopback: bool) -> None:
        self._app = app
        self._is_loopback = is_loopback

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = Headers(scope=scope)
        host = headers.get("host", "").lower()
        is_public = scope.get("method") in _READING and scope["path"].startswith("/ipfs/")
        fault: Invalid | None = None
        if self._is_loopback and not is_loopback(host_name(host)):
            fault = Invalid(
                "host_wrong", "this node answers to 127.0.0.1, [::1] and localhost only"
            )
        elif is_cross_site(headers) and not is_public:
            fault = Invalid("origin_wrong", "requests from pages of other sites are refused")
        if fault is None:
            await self._app(scope, receive, send)
        elif scope["type"] == "websocket":
            await WebSocket(scope, receive, send).close(1008)
        else:
            await refuse(fault)(scope, receive, send)


def is_cross_site(headers: Headers) -> bool:
    """Whether a browser sends the request on behalf of a page of another site."""
    origin, host = headers.get("origin"), headers.get("host", "").lower()
    return origin is not None and origin.lower().partition("://")[2] != host


def host_of(caller: HTTPConnection) -> str:
    return "" if caller.client is None else caller.client.host


def host_name(host: str) -> str:
    if host.startswith("["):
        return host[1:].partition("]")[0]
    return host.rpartition(":")[0] if ":" in host else host
