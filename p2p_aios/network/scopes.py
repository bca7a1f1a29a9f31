"""Decides which addresses a node believes if others name them.

Whoever names an address can make this node connect to it. Nobody may send it into the private
network of its operator. So an address counts only if it reaches at least as far as the one of the
peer that names it. A peer in the Internet can name only public addresses. A peer in the same local
network can also name others in there, and one on the same machine can name everything.
"""

import re
from collections.abc import Iterable
from enum import IntEnum
from ipaddress import IPv4Address, IPv6Address, IPv6Network
from typing import Final

from p2p_aios.codec.hosts import parse_host

_PLAIN: Final = re.compile(r"/ip[46]/([^/]+)/tcp/\d+(/p2p/[^/]+)?")
"""An address that names only one host. libp2p would connect to the last of several, and it would
ask the name servers of the operator for names."""
_TRANSLATED: Final = IPv6Network("64:ff9b::/96")
"""Here, gateways translate IPv6 addresses to the IPv4 addresses at their end (RFC 6052)."""


class Scope(IntEnum):
    """From where an address can be reached."""

    MACHINE = 0
    LOCAL = 1
    """From a private network."""
    WORLD = 2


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
    plain = _PLAIN.fullmatch(address)
    if plain is None or parse_host(plain[1]) is None:
        return None
    return scope_of(plain[1])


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
