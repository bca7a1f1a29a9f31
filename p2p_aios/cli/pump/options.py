"""Options that commands of `aios pump` share, also from a file, and passwords."""

import math
import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from p2p_aios.cli.shell.arguments import ask_secret, read_first_line
from p2p_aios.cli.shell.table_options import FormulasOption, TableReading
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_toml, shown_name
from p2p_aios.errors import Invalid
from p2p_aios.pump.api import (
    MINUTES_PER_DAY,
    DataAddress,
    IfExists,
    NewNames,
    OutletOrder,
    PumpOrder,
    mark_of,
    parse_place,
    parse_source,
)

FILE_BYTES_MAX: Final = 1 << 20
_read = partial(typer.Option, rich_help_panel="What is read")
_written = partial(typer.Option, rich_help_panel="How tables are written")


@dataclass(frozen=True, slots=True)
class Password:
    """Options that say where the password of a database comes from."""

    password_file: Annotated[
        Path | None,
        typer.Option(help="File whose first line is the password of the database, or a pipe."),
    ] = None
    ask_password: Annotated[
        bool, typer.Option("--ask-password", help="Ask for the password of the database.")
    ] = False

    def open(self, address: str, *, is_source: bool = True) -> DataAddress:
        return open_place(address, self.password_file, self.ask_password, is_source=is_source)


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


def read_options(context: typer.Context, file: Path | None) -> None:
    """Take values for options from a file in TOML: `include = ["orders"]`, `part-rows = 1000`.

    The command line goes first. Raises Invalid(`pump_options_malformed`).
    """
    if file is None:
        return
    try:
        given = read_toml(file, FILE_BYTES_MAX)
    except (FileMissing, FileMalformed, FileUnreadable) as fault:
        raise Invalid("pump_options_malformed", f"cannot use {file}: {fault}") from None
    known = {
        name.removeprefix("--"): parameter
        for parameter in context.command.params
        for name in parameter.opts
        if name.startswith("--")
    }
    if unknown := [name for name in given if name not in known]:
        raise Invalid(
            "pump_options_malformed",
            f"{file} has the unknown {shown_name(unknown[0])}; known: {', '.join(sorted(known))}",
        )
    defaults = {str(known[name].name): value for name, value in given.items()}
    context.default_map = {**(context.default_map or {}), **defaults}


@dataclass(frozen=True, slots=True)
class Selection:
    """Options that choose tables, and the file with more options."""

    include: Annotated[
        list[str] | None,
        typer.Option(metavar="TABLE", help="Only these tables. `public.*` stands for several."),
    ] = None
    exclude: Annotated[
        list[str] | None, typer.Option(metavar="TABLE", help="All tables but these.")
    ] = None
    options: Annotated[
        Path | None,
        typer.Option(
            is_eager=True,
            callback=read_options,
            metavar="FILE",
            help='Take options from a file in TOML, such as `include = ["orders"]`.',
        ),
    ] = None


class DatasetContent(StrEnum):
    """What a dataset holds."""

    ALL = "all"
    DATA = "data"
    METADATA = "metadata"


