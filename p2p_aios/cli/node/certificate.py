"""`aios node certificate`: a self-signed certificate for the RPC."""

import os
from contextlib import suppress
from pathlib import Path
from typing import Annotated
from urllib.parse import urlsplit

import typer

from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.codec.url import format_url, parse_url
from p2p_aios.errors import Invalid
from p2p_aios.system.refusal import attempting


def certificate(
    names: Annotated[
        list[str],
        typer.Argument(metavar="NAME...", help="Host names and IP addresses that clients use."),
    ],
    out: Annotated[
        Path, typer.Option("--out", "-o", metavar="FOLDER", help="Folder for rpc.crt and rpc.key.")
    ] = Path("tls"),
    days: Annotated[int, typer.Option(min=1, max=36_500, help="For how long it is valid.")] = 3650,
    may_replace: Annotated[
        bool, typer.Option("--force", help="Replace the files. Clients then need the new one.")
    ] = False,
) -> None:
    """Make a self-signed certificate for the RPC of a node.

    Give rpc.crt to your clients, who name it in AIOS_CA_FILE. Keep rpc.key secret. If you have a
    certificate of a public authority, you do not need this.

    \b
    aios node certificate node.example 192.0.2.1
    aios node certificate node.example --out /etc/aios/tls --days 365
    """
    from p2p_aios.node.api import write_certificate

    hosts = list(dict.fromkeys(map(parse_name, names)))
    public, secret = out / "rpc.crt", out / "rpc.key"
    if not may_replace and (taken := next(filter(os.path.lexists, (public, secret)), None)):
        raise Invalid("file_exists", f"{taken} exists already; --force replaces it")
    with attempting("file_unwritable", f"write to {out}"):
        end = write_certificate(hosts, public, secret, days)
    emit_fields(
        {
            "tls_certificate": str(public),
            "tls_key": str(secret),
            "names": ", ".join(hosts),
            "expires": end.date().isoformat(),
        }
    )


def parse_name(name: str) -> str:
    with suppress(Invalid, UnicodeError):
        host = name.strip("[]").rstrip(".").encode("idna").decode().lower()
        if urlsplit(parse_url(format_url(host, 443))).hostname == host:
            return host
    raise typer.BadParameter(
        f"{name[:80]!r} is no host name or IP address; write it without https:// and port"
    )
