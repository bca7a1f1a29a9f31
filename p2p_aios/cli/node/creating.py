"""`aios node init`, and the options of all commands that create the folder of a node."""

from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import new_passphrase
from p2p_aios.cli.shell.display import emit_fields, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import current
from p2p_aios.errors import Invalid

if TYPE_CHECKING:
    from p2p_aios.cli.node.folder import NodeFolder

LISTEN_DEFAULT: Final = "/ip4/0.0.0.0/tcp/9645"
ANNOUNCE_HELP: Final = "Where other nodes reach this one: HOST, HOST:PORT, or a multiaddress."

NewFolderArgument = Annotated[
    Path, typer.Argument(metavar="FOLDER", help="New folder for the node.")
]


@dataclass(frozen=True, slots=True)
class NodeOptions:
    """Settings of a new node."""

    listen: Annotated[str, typer.Option(help="Multiaddress for other nodes.")] = LISTEN_DEFAULT
    rpc_listen: Annotated[
        str,
        typer.Option(help="host:port for clients. For other machines, a random token is written."),
    ] = "127.0.0.1:8645"
    tls_certificate: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="PEM file: other machines must then speak TLS."),
    ] = None
    tls_key: Annotated[
        Path | None, typer.Option(metavar="FILE", help="PEM file with the key of the certificate.")
    ] = None
    is_self_signed: Annotated[
        bool,
        typer.Option("--tls-self-signed", help="Make a certificate for the host of --announce."),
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

    def plan(self, folder: Path, genesis: Path, announce: str | None) -> "NodeFolder":
        """The folder of a validator without peers. Asks for the passphrase if one is wanted.

        Raises as `expand_address` and `new_passphrase`.
        """
        from p2p_aios.cli.node.folder import NodeFolder
        from p2p_aios.network.scopes import split_address
        from p2p_aios.node.addresses import expand_address

        listening = split_address(self.listen)
        if listening is None or listening.is_name:
            raise Invalid(
                "address_malformed", f"--listen is {self.listen!r}; write e.g. {LISTEN_DEFAULT}"
            )
        reached = None if announce is None else expand_address(announce, listening.port)
        certified = split_address(reached) if reached and self.is_self_signed else None
        if self.is_self_signed and (certified is None or self.tls_certificate or self.tls_key):
            raise typer.BadParameter("--tls-self-signed needs --announce, and no other certificate")
        file, passphrase = self.passphrase_file, None
        if self.encrypt or file is not None:
            passphrase = new_passphrase(f"the keys in {folder}", file, no_passphrase=False)
        # A pipe or a descriptor, such as /dev/stdin, is gone when the node starts.
        is_lasting = file is not None and file.is_file() and not file.is_relative_to("/dev")
        return NodeFolder(
            folder,
            genesis,
            self.listen,
            self.rpc_listen,
            peers=(),
            is_validator=True,
            announce=reached,
            tls_certificate=self.tls_certificate,
            tls_key=self.tls_key,
            keep_history_days=self.keep_history_days,
            passphrase=passphrase,
            passphrase_file=file if is_lasting else None,
            self_signed=certified.host if certified else None,
        )


@spread
def init(
    folder: NewFolderArgument,
    genesis: Annotated[
        Path,
        typer.Option(
            help="Genesis file of the chain. It is copied. With the file of `aios network "
            "assemble`, the founders become peers, too."
        ),
    ],
    options: NodeOptions,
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
    """
    from p2p_aios.cli.node.folder import write_node_folder

    wanted = replace(
        options.plan(folder, genesis, announce),
        peers=tuple(peers or ()),
        is_validator=is_validator,
        checkpoint=checkpoint_file,
    )
    emit_fields(write_node_folder(wanted))
    if checkpoint_file is None and current().checkpoint is not None:
        warn("the node will execute all blocks; with --checkpoint-file it begins with a snapshot")
