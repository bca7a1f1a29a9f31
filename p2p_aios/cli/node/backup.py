"""`aios node backup`, `restore` and `resume`."""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.shell.arguments import ConfigOption, OutOption
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.system.terminal import warn
from p2p_aios.units import Height

if TYPE_CHECKING:
    from p2p_aios.node.api import BackupContents


def backup(
    config: ConfigOption = Path("node.toml"),
    out: OutOption = Path("node-backup.zip"),
    keys_only: Annotated[
        bool, typer.Option("--keys-only", help="Leave out the chain and all stored files.")
    ] = False,
) -> None:
    """Save a node's keys, configuration, chain and stored files. The node may go on running.

    Keep the file as secret as the keys. The file with their passphrase is not in it.

    \b
    aios node backup --config mynode/node.toml --out mynode.zip
    """
    from p2p_aios.node.api import write_backup

    with open_progress("saving") as progress:
        contents = write_backup(config, out, progress, is_keys_only=keys_only)
    emit_fields({"file": str(out), **_describe(contents)})


def restore(
    file: Annotated[Path, typer.Argument(metavar="BACKUP", help="File of `aios node backup`.")],
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", help="Folder to create.")],
) -> None:
    """Make a node's folder from a backup.

    A restored validator signs nothing until it has seen that its original is silent, and knows in
    which views the original cannot have voted.

    \b
    aios node restore mynode.zip mynode
    """
    from p2p_aios.node.api import CONFIG_FILE, load_config, restore_backup

    with open_progress("restoring") as progress:
        contents = restore_backup(file, folder, progress)
    config = folder / CONFIG_FILE
    emit_fields({"config": str(config), **_describe(contents)})
    passphrase_file = load_config(config).node.passphrase_file
    if passphrase_file is not None and not os.path.exists(passphrase_file):
        warn(
            f"The file that node.passphrase_file names in {config} is missing: a backup "
            "leaves it out. Bring it here, or change that setting."
        )
    if contents.is_validator:
        warn(
            "Make sure that the original node never runs again. This validator listens to the "
            "others before it votes. If the chain cannot go on without it, see "
            "`aios node resume --help`."
        )


def resume(
    height: Annotated[
        int,
        typer.Option(metavar="H", min=0, max=2**63, help="Height of the last final block."),
    ],
    config: ConfigOption = Path("node.toml"),
) -> None:
    """Let a validator without a journal vote again, on a chain that stands still without it.

    First start all other validators, and ask each for `aios node status`. Then stop this node, give
    the greatest height, and start it again. It votes when it has exactly that block, and validators
    with more than 2/3 of the weight, itself included, are in its view.

    If a later block is final anywhere, the chain can fork. And the validator can lose its bond, if
    its last votes have reached only a dishonest validator.

    \b
    aios node resume --config mynode/node.toml --height 48213
    """
    from p2p_aios.node.api import resume_voting

    resume_voting(config, Height(height))
    emit_fields({"resumes_at_height": height})


def _describe(contents: "BackupContents") -> dict[str, Any]:
    return {
        "chain_id": contents.chain_id,
        "keys": list(contents.keys),
        "files": contents.files,
        "bytes": contents.size,
    }
