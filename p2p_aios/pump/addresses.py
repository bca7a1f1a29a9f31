"""Addresses of databases and files, as people write them on the command line.

    postgresql://reader@db.example.org/shop       mysql://reader@localhost/shop?socket=/run/my.sock
    sqlite:///data/shop.db                        shop.db   table.csv   table.jsonl   table.parquet
    s3://bucket/table.parquet

An address never holds a password: others can read command lines, and shells remember them.
"""

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final
from urllib.parse import SplitResult, parse_qsl, unquote, urlsplit

from p2p_aios.codec.url import is_loopback
from p2p_aios.errors import Invalid
from p2p_aios.tables.formats import PACKED_ENDINGS, format_of
from p2p_aios.tables.s3 import is_s3, object_key

SERVERS: Final = {
    "postgresql": "postgresql",
    "postgres": "postgresql",
    "mysql": "mysql",
    "mariadb": "mysql",
}
"""Schemes of databases with a server, and their dialect."""
ENDINGS: Final = {
    ".db": "sqlite",
    ".sqlite": "sqlite",
    ".sqlite3": "sqlite",
    ".csv": "csv",
    ".tsv": "csv",
    ".jsonl": "jsonl",
    ".ndjson": "jsonl",
    ".parquet": "parquet",
}
"""Endings of files, and how they are read."""
OPTIONS: Final = ("host", "socket", "sslmode", "sslrootcert")
TLS_ADVICE: Final = (
    "A server on another machine needs TLS and a valid certificate for the name in the address. "
    "Add ?sslrootcert=FILE with the certificate of its issuer. Where nobody can intercept the "
    "connection, ?sslmode=require skips the check, and ?sslmode=disable the encryption too"
)


@dataclass(frozen=True, slots=True)
class DataAddress:
    """A database or a file."""

    dialect: str
    text: str
    """As it was written."""
    path: Path | None = None
    """Of a local file."""
    host: str = ""
    """Name of the server, or folder of its Unix socket. Empty for the default."""
    port: int | None = None
    user: str = ""
    database: str = ""
    options: tuple[tuple[str, str], ...] = ()
    secret: str = field(default="", repr=False)
    """Password. It is not part of the address."""


def parse_place(text: str) -> DataAddress:
    """Raises Invalid: `data_address_wrong`, `password_in_address`."""
    if is_s3(text):
        dialect = ENDINGS.get(Path(object_key(text)).suffix.lower(), "sqlite")
        if dialect == "sqlite":
            raise _wrong("a table in S3 must be a file such as .csv, .jsonl or .parquet")
        return DataAddress(dialect, text)
    if "://" not in text:
        return _file(text, Path(text))
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError:
        raise _wrong("it cannot be read as a URL") from None
    if parts.password is not None or "password" in parts.query.lower():
        raise Invalid(
            "password_in_address",
            "take the password out of the address, where others can read it, and change it: use "
            "--password-file, --ask-password or an environment variable",
        )
    if parts.scheme == "sqlite":
        return _file(text, Path(unquote(parts.path).removeprefix("/")), "sqlite")
    if parts.scheme not in SERVERS:
        known = ", ".join(f"{name}://" for name in (*SERVERS, "sqlite", "s3"))
        raise _wrong(f"it must begin with one of {known}, or be the name of a file")
    return _server(text, parts, port)


def parse_source(text: str) -> DataAddress:
    """As `parse_place`, but also for the files that can only be read.

    The content of a file decides its format in the end, so one that exists needs no known ending.
    """
    path = Path(text)
    is_table = format_of(text) or path.suffix.lower() in PACKED_ENDINGS or os.path.isfile(text)
    if is_table and is_s3(text):
        return DataAddress(format_of(object_key(text)) or "csv", text)
    if "://" in text or path.suffix.lower() in ENDINGS or not is_table:
        return parse_place(text)
    return DataAddress(format_of(text) or "csv", text, path=path)


def is_local(hosts: str) -> bool:
    """Tell whether a host, or each in a list with commas, is a Unix socket or the loopback."""
    return all(host[:1] in ("", "/", "@") or is_loopback(host) for host in hosts.split(","))


def _server(text: str, parts: SplitResult, port: int | None) -> DataAddress:
    options = dict(parse_qsl(parts.query, keep_blank_values=True))
    if unknown := sorted(set(options) - set(OPTIONS)):
        raise _wrong(f"it has the unknown option {unknown[0][:20]!r}; known: {', '.join(OPTIONS)}")
    host = options.pop("host", "") or options.pop("socket", "") or unquote(parts.hostname or "")
    return DataAddress(
        SERVERS[parts.scheme],
        text,
        host=host,
        port=port,
        user=unquote(parts.username or ""),
        database=unquote(parts.path.removeprefix("/")),
        options=tuple(sorted(options.items())),
    )


def _file(text: str, path: Path, dialect: str = "") -> DataAddress:
    found = dialect or ENDINGS.get(path.suffix.lower(), "")
    if not found:
        raise _wrong(f"the name of a file must end in {', '.join(ENDINGS)}")
    return DataAddress(found, text, path=path)


def _wrong(why: str) -> Invalid:
    return Invalid("data_address_wrong", f"this is no address of data: {why}")
