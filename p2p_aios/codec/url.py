"""How the RPC of a node is reached: its URL, and its bearer token."""

import re
from contextlib import suppress
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from p2p_aios.errors import Invalid

_NAME: Final = re.compile(r"[a-z0-9_-]+(\.[a-z0-9_-]+)*\.?")
_PLAIN: Final = re.compile(r"[!-~]+")
"""Characters that a request can contain, and that `urlsplit` does not silently remove."""


def parse_url(text: str) -> str:
    """The URL of a node's RPC, without a slash at the end. Raises Invalid(`url_malformed`)."""
    try:
        parts = urlsplit(text)
        is_whole = parts.scheme in ("http", "https") and _is_host(parts.hostname or "")
        is_whole = is_whole and parts.port != 0 and not set(text) & set("?#@%")
    except ValueError:  # the port or the IPv6 address is wrong
        is_whole = False
    if "@" in text or "?" in text:
        # The text may contain a password: do not repeat it.
        raise Invalid(
            "url_malformed",
            "the URL of a node must not contain a name, password or query; use a token",
        )
    if not is_whole or not _PLAIN.fullmatch(text):
        raise Invalid(
            "url_malformed", f"{text[:80]!r} is not the URL of a node; write http://host:port"
        )
    return text.rstrip("/")


def complete_url(text: str) -> str:
    """As `parse_url`, but `host:port` is enough. Beyond loopback, that stands for https."""
    if "://" in text:
        return parse_url(text)
    is_local = is_loopback(urlsplit(parse_url(f"http://{text}")).hostname or "")
    return parse_url(f"http://{text}" if is_local else f"https://{text}")


def format_url(host: str, port: int, *, is_secure: bool = False) -> str:
    """The URL of a server. An IPv6 address is put in brackets."""
    scheme = "https" if is_secure else "http"
    return f"{scheme}://[{host}]:{port}" if ":" in host else f"{scheme}://{host}:{port}"


def parse_listen(text: str) -> tuple[str, int]:
    """Host and port of `HOST:PORT`. Port 0 is allowed. Raises Invalid(`address_malformed`)."""
    with suppress(ValueError):
        parts = urlsplit(f"//{text}")
        is_whole = parts.netloc == text and "@" not in text and _is_host(parts.hostname or "")
        if is_whole and parts.hostname and parts.port is not None:
            return parts.hostname, parts.port
    raise Invalid("address_malformed", "write HOST:PORT, such as 127.0.0.1:8700 or [::1]:8700")


def is_loopback(host: str) -> bool:
    """Whether only this machine can reach `host`."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _is_host(name: str) -> bool:
    """Whether it is a host name or an IP address. Raises ValueError for a wrong IP address."""
    if ":" in name or name.rpartition(".")[2].isdecimal():
        ip_address(name)
        return True
    return _NAME.fullmatch(name) is not None


def check_token(token: str, place: str) -> str:
    """The token without spaces and line ends around it. Raises Invalid(`token_malformed`).

    The HTTP libraries also refuse a malformed token, but they print it. place: where the token
    comes from, for the message.
    """
    bare = token.strip()
    if not bare or not bare.isprintable():
        raise Invalid(
            "token_malformed",
            f"{place} is empty, or has characters that are not allowed in an HTTP header; make "
            "a new one from letters and digits",
        )
    return bare


def bearer_header(token: str) -> bytes:
    """Value of the header `authorization`. Raises Invalid(`token_malformed`)."""
    return f"Bearer {check_token(token, 'the token of the node')}".encode()
