"""Turns the address that an operator gives for a node into a multiaddress. It resolves no name."""

import re
from typing import Final

from p2p_aios.codec.hosts import parse_host
from p2p_aios.errors import Invalid
from p2p_aios.network.identity import ADDRESS_CHARS_MAX
from p2p_aios.network.scopes import split_address

PEER_PART_CHARS: Final = 58
"""Of `/p2p/16Uiu2…`."""
_LABEL: Final = r"[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9])?"
_HOST_NAME: Final = re.compile(rf"({_LABEL}\.)*(?![0-9]+$){_LABEL}")
_HOST_AND_PORT: Final = re.compile(r"(?:\[([^\]/]+)\]|([^:/]+))(?::([0-9]{1,5}))?")


def expand_address(text: str, port: int) -> str:
    """The multiaddress of HOST, HOST:PORT, or a multiaddress without a peer id.

    port: if the text has none. Raises Invalid(`address_malformed`).
    """
    whole = text.lower()
    if short := _HOST_AND_PORT.fullmatch(whole):
        host = short[1] or short[2]
        kind = "dns4" if parse_host(host) is None else "ip6" if ":" in host else "ip4"
        whole = f"/{kind}/{host}/tcp/{short[3] or port}"
    if len(whole) > ADDRESS_CHARS_MAX - PEER_PART_CHARS:
        raise Invalid(
            "address_malformed",
            f"the address of a node has at most {ADDRESS_CHARS_MAX - PEER_PART_CHARS} characters, "
            "and no peer id; use a shorter name, or the IP address",
        )
    parts = split_address(whole)
    if parts is not None and parts.port and parts.peer is None:
        number = parse_host(parts.host)
        if parts.is_name and _HOST_NAME.fullmatch(parts.host):
            return f"/{parts.kind}/{parts.host}/tcp/{parts.port}"
        is_plain = not parts.is_name and "%" not in parts.host
        if is_plain and number is not None and not (number.is_unspecified or number.is_multicast):
            return f"/ip{number.version}/{number}/tcp/{parts.port}"
    raise Invalid(
        "address_malformed",
        f"other nodes cannot connect to {text!r}; write the name or the IP address of the machine, "
        "as in node.example.org, 192.0.2.1:9645 or /ip4/192.0.2.1/tcp/9645",
    )
