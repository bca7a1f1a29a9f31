"""`aios node service`."""

from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.shell.arguments import ConfigOption, StdoutOption
from p2p_aios.cli.shell.display import emit_either, emit_fields
from p2p_aios.cli.shell.files import write_file

CredentialOption = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE",
        help="File with the passphrase of the keys. Only root must be able to read it.",
    ),
]


def service(
    config: ConfigOption = Path("node.toml"),
    out: StdoutOption = None,
    user: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="Who runs the node. Default: the owner of --config."),
    ] = None,
    passphrase_file: CredentialOption = None,
) -> None:
    """Write a systemd unit that runs a node with this installation of AIOS.

    \b
    aios node service --config mynode/node.toml --out aios.service
    sudo cp aios.service /etc/systemd/system/ && sudo systemctl enable --now aios
    """
    from p2p_aios.node.api import render_unit

    emit_unit(render_unit(config, user, passphrase_file), out)


def emit_unit(unit: str, out: Path | None) -> None:
    if out is not None:
        write_file(out, unit.encode())
        emit_fields({"file": str(out)})
    else:
        emit_either({"unit": unit}, *unit.splitlines())
