"""`aios worker service`."""

from contextvars import copy_context
from pathlib import Path
from typing import Annotated, Any

import typer

from p2p_aios.cli.node.service import CredentialOption, emit_unit
from p2p_aios.cli.shell.arguments import StdoutOption
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.worker.joining import read_config


def service(
    context: typer.Context,
    out: StdoutOption = None,
    passphrase_file: CredentialOption = None,
    *,
    options: Annotated[
        list[str],
        typer.Argument(metavar="OPTION...", help="After --: the options of `aios worker join`."),
    ],
) -> None:
    """Write a systemd unit that runs `aios worker join` as this user, in this folder.

    Join once by hand first. The service reads its proxy from /etc/aios/environment.

    \b
    aios worker service --out aios-worker.service -- --invite east.invite --data patients.csv
    """
    from p2p_aios.node.api import render_worker_unit

    group: Any = context.parent
    parse = group.command.get_command(group, "join").make_context
    # A --json among them is for the worker, and must not change this session.
    parsed = copy_context().run(parse, "join", [*options], group)
    given = parsed.params
    folder = given["folder"]
    has_models = bool(given["allow_batch"] or given["bases"] or not (given["data"] or given["app"]))
    if given["config_file"]:
        config = read_config(parsed, Path(given["config_file"]))
        folder, has_models = config.folder, bool(config.batches or config.consent.bases.names)
    folders = [Path(each) for each in (current().home, folder) if each]
    root = context.find_root().params
    first = [f"--{name}={root[name]}" for name in ("rpc", "profile", "checkpoint") if root[name]]
    words = [*first, "worker", "join", *options]
    emit_unit(render_worker_unit(words, folders, passphrase_file, has_models=has_models), out)
