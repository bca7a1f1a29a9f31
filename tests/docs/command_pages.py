"""A page for each group of commands, from what `--help` shows."""

import inspect
import re
from collections.abc import Iterator
from dataclasses import fields
from typing import Any

import typer

from p2p_aios.cli.main import GROUPS, HEADINGS, app
from p2p_aios.cli.shell.table_options import TableReading
from tests.docs.markup import inline, paragraph, table

BACK = "[Commands](../commands.md) has the options that all commands share, such as `--json`."
READING = {field.name for field in fields(TableReading)}
"""Options of every command that reads a table. They are listed once."""
READS = "It also takes the [options for reading tables](../commands.md#options-for-reading-tables)."
TOLD_DEFAULT = re.compile(r"Default: ((?:(?!\. ).)*)\.$")
"""A default that only the last sentence of the help knows."""
VALUES = {"<str>": "TEXT", "<int>": "N", "<int range>": "N", "<path>": "PATH"}
VALUES |= {"<float>": "X", "<float range>": "X"}


def command_pages() -> dict[str, list[str]]:
    """The blocks of each page, by its name."""
    root: Any = typer.main.get_command(app)
    context = typer.Context(root, info_name="aios")
    index = ["## Options of all commands", _parameters(root.params, context)]
    for heading, lines in HEADINGS.items():
        rows = [(f"[`aios {name}`](commands/{name}.md)", line) for name, line in lines.items()]
        index += [f"## {heading}", table(("group", "what it does"), rows)]
    batch = root.get_command(context, "tx").commands["batch"]
    index += [
        "## Options for reading tables",
        "AIOS guesses these from the file. [Tables](tables.md) says how.",
        _parameters([given for given in batch.params if given.name in READING], context),
    ]
    pages = {"commands.md": index}
    for name in GROUPS:
        _, *blocks = _describe(root.get_command(context, name), name, context)
        pages[f"commands/{name}.md"] = [f"# aios {name}", *blocks, BACK]
    return pages


def _describe(command: Any, name: str, parent: Any) -> Iterator[str]:
    """The title, the help and the options of a command, and those of the commands below it."""
    context = typer.Context(command, info_name=name, parent=parent)
    below = command.list_commands(context) if hasattr(command, "commands") else []
    yield f"## {context.command_path}"
    if not below and (arguments := _arguments(command, context)):
        yield f"`{context.command_path} {arguments}`"
    for text in inspect.cleandoc(command.help or "").split("\n\n"):
        is_literal = text.startswith("\b\n")
        kind = "sh" if "aios " in text else "text"
        yield f"```{kind}\n{text[2:]}\n```" if is_literal else paragraph(text)
    shared = READING if {given.name for given in command.params} >= READING else ()
    own = [given for given in command.params if given.name not in shared]
    yield _parameters([given for given in own if given.opts != ["--json"]], context)
    yield READS * bool(shared)
    for word in below:
        if not (subcommand := command.get_command(context, word)).hidden:
            yield from _describe(subcommand, word, context)


def _arguments(command: Any, context: Any) -> str:
    arguments = (given for given in command.params if given.param_type_name == "argument")
    names = ((_name(given, context), given.required) for given in arguments)
    return " ".join(name if is_required else f"[{name}]" for name, is_required in names)


def _parameters(parameters: list[Any], context: Any) -> str:
    rows = [
        (f"`{_name(given, context)}`", _meaning(given), _default(given))
        for given in parameters
        if not given.hidden and (given.help or given.param_type_name == "option" or given.default)
    ]
    return table(("option", "meaning", "default"), rows)


def _name(given: Any, context: Any) -> str:
    if given.param_type_name == "argument":
        name = (given.metavar or given.name.upper()).strip("[].")
        return name + "..." * (given.nargs == -1)
    flags = "`, `".join(sorted(given.opts, key=len) + given.secondary_opts)
    value = given.metavar or re.sub(r"list\[(.*)\]", r"\1", given.display_type(context))
    return flags if given.is_flag else f"{flags} {VALUES.get(value, value.strip('<>'))}"


def _meaning(given: Any) -> str:
    notes = [inline(TOLD_DEFAULT.sub("", given.help or ""))]
    least, most = given.min, given.max
    if least is not None and most is not None:
        notes.append(f"From {least:,} to {most:,}.")
    elif least:
        notes.append(f"At least {least:,}.")
    if given.envvar:
        notes.append(f"Also from `{given.envvar}`.")
    return " ".join(notes).strip()


def _default(given: Any) -> str:
    if given.required:
        return "required"
    if told := TOLD_DEFAULT.search(given.help or ""):
        return inline(told[1])
    if given.default is None or (given.default is False and not given.secondary_opts):
        return ""
    if isinstance(given.default, bool):
        return f"`{(given.opts if given.default else given.secondary_opts)[0]}`"
    value = getattr(given.default, "value", given.default)
    return "" if value in ("", (), []) else f"`{value}`"
