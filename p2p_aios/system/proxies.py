"""Which proxy leads to a URL: `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, much as curl reads them.

No name is resolved here, because a site behind a proxy often cannot resolve outside names.
"""

import os
import re
from base64 import b64encode
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_network
from typing import Final
from urllib.parse import unquote_to_bytes, urlsplit

from p2p_aios.codec.hosts import parse_host
from p2p_aios.codec.url import parse_url
from p2p_aios.errors import Invalid, Trait, Unavailable

_WITH_PORT: Final = re.compile(r"(\[.*\]|[^:]*):([0-9]{1,5})")
_SCHEMES: Final = ("NTLM", "Negotiate", "Kerberos", "Digest", "Bearer")
_BYPASS: Final = "if you reach {} without a proxy, add it to NO_PROXY"


@dataclass(frozen=True, slots=True)
class ProxyRoute:
    """The way to one server through a proxy."""

    url: str
    """Of the proxy, without name and password."""
    variable: str
    host: str
    port: int
    login: dict[str, str] = field(repr=False)
    """The header with name and password, if there are any."""

    def describe(self, what: str) -> str:
        return f"the proxy {self.url} of {self.variable} {what}; {_BYPASS.format(self.host)}"

    def refusal(self, status: int, *traits: Trait, challenges: str = "") -> Unavailable:
        """What an HTTP status of the proxy means. Its own words might repeat the password.

        challenges: its headers Proxy-Authenticate, joined by commas, if the caller has them.
        """
        place = f"port {self.port} of {self.host} ({status})"
        if status >= 500:
            why = f"cannot reach {place}, or does not trust its certificate"
            return Unavailable("node_unreachable", self.describe(why), Trait.AGAIN, *traits)
        if status == 407:
            why = self._explain_login(challenges)
        else:
            why = f"forbids {place}: ask its operator to allow CONNECT to it"
            why += "" if self.port == 443 else ", since most proxies allow only port 443"
        return Unavailable("proxy_refused", self.describe(why), Trait.ELSEWHERE, *traits)

    def _explain_login(self, challenges: str) -> str:
        bare = re.sub(r'"(\\.|[^"\\])*"?', "", challenges).lower()
        offered = {word for part in bare.split(",") for word in part.split()[:1]}
        if offered and "basic" not in offered:
            schemes = " or ".join(name for name in _SCHEMES if name.lower() in offered)
            return (
                f"wants a login by {schemes or 'an unknown scheme'} (407), but AIOS has only "
                "Basic: ask its operator to allow Basic, or this host without a login"
            )
        why = "refuses the name or password" if self.login else "wants a name and a password"
        why += " (407): write them as NAME:PASSWORD@ before its host, percent-encoded"
        return why if offered else f"{why}; it must allow Basic, as AIOS lacks NTLM and Kerberos"


def find_proxy(url: str) -> ProxyRoute | None:
    """None if the server is reached directly. Raises Invalid(`proxy_malformed`)."""
    variable, value = _read_variable(f"{url.partition(':')[0].lower()}_proxy")
    try:
        if not value or _is_direct(*(place := host_and_port(url))):
            return None
    except ValueError:
        return None  # the caller's own request says that its URL is malformed
    with suppress(ValueError, Invalid):
        parts = urlsplit(value if "://" in value else f"http://{value}")
        user, _, address = parts.netloc.rpartition("@")
        secret = b64encode(unquote_to_bytes(user if ":" in user else f"{user}:")).decode()
        login = {"Proxy-Authorization": f"Basic {secret}"} if user else {}
        # After a bare / ? or # in a password, its beginning would count as the host.
        if not (parts.path.strip("/") or parts.query or parts.fragment):
            return ProxyRoute(parse_url(f"{parts.scheme}://{address}"), variable, *place, login)
    raise Invalid(
        "proxy_malformed",
        f"{variable} must be http://HOST:PORT or https://HOST:PORT, perhaps with a percent-encoded "
        f"NAME:PASSWORD@ before the host; {_BYPASS.format(place[0])}",
    )


def host_and_port(url: str) -> tuple[str, int]:
    parts = urlsplit(url)
    return parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)


def _read_variable(lower: str) -> tuple[str, str]:
    name = lower if os.environ.get(lower) else lower.upper()
    return name, os.environ.get(name, "").strip()


def _is_direct(host: str, port: int) -> bool:
    listed = _read_variable("no_proxy")[1].lower().replace(",", " ").split()
    here = ("localhost", "127.0.0.0/8", "::1", "0.0.0.0", "::")
    return any(_covers(entry, host, port) for entry in (*here, *listed))


def _covers(entry: str, host: str, port: int) -> bool:
    if given := _WITH_PORT.fullmatch(entry):
        return int(given[2]) == port and _covers(given[1], host, port)
    if (address := parse_host(host)) is None:
        return entry == "*" or f".{host.rstrip('.')}".endswith(f".{entry.lstrip('*').strip('.')}")
    with suppress(ValueError):
        return address in ip_network(entry.strip("[]"), strict=False)
    return entry == "*"
