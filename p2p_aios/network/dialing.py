"""From an address to the sockets that may be tried, and from a failed attempt to its reason.

Host names are resolved by the operating system, anew for each attempt. The resolver of libp2p asks
name servers directly, so it knows neither `/etc/hosts` nor search domains.
"""

import re
import socket
from collections.abc import Iterator
from typing import Final

import trio

from p2p_aios.errors import Unavailable
from p2p_aios.network.identity import PeerAddress
from p2p_aios.network.scopes import scope_of, split_address

HOSTS_MAX: Final = 4
"""Largest number of IP addresses of one name that are tried."""
RESOLVE_S_MAX: Final = 5.0
CAUSES_MAX: Final = 16
_FAMILIES: Final = {"dns": socket.AF_UNSPEC, "dns4": socket.AF_INET, "dns6": socket.AF_INET6}
_PROVEN_PEER: Final = re.compile(r"remote_peer_id_from_pubkey=(\w+)")
"""libp2p names the peer that has answered only in the text of its error."""
_RESOLVING: Final = trio.lowlevel.RunVar[trio.CapacityLimiter]("resolving")
RESOLVING_MAX: Final = 8
"""Threads that wait for name servers. They are apart from those that write blocks."""


async def resolve(address: PeerAddress) -> list[str]:
    """The multiaddresses to try, none of them nearer than `address.scope`.

    Raises Unavailable(`dial_failed`).
    """
    place = split_address(address.address)
    if place is None or place.kind not in _FAMILIES:
        return [address.address]
    try:
        with trio.fail_after(RESOLVE_S_MAX):
            hosts = await _look_up(place.host, _FAMILIES[place.kind])
    except OSError, UnicodeError, trio.TooSlowError:
        raise _failed(address, f"the name {place.host} cannot be resolved") from None
    allowed = [host for host in hosts if scope_of(host) >= address.scope][:HOSTS_MAX]
    if not allowed:
        raise _failed(address, f"the name {place.host} leads into a private network")
    return [f"/ip{6 if ':' in host else 4}/{host}/tcp/{place.port}" for host in allowed]


def explain(address: PeerAddress, error: BaseException) -> Unavailable:
    """Why libp2p could not connect. If another peer has answered, the detail `found` is its id."""
    for cause in _causes(error):
        if proven := _PROVEN_PEER.search(str(cause)):
            return _failed(address, f"the node there has peer id {proven[1]}", found=proven[1])
        if str(cause) == "Connection closed while starting":
            return turned_away(address)
        if isinstance(cause, ConnectionRefusedError):
            return _failed(address, "nothing listens there")
        if type(cause) is OSError and cause.errno is not None:
            return _failed(address, str(cause.strerror).lower())
    is_silent = isinstance(error, trio.TooSlowError)
    return _failed(address, "no answer in time" if is_silent else "the handshake failed")


def barred(address: PeerAddress) -> Unavailable:
    return _failed(address, "by the blocks of this node, it is no member of the private network")


def turned_away(address: PeerAddress) -> Unavailable:
    why = f"{address.address}: it closes the connection after the handshake"
    return Unavailable("dial_failed", why, found=None, is_turned_away=True)


async def _look_up(name: str, family: int) -> list[str]:
    """Not with the function of Trio: slow name servers would use up the threads of the node."""
    limiter = _RESOLVING.get(trio.CapacityLimiter(RESOLVING_MAX))
    _RESOLVING.set(limiter)
    found = await trio.to_thread.run_sync(  # type: ignore[call-arg]  # its stubs are older
        socket.getaddrinfo,
        *(name, None, family, socket.SOCK_STREAM),
        abandon_on_cancel=True,
        limiter=limiter,
    )
    return list(dict.fromkeys(str(place[0]) for *_, place in found))


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    for _ in range(CAUSES_MAX):
        if error is None:
            return
        yield error
        is_group = isinstance(error, BaseExceptionGroup)
        error = error.exceptions[0] if is_group else error.__cause__  # type: ignore[attr-defined]


def _failed(address: PeerAddress, why: str, found: str | None = None) -> Unavailable:
    return Unavailable("dial_failed", f"{address.address}: {why}", found=found)
