"""IP addresses, and what counts as one address when clients or peers are counted."""

from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, IPv6Network, ip_address
from typing import Final

IPV6_PREFIX_BITS: Final = 64
"""Prefix that counts as one address: the smallest range that a customer gets."""


@lru_cache(4096)
def address_group(host: str) -> str:
    """The host, or its prefix for IPv6: this counts as one address."""
    address = parse_host(host)
    if isinstance(address, IPv6Address):
        return str(IPv6Network((int(address), IPV6_PREFIX_BITS), strict=False))
    return host if address is None else str(address)


def parse_host(host: str) -> IPv4Address | IPv6Address | None:
    """An IP address. IPv4 addresses inside of IPv6 ones are taken out. None if it is none."""
    try:
        address = ip_address(host.partition("%")[0])
    except ValueError:
        return None
    if isinstance(address, IPv6Address) and address.ipv4_mapped is not None:
        return address.ipv4_mapped
    return address
