"""Opens the connections of clients: directly, or in a tunnel of a proxy (RFC 9110, 9.3.6)."""

import re
import ssl
from typing import Any, Final

import httpcore2
import trio
from httpcore2._backends.trio import TrioStream

from p2p_aios.codec.url import format_url
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.sdk.authorities import read_authorities, tls_fault
from p2p_aios.system.proxies import ProxyRoute, find_proxy, host_and_port

TUNNEL_S_MAX: Final = 4.5
"""Below the time limits of callers, so that their error names the proxy."""
HEAD_BYTES_MAX: Final = 64 << 10
_CHALLENGE: Final = re.compile(rb"(?im)^proxy-authenticate:(.*)")
_ANSWER: Final = re.compile(rb"HTTP/1\.[01] +([0-9]{3}).*?\n\r?\n", re.DOTALL)


async def open_stream(url: str, tls: ssl.SSLContext | None) -> trio.abc.Stream:
    """A stream to the server of a URL. Raises OSError, and as `find_proxy` and `_open_tunnel`."""
    if (proxy := find_proxy(url)) is not None:
        return _secured(await _open_tunnel(proxy, tls), url, tls)
    return _secured(await trio.open_tcp_stream(*host_and_port(url)), url, tls)


def open_pool(url: str, tls: ssl.SSLContext | None, **limits: Any) -> httpcore2.AsyncConnectionPool:
    """HTTP connections to one server. Raises as `find_proxy`; its requests as `_open_tunnel`."""
    backend = None if (proxy := find_proxy(url)) is None else _Tunnels(proxy, tls)
    return httpcore2.AsyncConnectionPool(ssl_context=tls, network_backend=backend, **limits)


def httpx_options(url: str) -> dict[str, Any]:
    """Gives a client of httpx2 the same proxy and authorities. Raises as `find_proxy`."""
    import httpx2  # most commands do not need it

    proxy = None
    if (route := find_proxy(url)) is not None:
        proxy = httpx2.Proxy(route.url, ssl_context=_context(route.url, None), headers=route.login)
    return {"proxy": proxy, "verify": _context(url, None) or False, "trust_env": False}


def blame_proxy(url: str, error: Exception) -> str:
    """What to add to the message about an error of httpx2. Empty without a proxy."""
    if (proxy := find_proxy(url)) is None:
        return ""
    if (status := str(error)[:3]).isdecimal():
        return f"; {proxy.refusal(int(status)).message}"
    return f"; {proxy.describe('is on the way')}"


class _Tunnels(httpcore2.AsyncNetworkBackend):
    def __init__(self, proxy: ProxyRoute, tls: ssl.SSLContext | None) -> None:
        self._proxy, self._tls = proxy, tls

    async def connect_tcp(self, *_: Any, **__: Any) -> httpcore2.AsyncNetworkStream:
        return TrioStream(await _open_tunnel(self._proxy, self._tls))


async def _open_tunnel(proxy: ProxyRoute, tls: ssl.SSLContext | None) -> trio.abc.Stream:
    """Raises Unavailable(`proxy_unreachable`), and as `ProxyRoute.refusal`."""
    try:
        with trio.fail_after(TUNNEL_S_MAX):
            plain = await trio.open_tcp_stream(*host_and_port(proxy.url))
            try:
                await _ask_for_tunnel(stream := _secured(plain, proxy.url, tls), proxy)
            except BaseException:
                plain.socket.close()
                raise
            return stream
    except (OSError, UnicodeError, trio.BrokenResourceError, trio.TooSlowError) as error:
        wrong = tls_fault(proxy.url, error)
        why = wrong.message if wrong else str(error) or "no answer in time"
        told = proxy.describe(f"opens no tunnel ({why})")
        raise Unavailable("proxy_unreachable", told, Trait.AGAIN) from None


async def _ask_for_tunnel(stream: trio.abc.Stream, proxy: ProxyRoute) -> None:
    place = format_url(proxy.host, proxy.port).removeprefix("http://")
    login = "".join(f"{name}: {value}\r\n" for name, value in proxy.login.items())
    await stream.send_all(f"CONNECT {place} HTTP/1.1\r\nHost: {place}\r\n{login}\r\n".encode())
    head = b""
    # Nothing of the server is read here, because it never speaks first.
    while (answer := _ANSWER.match(head)) is None:
        if len(head) > HEAD_BYTES_MAX or not (more := await stream.receive_some()):
            raise trio.BrokenResourceError("it does not answer in HTTP")
        head += more
    if not 200 <= (status := int(answer[1])) < 300:
        challenges = b",".join(_CHALLENGE.findall(answer[0])).decode("latin-1")
        raise proxy.refusal(status, challenges=challenges)


def _secured(stream: trio.abc.Stream, url: str, tls: ssl.SSLContext | None) -> trio.abc.Stream:
    if (context := _context(url, tls)) is None:
        return stream
    host, _ = host_and_port(url)
    return trio.SSLStream(stream, context, server_hostname=host, https_compatible=True)


def _context(url: str, tls: ssl.SSLContext | None) -> ssl.SSLContext | None:
    return (tls or read_authorities()) if url.lower().startswith("https") else None
