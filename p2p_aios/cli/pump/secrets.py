"""Where passwords of databases come from: a file, the environment, or the terminal."""

import os
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.shell.arguments import ask_secret, read_first_line
from p2p_aios.pump.addresses import DataAddress, parse_place, parse_source

SecretOption = Annotated[
    Path | None,
    typer.Option(
        "--password-file", help="File whose first line is the password of the database, or a pipe."
    ),
]
AskOption = Annotated[
    bool, typer.Option("--ask-password", help="Ask for the password of the database.")
]


def open_place(
    text: str,
    file: Path | None,
    is_asked: bool,
    variable: str = "AIOS_DATABASE_PASSWORD",
    *,
    is_source: bool = False,
) -> DataAddress:
    """The place that an address names, with its password.

    The password comes from the file, from the terminal, or from the variable. Without
    one, PostgreSQL also looks into PGPASSWORD and ~/.pgpass.

    Raises as `parse_place`, `read_first_line` and `ask_secret`.
    """
    place = parse_source(text) if is_source else parse_place(text)
    if file is not None:
        return replace(place, secret=read_first_line(file))
    given = os.environ.get(variable, "")
    if is_asked:
        instead = f"use a file, or set {variable}"
        given = ask_secret(f"Password for {place.text}", instead)
    return replace(place, secret=given)


def hash_key() -> str:
    """Key for the hashes of hidden values; empty if there is none."""
    return os.environ.get("AIOS_HASH_KEY", "")
