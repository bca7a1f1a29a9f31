"""Decides who may call the node, and how often."""

import hmac
from collections.abc import Sequence
from typing import Final
from urllib.parse import urlsplit

import trio
from starlette.datastructures import Headers
from starlette.requests import HTTPConnection
from starlette.types import ASGIApp, Receive, Scope, Send

from p2p_aios.codec.hosts import parse_host
from p2p_aios.codec.url import is_loopback
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.rpc.client_limits import Rates
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.guests.sign_in import TOKEN_PREFIX, SignIn
from p2p_aios.rpc.http.bodies import refuse
from p2p_aios.rpc.http.caller import Caller
from p2p_aios.rpc.http.throttle import ByteThrottle
from p2p_aios.types.batch_api import SpendingKeys

PAUSE_S_MAX: Final = 20.0
"""Longest pause of a transfer whose client has used too much. Transfers have time limits."""
_READING: Final = ("GET", "HEAD", "OPTIONS")
_PROBES: Final = ("/health", "/ready")
"""Load balancers ask for these with any `Host`."""
OPEN_PATHS: Final = (*_PROBES, "/sign-in")
"""They also answer a client whose token has ended."""


class AccessControl:
    """Checks tokens, and counts the recent calls of each client."""

    def __init__(
        self, config: RpcConfig, sign_in: SignIn | None = None, api_keys: SpendingKeys = ()
    ) -> None:
        self._key_names = {key.digest: key.name for key in api_keys}
        self._token = config.token
        self._trusts_loopback = config.trusts_loopback
        self._sign_in = sign_in
        self.limits = config.limits
        self._rates = Rates(config.limits.calls_per_s, config.limits.calls_burst)
        self._downloads = Rates(config.limits.calls_per_s, config.limits.calls_burst)
        self.throttle = ByteThrottle(config.limits)

    async def identify(self, host: str, headers: Headers) -> Caller:
        """Who sends a request with these headers. A page of another site is a stranger."""
        is_own = self.is_own(host) and not is_cross_site(headers)
        is_private = self._sign_in is not None and self._sign_in.readers.is_private
        if self._token is None and not is_private:
            return Caller(host, is_operator=True, is_exempt=is_own)
        scheme, _, given = headers.get("authorization", "").partition(" ")
        token = given.strip() if scheme.lower() == "bearer" else ""
        # Headers are bytes. Starlette always decodes them as Latin-1.
        if self._token and hmac.compare_digest(token.encode("latin-1"), self._token.encode()):
            return Caller(host, is_operator=True, is_exempt=True, has_token=True)
        # By its hash, so that the time of the search tells nothing about a key.
        if name := self._key_names.get(sha256(token.encode("latin-1"))):
            return Caller(
                host, False, is_own, is_stranger=is_private, has_other_token=True, key_name=name
            )
        is_other = bool(token) and not token.startswith(TOKEN_PREFIX)
        if self._trusts_loopback and not is_private and _is_local_program(host, headers):
            return Caller(host, is_operator=True, is_exempt=is_own, has_other_token=is_other)
        if self._sign_in is None or not (self.limits.sign_in and token.startswith(TOKEN_PREFIX)):
            return Caller(host, False, is_own, is_stranger=is_private, has_other_token=is_other)
        guest = await self._sign_in.find_guest(token)
        if guest is None:
            return Caller(host, False, is_own, is_lapsed=not is_private, is_stranger=is_private)
        return Caller(host, False, is_own, guest)

    def charge(self, caller: Caller, calls: int) -> None:
        """Raises Unavailable(`rate_limited`)."""
        if not caller.is_exempt:
            self._rates.take(caller.name, calls, trio.current_time())

    def charge_afterwards(self, caller: Caller, calls: int) -> None:
        """Count calls that cost more than expected. If it is too much, the next calls are
        refused."""
        if calls > 0 and not caller.is_exempt:
            self._rates.owe(caller.name, calls, trio.current_time())

    async def slow_down(self, caller: Caller, calls: int) -> None:
        """As `charge_afterwards`, but wait if it is too much. For work that goes on."""
        if not caller.is_exempt:
            owed_s = self._rates.owe(caller.name, calls, trio.current_time())
            await trio.sleep(min(owed_s, PAUSE_S_MAX))

    async def pace_download(self, caller: Caller, calls: int, limit: trio.CancelScope) -> None:
        """Wait until a piece of a large blob may be sent, and extend the time limit as much.

        It leaves the client's calls alone. A site whose calls are refused gives up the node, and
        the download with it, so it would never get the blob.
        """
        if caller.is_exempt:
            return
        pause_s = self._downloads.owe(caller.name, calls, trio.current_time())
        limit.deadline += pause_s
        try:
            await trio.sleep(pause_s)
        except trio.Cancelled:
            # Debts for unsent pieces would pile up, and let a download hold its slot for hours.
            self._downloads.owe(caller.name, -calls, trio.current_time())
            raise

    def is_own(self, host: str) -> bool:
        """Whether the client is a program on this machine. Such programs have no limits."""
        return is_loopback(host) and not self.limits.limits_loopback


def _is_local_program(host: str, headers: Headers) -> bool:
    """A page whose name was pointed at 127.0.0.1 (DNS rebinding) still sends that name."""
    name = host_name(headers.get("host", "").lower())
    return is_loopback(host) and is_loopback(name) and not is_cross_site(headers)


def caller_of(request: HTTPConnection) -> Caller:
    """Who sent the request. `rpc.http.connection` has asked `AccessControl.identify`."""
    caller: Caller = request.scope["caller"]
    return caller


class SameSite:
    """Refuses requests that a browser sends on behalf of another site, except for `/ipfs/`."""

    def __init__(self, app: ASGIApp, is_loopback: bool, urls: Sequence[str] = ()) -> None:
        """urls: under which a proxy on this machine offers the server."""
        self._app = app
        self._names = {urlsplit(url).hostname for url in urls}
        self._is_loopback = is_loopback

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = Headers(scope=scope)
        is_public = scope.get("method") in _READING and scope["path"].startswith("/ipfs/")
        fault: Invalid | None = None
        if not self._answers_to(headers, scope["scheme"]) and scope["path"] not in _PROBES:
            why = "under this name, the node needs an entry in rpc.urls; or call it at 127.0.0.1"
            fault = Invalid("host_wrong", why)
        elif is_cross_site(headers) and not is_public:
            fault = Invalid("origin_wrong", "requests from pages of other sites are refused")
        if fault is None:
            await self._app(scope, receive, send)
        else:
            await refuse(fault)(scope, receive, send)

    def _answers_to(self, headers: Headers, scheme: str) -> bool:
        """A page can point its own name at this machine (DNS rebinding), but not with TLS."""
        name = host_name(headers.get("host", "").lower())
        if is_loopback(name) or name in self._names:
            return True
        is_proven = scheme in ("https", "wss") or parse_host(name) is not None
        return is_proven and not self._is_loopback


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
