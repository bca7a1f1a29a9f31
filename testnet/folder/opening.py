"""Opens the RPC of a testnet's first node to other machines, for `aios testnet up --host`.

The node's configuration is the only record of it. Each host keeps its certificate, so that workers
come back when the testnet is opened there again.
"""

import secrets
import socket
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import tomlkit

from p2p_aios.codec.url import format_url, is_loopback
from p2p_aios.errors import Invalid
from p2p_aios.node.certificate import write_certificate
from p2p_aios.node.config import load_config
from p2p_aios.system.refusal import reason
from testnet.folder.layout import Layout, Plan, write_text


@dataclass(frozen=True, slots=True)
class ReachableRpc:
    host: str
    url: str
    certificate: Path


def check_host(host: str) -> None:
    """Raises Invalid(`testnet_host_wrong`) unless a node can listen there, and be reached."""
    if is_loopback(host):
        return
    try:
        for family, kind, _, _, place in socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM):
            address = ip_address(place[0])
            if address.is_loopback or address.is_unspecified or address.is_multicast:
                raise _wrong(host, f"other machines cannot connect to {address}")
            with socket.socket(family, kind) as probe:
                probe.bind(place)
    except OSError as error:
        raise _wrong(host, reason(error)) from None


def set_host(layout: Layout, plan: Plan, host: str) -> None:
    """A loopback address closes the RPC again. Raises as `load_config`."""
    file, port = _config_file(layout, plan), plan.nodes[0].rpc_port
    has_token = load_config(file).rpc.token is not None
    config: Any = tomlkit.parse(file.read_text(encoding="utf-8-sig"))
    rpc = config.setdefault("rpc", {})
    if is_loopback(host):
        rpc["listen"] = f"127.0.0.1:{port}"
        rpc.pop("tls_certificate", None)
        rpc.pop("tls_key", None)
    else:
        certificate, key = f"tls/{host}.crt", f"tls/{host}.key"
        if not (file.parent / certificate).exists():
            write_certificate([host], file.parent / certificate, file.parent / key)
        rpc["listen"] = format_url(host, port).removeprefix("http://")
        rpc.update(tls_certificate=certificate, tls_key=key, trusts_loopback=True)
        if not has_token:
            rpc["token"] = secrets.token_hex(16)
    write_text(file, tomlkit.dumps(config), mode=0o600)


def find_open_rpc(layout: Layout, plan: Plan) -> ReachableRpc | None:
    """None unless `set_host` has opened it. Raises as `load_config`."""
    rpc = load_config(_config_file(layout, plan)).rpc
    host, port = rpc.address
    if rpc.tls_certificate is None or rpc.tls_certificate.name != f"{host}.crt":
        return None
    return ReachableRpc(host, format_url(host, port, is_secure=True), rpc.tls_certificate)


def _config_file(layout: Layout, plan: Plan) -> Path:
    return layout.node(plan.nodes[0].name) / "config.toml"


def _wrong(host: str, why: str) -> Invalid:
    return Invalid(
        "testnet_host_wrong",
        f"cannot open the testnet at {host} ({why}); give --host an address of this machine, as "
        "`hostname -I` shows them, or 127.0.0.1 for none",
    )
