"""`aios node init`, and the options of all commands that create the folder of a node."""

import socket
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final
from urllib.parse import urlsplit

import typer

from p2p_aios.cli.node.certificate import parse_name
from p2p_aios.cli.shell.arguments import (
    ConfigOption,
    KeyOption,
    PassphraseOption,
    new_passphrase,
    unlock,
)
from p2p_aios.cli.shell.display import emit_fields, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec.url import format_url, is_loopback, parse_listen, parse_url
from p2p_aios.errors import Invalid
from p2p_aios.system.addresses import list_addresses
from p2p_aios.system.tls import require_encryption

if TYPE_CHECKING:
    from p2p_aios.node.api import NodeFolder

RPC_PORT: Final = 8645
LISTEN_DEFAULT: Final = "/ip4/0.0.0.0/tcp/9645"
ANNOUNCE_HELP: Final = "Where other nodes reach this one: HOST, HOST:PORT, or a multiaddress."

NewFolderArgument = Annotated[
    Path, typer.Argument(metavar="FOLDER", help="New folder for the node.")
]
_rpc = partial(typer.Option, rich_help_panel="How clients reach the node")


@dataclass(frozen=True, slots=True)
class NodeOptions:
    """Settings of a new node."""

    listen: Annotated[str, typer.Option(help="Multiaddress for other nodes.")] = LISTEN_DEFAULT
    rpc_listen: Annotated[
        str | None,
        _rpc(
            help="host:port for clients. For other machines, a token and a certificate are made. "
            "Default: 127.0.0.1:8645; in a private network with --announce, all interfaces."
        ),
    ] = None
    rpc_url: Annotated[
        str | None,
        _rpc(metavar="URL", help="Where clients reach it behind a proxy such as nginx."),
    ] = None
    rpc_certificate: Annotated[
        Path | None,
        _rpc(metavar="FILE", help="What members are to trust, such as your own authority."),
    ] = None
    tls_certificate: Annotated[
        Path | None,
        _rpc(metavar="FILE", help="Your own certificate for TLS, as a PEM file."),
    ] = None
    tls_key: Annotated[
        Path | None, _rpc(metavar="FILE", help="PEM file with the key of the certificate.")
    ] = None
    is_self_signed: Annotated[
        bool,
        _rpc(
            "--tls-self-signed",
            help="Make a certificate even for an RPC on loopback.",
        ),
    ] = False
    keep_history_days: Annotated[
        float | None,
        typer.Option(metavar="DAYS", help="Drop older blocks. Default: keep them for ever."),
    ] = None
    encrypt: Annotated[
        bool, typer.Option("--encrypt", help="Ask for a passphrase, and encrypt the keys with it.")
    ] = False
    passphrase_file: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Encrypt the keys with its first line. The node reads it at each start.",
        ),
    ] = None
    bases: Annotated[
        list[str] | None,
        typer.Option(
            "--allow-base",
            metavar="MODEL",
            help="As a validator, audit jobs and score rounds of this pretrained model: a "
            "folder, a GGUF file, OWNER/NAME[:TYPE] or 'OWNER/*'. Repeat it for more.",
        ),
    ] = None

    def plan(
        self, folder: Path, genesis: Path, announce: str | None, *, is_private: bool = False
    ) -> "NodeFolder":
        """The folder of a validator without peers. Asks for the passphrase if one is wanted.

        Raises as `expand_address`, `require_encryption` and `new_passphrase`.
        """
        from p2p_aios.cli.shell.bases import allowed_bases
        from p2p_aios.network.scopes import split_address
        from p2p_aios.node.api import NodeFolder, expand_address

        listening = split_address(self.listen)
        if listening is None or listening.is_name:
            raise Invalid(
                "address_malformed", f"--listen is {self.listen!r}; write e.g. {LISTEN_DEFAULT}"
            )
        reached = None if announce is None else expand_address(announce, listening.port)
        certified = split_address(reached) if reached and self.is_self_signed else None
        if self.is_self_signed and (certified is None or self.tls_certificate or self.tls_key):
            raise typer.BadParameter("--tls-self-signed needs --announce, and no other certificate")
        if self.rpc_url:
            require_encryption(parse_url(self.rpc_url), "the sign-ins of clients")
        file, passphrase = self.passphrase_file, None
        if self.encrypt or file is not None:
            passphrase = new_passphrase(f"the keys in {folder}", file, no_passphrase=False)
        # A pipe or a descriptor, such as /dev/stdin, is gone when the node starts.
        is_lasting = file is not None and file.is_file() and not file.is_relative_to("/dev")
        wanted = NodeFolder(
            folder,
            genesis,
            self.listen,
            self.rpc_listen or f"127.0.0.1:{RPC_PORT}",
            peers=(),
            is_validator=True,
            announce=reached,
            tls_certificate=self.tls_certificate,
            tls_key=self.tls_key,
            keep_history_days=self.keep_history_days,
            passphrase=passphrase,
            passphrase_file=file if is_lasting else None,
            self_signed=(certified.host,) if certified else (),
            is_private=is_private,
            rpc_url=parse_url(self.rpc_url) if self.rpc_url else "",
            is_proxied=bool(self.rpc_url),
            rpc_certificate=self.rpc_certificate or self.tls_certificate,
            bases=allowed_bases(self.bases or ()).names,
        )
        public = split_address(reached) if reached else None
        if public is not None and is_private and not self.rpc_url:
            return self._serve_members(wanted, public.host)
        return _with_certificate(wanted, public.host if public else None)

    def _serve_members(self, wanted: "NodeFolder", host: str) -> "NodeFolder":
        """With an RPC under the announced host, over TLS."""
        own = host if is_loopback(host) else "::" if ":" in host else "0.0.0.0"
        listen = self.rpc_listen or format_url(own, RPC_PORT).removeprefix("http://")
        bound, port = parse_listen(listen)
        if is_loopback(bound) and not is_loopback(host):
            raise typer.BadParameter(
                f"members cannot reach {listen}; behind a proxy, add --rpc-url"
            )
        url = format_url(host, port, is_secure=True)
        names = () if self.tls_certificate or self.tls_key else (host,)
        return replace(wanted, rpc_listen=listen, rpc_url=url, self_signed=names)


