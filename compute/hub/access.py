"""Who may call the hub, and how often."""

import os
import re
import stat
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Annotated, Final
from urllib.parse import urlsplit

import trio
from starlette.middleware.cors import CORSMiddleware
from starlette.requests import Request
from starlette.types import ASGIApp

from compute.sdk.vouchers import REQUIRED_HEADER, RESPONSE_HEADER
from p2p_aios.codec import schema
from p2p_aios.codec.hosts import address_group
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.url import is_loopback
from p2p_aios.crypto.hashing import sha256
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_toml
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.rpc.api import Rates, host_name, host_of, is_cross_site
from p2p_aios.rpc.api import read_certificate as read_certificate

KEYS_BYTES_MAX: Final = 1 << 20
_EXPOSED: Final = (
    REQUIRED_HEADER,
    RESPONSE_HEADER,
    "retry-after",
    "www-authenticate",
    "x-request-id",
)
_ORIGIN: Final = re.compile(r"\*|[a-z][a-z0-9+.-]*://([a-z0-9_.-]+|\[[0-9a-f:]+\])(:[0-9]{1,5})?")


@dataclass(frozen=True, slots=True)
class ApiKey:
    """A table of the file of API keys."""

    key: Annotated[str, Size(16, 256)] = field(repr=False)
    calls_per_minute: Annotated[int, Range(1, 10**7)] = 600
    """So many may also come at once."""
    concurrent: Annotated[int, Range(1, 4096)] = 8


class _Allowance:
    """The limits of one key, or those of each address."""

    def __init__(self, limits: ApiKey) -> None:
        self._limits = limits
        self._rates = Rates(limits.calls_per_minute / 60, limits.calls_per_minute)
        self._running: Counter[str] = Counter()

    @contextmanager
    def spending(self, caller: str) -> Iterator[None]:
        if self._running[caller] >= self._limits.concurrent:
            why = f"you may have at most {self._limits.concurrent} calls at a time"
            raise Unavailable("rate_limited", why, Trait.AGAIN)
        try:
            self._rates.take(caller, 1, trio.current_time())
        except Unavailable as fault:
            fault.message = f"you may make at most {self._limits.calls_per_minute} calls a minute"
            raise
        self._running[caller] += 1
        try:
            yield
        finally:
            self._running -= Counter([caller])


class HubAccess:
    def __init__(
        self,
        url: str,
        keys: Mapping[str, ApiKey],
        is_public: bool = False,
        origins: Sequence[str] = (),
    ) -> None:
        """url: under which callers know the hub. is_public: callers without a key have the default
        limits, for each address. origins: of other sites whose pages may call it."""
        self.is_public, self._origins = is_public, frozenset(map(parse_origin, origins))
        self._host = urlsplit(url).hostname or ""
        self._keys = {sha256(own.key.encode()): (n, _Allowance(own)) for n, own in keys.items()}
        self._public = _Allowance(ApiKey("")) if is_public else None
        self.needs_key = bool(keys) and not is_public

    def check_site(self, request: Request) -> None:
        """Keeps the pages of other sites out. Raises Invalid: `host_wrong`, `origin_wrong`."""
        host = host_name(request.headers.get("host", "").lower())
        if not (self._keys or self._public or is_loopback(host) or host == self._host):
            raise Invalid("host_wrong", "this hub answers to 127.0.0.1, [::1] and localhost only")
        if is_cross_site(request.headers) and not self._origins & {"*", request.headers["origin"]}:
            raise Invalid("origin_wrong", "pages of other sites need the hub's --allow-origin")

    def with_cors(self, app: ASGIApp) -> ASGIApp:
        """Answers preflights, which have no API key, and lets the allowed pages read answers."""
        if not self._origins:
            return app
        origins, methods = sorted(self._origins), ("GET", "POST")
        return CORSMiddleware(app, origins, methods, allow_headers=["*"], expose_headers=_EXPOSED)

    def admit(self, request: Request) -> tuple[str, AbstractContextManager[None]]:
        """The name of its key, and the call's context, which raises Unavailable(`rate_limited`).

        Raises Invalid(`unauthorized`).
        """
        scheme, _, given = request.headers.get("authorization", "").partition(" ")
        # By its hash, so that the time of the search tells nothing about a key.
        known = self._keys.get(sha256(given.strip().encode("latin-1")))
        if known is not None and scheme.lower() == "bearer":
            return known[0], known[1].spending("")
        if self._public is not None:
            return "", self._public.spending(address_group(host_of(request)))
        if self._keys:
            raise Invalid(
                "unauthorized", "this hub needs an API key as a bearer token, or in $AIOS_API_KEY"
            )
        return "", nullcontext()


def parse_origin(text: str) -> str:
    """As a browser sends it. Raises Invalid(`url_malformed`)."""
    origin = text.lower().removesuffix("/")
    if not _ORIGIN.fullmatch(origin):
        raise Invalid("url_malformed", "write an origin like http://localhost:5173, without a path")
    return origin.removesuffix(":443" if origin.startswith("https:") else ":80")


def read_api_keys(path: Path) -> dict[str, ApiKey]:
    """By name. Raises Invalid(`api_keys_malformed`)."""
    try:
        tables = read_toml(path, KEYS_BYTES_MAX)
        if stat.S_ISREG(mode := os.stat(path).st_mode) and mode & 0o077:
            raise FileMalformed(f"other users can read it; run `chmod 600 {path}`")
        if not tables or not all(isinstance(table, dict) for table in tables.values()):
            raise FileMalformed('it needs a table for each caller, such as [shop] key = "…"')
        keys = {name: _read_key(number, tables[name]) for number, name in enumerate(tables, 1)}
        secrets = {own.key for own in keys.values() if own.key.isascii() and " " not in own.key}
        if len(secrets) < len(keys):
            raise FileMalformed("each key must be different, and ASCII without blanks")
        return keys
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise Invalid("api_keys_malformed", f"cannot use the API keys in {path}: {fault}") from None


def _read_key(number: int, table: dict[str, object]) -> ApiKey:
    """The name of a table is not repeated: it may be a key in the wrong place."""
    try:
        return schema.from_json(ApiKey, asdict(ApiKey("")) | table)
    except Invalid:
        raise FileMalformed(
            f"table {number} needs a `key` of 16 to 256 characters, and may have the whole numbers "
            "`calls_per_minute` and `concurrent`, from 1"
        ) from None
