"""The IP addresses of this machine. It can lose one, as it does with DHCP or in another network."""

import errno
import socket
from contextlib import suppress

from p2p_aios.codec.hosts import parse_host


def list_addresses() -> list[str]:
    """The IP addresses of all network interfaces, with those of loopback."""
    import psutil  # most commands do not need it

    entries = (entry for entries in psutil.net_if_addrs().values() for entry in entries)
    return [str(address) for entry in entries if (address := parse_host(entry.address))]


def is_this_machine(host: str) -> bool:
    """Tell whether bytes for this host stay on the machine.

    No name but `localhost` counts, since it could lead elsewhere by the time of the connection.
    """
    if (address := parse_host(host)) is None:
        return host == "localhost"
    return address.is_loopback or address.is_unspecified or str(address) in list_addresses()


def resolve_host(host: str, family: socket.AddressFamily = socket.AF_UNSPEC) -> str:
    """The first IP address of a name. An address, or a name without one, stays as it is."""
    if parse_host(host) is None:
        with suppress(OSError, UnicodeError):
            return str(socket.getaddrinfo(host, None, family, socket.SOCK_STREAM)[0][4][0])
    return host


def is_address_gone(host: str) -> bool:
    """Tell whether this is an IP address that the machine does not have now.

    It sends nothing and never waits. So a name is not resolved, and is never gone.
    """
    if (address := parse_host(host)) is None:
        return False
    try:
        with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6) as probe:
            probe.bind((str(address), 0))
    except OSError as error:  # A lack of files or ports says nothing about the address.
        return error.errno == errno.EADDRNOTAVAIL
    return False


def describe_gone(host: str) -> str:
    return f"this machine no longer has the address {host}"