def _with_certificate(wanted: "NodeFolder", announced: str | None) -> "NodeFolder":
    """Plan a certificate for an RPC beyond loopback, unless the user brings one."""
    from p2p_aios.node.api import RpcSection

    bound, _ = RpcSection(wanted.rpc_listen).address
    if is_loopback(bound) or wanted.tls_certificate or wanted.tls_key:
        return wanted
    names = [announced, urlsplit(wanted.rpc_url).hostname]
    if bound not in ("0.0.0.0", "::"):
        names.append(parse_name(bound))
    elif announced is None:
        names += list_addresses()
        with suppress(typer.BadParameter):
            names.append(parse_name(socket.gethostname()))
    return replace(wanted, self_signed=tuple(dict.fromkeys(filter(None, names))))


@spread
def init(
    folder: NewFolderArgument,
    options: NodeOptions,
    genesis: Annotated[
        Path | None,
        typer.Option(
            help="Genesis file of the chain. It is copied. With the file of `aios network "
            "assemble`, the founders become peers, too."
        ),
    ] = None,
    invite: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="In place of --genesis: join a private network."),
    ] = None,
    peers: Annotated[
        list[str] | None,
        typer.Option("--peer", help="Multiaddress of another node. Repeat it for more nodes."),
    ] = None,
    is_validator: Annotated[
        bool, typer.Option("--validator", help="Also create a key for a validator.")
    ] = False,
    announce: Annotated[str | None, typer.Option(metavar="ADDRESS", help=ANNOUNCE_HELP)] = None,
    checkpoint_file: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="From `aios node checkpoint`. It is copied, and the node begins with a snapshot.",
        ),
    ] = None,
) -> None:
    """Create the folder of a node: configuration, genesis and keys.

    \b
    aios node init mynode --genesis genesis.json --peer /ip4/192.0.2.1/tcp/9645/p2p/16Uiu2...
    aios node init mynode --genesis genesis.json --validator --encrypt --announce node.example.org
    aios node init mynode --invite west.invite --announce west.example.org
    """
    from p2p_aios.cli.node.invited import write_invited_folder
    from p2p_aios.node.api import GENESIS_FILE, write_node_folder
    from p2p_aios.sdk.invitation import read_invitation

    if (genesis is None) == (invite is None):
        raise typer.BadParameter("give either --genesis or --invite")
    wanted = replace(
        options.plan(folder, genesis or folder / GENESIS_FILE, announce, is_private=bool(invite)),
        peers=tuple(peers or ()),
        is_validator=is_validator,
        checkpoint=checkpoint_file,
    )
    if invite is not None:
        emit_fields(made := write_invited_folder(wanted, read_invitation(invite)))
        warn(f"start it with `aios node run --config {made['config']}`")
        if current().saved.has_role("validator"):
            warn(f"while it runs: `aios validator register --config {made['config']}`")
        return
    emit_fields(write_node_folder(wanted))
    if checkpoint_file is None and current().checkpoint is not None:
        warn("the node will execute all blocks; with --checkpoint-file it begins with a snapshot")


def claim(
    config: ConfigOption = Path("node.toml"),
    key: KeyOption = "default",
    passphrase_file: PassphraseOption = None,
) -> None:
    """As a member of a private network: let your node read in your name.

    \b
    aios node claim --config mynode/node.toml
    """
    from p2p_aios.node.api import load_config, load_identity
    from p2p_aios.sdk.joining import claim_node

    peer = load_identity(load_config(config), passphrase_file).peer
    member = unlock(key, passphrase_file)
    ask(lambda client: claim_node(client, member, peer))
    emit_fields({"claimed": str(config)})
