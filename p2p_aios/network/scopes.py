"""Decides which addresses a node believes if others name them.

Whoever names an address can make this node connect to it. Nobody may send it into the private
network of its operator. So an address counts only if it reaches at least as far as the one of the
peer that names it. A peer in the Internet can name only public addresses. A peer in the same local
network can also name others in there, and one on the same machine can name everything.

A host name may lead anywhere. So the same rule applies to its IP addresses, each time it is
resolved (`dialing`).
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, IPv6Network, ip_network
from typing import Final

from p2p_aios.codec.hosts import parse_host

PORT_MAX: Final = 65_535
NETWORK_BITS: Final = {4: 16, 6: 32}
"""Prefix that counts as one network, by IP version. Few have addresses in many of them."""
_PLAIN: Final = re.compile(
    r"/(ip[46]|dns[46]?)/([A-Za-z0-9_.:%-]{1,253})/tcp/([0-9]{1,5})(?:/p2p/([^/]+))?"
)
"""An address that names only one host. libp2p would connect to the last of several."""
_TRANSLATED: Final = IPv6Network("64:ff9b::/96")
"""Here, gateways translate IPv6 addresses to the IPv4 addresses at their end (RFC 6052)."""


class Scope(IntEnum):
    """From where an address can be reached."""

    MACHINE = 0
    LOCAL = 1
    """From a private network."""
    WORLD = 2


@dataclass(frozen=True, slots=True)
class AddressParts:
    """The parts of a TCP multiaddress."""

    kind: str
    """`ip4`, `ip6`, `dns`, `dns4` or `dns6`."""
    host: str
    port: int
    peer: str | None

    @property
    def is_name(self) -> bool:
        return self.kind.startswith("dns")


def split_address(address: str) -> AddressParts | None:
    """None if it is not a TCP multiaddress of exactly one IP address or host name."""
    plain = _PLAIN.fullmatch(address)
    if plain is None or int(plain[3]) > PORT_MAX:
        return None
    parts = AddressParts(plain[1], plain[2], int(plain[3]), plain[4])
    is_ip = parse_host(parts.host) is not None and (":" in parts.host) == (parts.kind == "ip6")
    return parts if parts.is_name or is_ip else None


def is_wildcard(address: str) -> bool:
    """Whether it stands for all interfaces. Then its node does not know how others see it."""
    parts = split_address(address)
    host = None if parts is None else parse_host(parts.host)
    return host is not None and host.is_unspecified


def scope_of(host: str) -> Scope:
    """Scope of an IP address. Everything else counts as an address in the Internet."""
    address = parse_host(host)
    if address is None:
        return Scope.WORLD
    if isinstance(address, IPv6Address):
        inner = address.sixtofour
        if address in _TRANSLATED:
            inner = IPv4Address(int(address) & 0xFFFF_FFFF)
        if inner is not None:
            return scope_of(str(inner))
    if address.is_loopback or address.is_unspecified:
        return Scope.MACHINE
    return Scope.WORLD if address.is_global else Scope.LOCAL


def scope_of_address(address: str) -> Scope | None:
    """Scope of a TCP multiaddress. None if it does not name exactly one IP address."""
    parts = split_address(address)
    return None if parts is None or parts.is_name else scope_of(parts.host)


def scope_of_peer(remotes: Iterable[str]) -> Scope:
    """Scope of a peer that is connected from these addresses, each `host:port`.

    A peer that has left already may have been anywhere.
    """
    hosts = [remote.rpartition(":")[0] for remote in remotes]
    return max(map(scope_of, hosts), default=Scope.WORLD)


def may_name(scope: Scope, address: str) -> bool:
    """Whether a peer of this scope can name this TCP multiaddress."""
    named = scope_of_address(address)
    return named is not None and named >= scope


def may_tell(scope: Scope, address: str) -> bool:
    """As `may_name`, but host names count, too. Their scope is checked when they are resolved."""
    parts = split_address(address)
    return parts is not None and (parts.is_name or may_name(scope, address))


@lru_cache(4096)
def network_of(host: str) -> str | None:
    """The network of a host in the Internet, or the domain of a name. None for a private host."""
    address = parse_host(host)
    if address is None:
        return ".".join(host.lower().rstrip(".").split(".")[-2:]) if "." in host else None
    if scope_of(host) < Scope.WORLD:
        return None
    return str(ip_network((address, NETWORK_BITS[address.version]), strict=False))


@lru_cache(4096)
def network_of_address(address: str) -> str | None:
    parts = split_address(address)
    return None if parts is None else network_of(parts.host)