@dataclass(frozen=True, slots=True)
class Choice:
    """Options that say what is read."""

    query: Annotated[
        str, _read(metavar="SQL", help="Read the result of a query instead of tables.")
    ] = ""
    split_by: Annotated[
        list[str] | None,
        _read(metavar="COLUMN", help="Divide the rows by this column. Repeat it for more."),
    ] = None
    since: Annotated[
        str,
        _read(
            metavar="COLUMN",
            help="Let the dataset grow: the same command later adds new and changed rows.",
        ),
    ] = ""
    part_rows: Annotated[
        int,
        _read(min=0, help="Rows of each part. Default: as many as fit well into memory."),
    ] = 0
    drop: Annotated[list[str] | None, _read(metavar="COLUMN", help="Leave this column out.")] = None
    hash: Annotated[
        list[str] | None,
        _read(metavar="COLUMN", help="Keep only hashes of its values, with AIOS_HASH_KEY."),
    ] = None
    mask: Annotated[
        list[str] | None,
        _read(metavar="COLUMN", help="Replace its letters by x and its digits by 0."),
    ] = None
    keep: Annotated[
        list[str] | None,
        _read(
            metavar="COLUMN",
            help="Copy this column or table although it may tell of a hidden column.",
        ),
    ] = None
    sample: Annotated[
        float, _read(min=0.0001, max=100, metavar="PERCENT", help="Read only some rows.")
    ] = 100.0
    network: Annotated[
        bool,
        typer.Option(
            "--network", help="Keep the rows on the storage network, encrypted with your key."
        ),
    ] = False
    days: Annotated[
        float | None,
        typer.Option(
            min=0.001,
            help="Pay storage providers to keep the rows for so long, as in --network.",
        ),
    ] = None
    content: Annotated[DatasetContent, _read(help="Rows, their description, or both.")] = (
        DatasetContent.ALL
    )

    def order(self, source: str, selection: Selection, reading: TableReading) -> PumpOrder:
        """Raises Invalid: `hash_key_wrong`, `table_option_wrong`."""
        options = reading.options()
        return PumpOrder(
            source,
            self.query,
            include=tuple(selection.include or ()),
            exclude=tuple(selection.exclude or ()),
            key=tuple(self.split_by or ()),
            text=options.text,
            part_rows=self.part_rows,
            drop=tuple(self.drop or ()),
            hashed=tuple(self.hash or ()),
            masked=tuple(self.mask or ()),
            kept=tuple(self.keep or ()),
            hash_mark=mark_of(hash_key()) if self.hash else "",
            sample_ppm=round(self.sample * 10_000),
            since=self.since,
            is_remote=self.network or self.days is not None,
            kept_minutes=math.ceil((self.days or 0) * MINUTES_PER_DAY),
            content=self.content.value,
            reading=replace(options, text=()),
        )


@dataclass(frozen=True, slots=True)
class Landing:
    """Options that say how tables are written into a database."""

    if_exists: Annotated[
        IfExists, _written(help="What to do with a table that exists already.")
    ] = IfExists.REFUSE
    escape_formulas: FormulasOption = False
    ddl_only: Annotated[bool, _written("--ddl-only", help="Only create the tables.")] = False
    rename_schema: Annotated[
        list[str] | None, _written(metavar="OLD=NEW", help="Give a schema another name.")
    ] = None
    rename_table: Annotated[
        list[str] | None, _written(metavar="OLD=NEW", help="Give a table another name.")
    ] = None
    rename_column: Annotated[
        list[str] | None, _written(metavar="OLD=NEW", help="Give a column another name.")
    ] = None

    no_constraints: Annotated[
        bool,
        _written(
            "--no-constraints",
            help="Leave out constraints and indexes.",
        ),
    ] = False
    trust_schema: Annotated[
        bool,
        _written(
            "--trust-schema",
            help="Let defaults, constraints and views call any function of the target. "
            "Never for a dataset of a stranger.",
        ),
    ] = False
    as_text: Annotated[
        list[str] | None,
        _written(metavar="COLUMN", help="Write a column as text, with all its digits."),
    ] = None
    nan_as_null: Annotated[
        bool, _written("--nan-as-null", help="Write NULL for NaN, which not all can store.")
    ] = False

    def order(self, selection: Selection | None = None) -> OutletOrder:
        """Raises typer.BadParameter."""
        names = NewNames(
            _pairs(self.rename_schema), _pairs(self.rename_table), _pairs(self.rename_column)
        )
        include, exclude = (selection.include, selection.exclude) if selection else ((), ())
        return OutletOrder(
            include or (),
            exclude or (),
            self.if_exists,
            self.ddl_only,
            names,
            self.no_constraints,
            is_trusted=self.trust_schema,
            text=self.as_text or (),
            is_nan_null=self.nan_as_null,
            escapes_formulas=self.escape_formulas,
        )


def _pairs(given: Sequence[str] | None) -> dict[str, Any]:
    pairs = {}
    for each in given or ():
        old, mark, new = each.partition("=")
        if not (old and mark and new):
            raise typer.BadParameter("write a new name as OLD=NEW")
        pairs[old] = new
    return pairs
