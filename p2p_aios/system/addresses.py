"""Notices that this machine has lost an IP address, as it does with DHCP or in another network."""

import errno
import socket

from p2p_aios.codec.hosts import parse_host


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
