"""Gives Typer's plain help what only its slow, boxed one has: headings and whole summaries."""

import inspect
import re
from functools import partial
from typing import Any


def arrange_help(command: Any) -> Any:
    """Change the help of `command` and of its subcommands. Returns `command`."""
    command.short_help = command.short_help or _first_sentence(command.help or "")
    command.format_options = partial(_format_options, command)
    for parameter in command.params:
        if parameter.param_type_name == "argument":
            parameter.get_usage_pieces = partial(_name_argument, parameter)
    for below in getattr(command, "commands", {}).values():
        arrange_help(below)
    return command


def _name_argument(argument: Any, _context: Any) -> list[str]:
    """As in the manual. Typer adds braces, and repeats the brackets and dots of a metavar."""
    name = (argument.metavar or argument.name.upper()).strip("[].") + "..." * (argument.nargs == -1)
    return [name if argument.required else f"[{name}]"]


def _first_sentence(text: str) -> str:
    paragraph = inspect.cleandoc(text).split("\n\n")[0]
    return re.split(r"(?<=\.) (?=[A-Z`])", " ".join(paragraph.split()))[0]


def _format_options(command: Any, context: Any, formatter: Any) -> None:
    sections: dict[str, list[tuple[str, str]]] = {"Arguments": []}
    for parameter in command.get_params(context):
        if row := parameter.get_help_record(context):
            usual = "Arguments" if parameter.param_type_name == "argument" else "Options"
            heading = getattr(parameter, "rich_help_panel", None) or usual
            # Typer shows the Python type of a repeatable option, which takes one value each time.
            name = re.sub(r"<list\[(.*)\]>", r"<\1>", row[0])
            sections.setdefault(heading, []).append((name, row[1]))
    for heading, rows in sections.items():
        if rows:
            with formatter.section(heading):
                formatter.write_dl(rows)
    if hasattr(command, "commands"):
        command.format_commands(context, formatter)
