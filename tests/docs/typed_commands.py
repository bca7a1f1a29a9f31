"""Finds the commands in a page, and what today's program would object to in them."""

import re
import shlex
from collections.abc import Iterator
from functools import cache
from typing import Any

import typer

from p2p_aios.cli.main import app, hoist

END = {"&&", "||", "|", ";", ">", "2>", "&"}
"""Words that end a command in a shell."""


def code_in(text: str) -> Iterator[str]:
    """Lines of shell in fenced blocks, and spans of inline code."""
    yield from shell_in(text)
    yield from spans_in(text)


def shell_in(text: str) -> Iterator[str]:
    for block in re.findall(r"^```sh\n(.*?)^```$", text, re.M | re.S):
        yield from block.replace("\\\n", " ").splitlines()


def spans_in(text: str) -> Iterator[str]:
    prose = re.sub(r"^```.*?^```$", "", text, flags=re.M | re.S)
    yield from (span.replace("\n", " ") for span in re.findall(r"`([^`]+)`", prose))


def commands_in(line: str) -> Iterator[list[str]]:
    """Arguments of each `aios` in a line of shell."""
    for found in re.finditer(r"(?:^|[\s/(])aios (?=[a-z-])", line):
        words: list[str] = []
        lexer = shlex.shlex(line[found.end() :], posix=True, punctuation_chars=";&|<>()")
        lexer.whitespace_split = True
        try:
            for word in lexer:
                if word in END or set(word) <= set(";&|<>()"):
                    break
                words.append(word)
        except ValueError:
            # An apostrophe of the prose around it.
            pass
        yield words


@cache
def command_at(*names: str) -> Any:
    """The command `aios NAMES`, or None. To build one takes long."""
    if not names:
        return typer.main.get_command(app)
    group = command_at(*names[:-1])
    return group.get_command(typer.Context(group), names[-1])


def all_commands(*names: str) -> Iterator[tuple[str, Any]]:
    command = command_at(*names)
    yield " ".join(("aios", *names)), command
    for name in command.list_commands(None) if hasattr(command, "commands") else ():
        yield from all_commands(*names, name)


@cache
def all_options() -> set[str]:
    parameters = (given for _, command in all_commands() for given in command.params)
    return {"--help", *(o for given in parameters for o in (*given.opts, *given.secondary_opts))}


def fault_in(words: list[str], *, is_whole: bool = False) -> str | None:
    """What is wrong with a command line, if anything.

    is_whole: whether it is there to be typed, so that nothing may be missing.
    """
    names: list[str] = []
    rest = hoist(words)
    while True:
        command = command_at(*names)
        positional, fault = split(command, rest)
        if fault is not None:
            return fault
        if not hasattr(command, "commands"):
            lacking = missing(command, positional, rest) if is_whole else None
            return too_many(command, positional) or lacking
        if not positional:
            return None
        name = positional[0]
        names.append(name)
        if command_at(*names) is None:
            return f"no command {name!r}"
        rest = rest[rest.index(name) + 1 :]


def split(command: Any, words: list[str]) -> tuple[list[str], str | None]:
    """Words that are no options of `command`, up to a subcommand's name; or an unknown option."""
    options = {o: p for p in command.params for o in (*p.opts, *p.secondary_opts) if o[0] == "-"}
    positional: list[str] = []
    rest = iter(words)
    for word in rest:
        if word == "--":
            return [*positional, *rest], None
        if not word.startswith("-"):
            positional.append(word)
            if hasattr(command, "commands"):
                break
            continue
        name = word.partition("=")[0]
        if name == "--help":
            continue
        if name not in options:
            return positional, f"no option {name!r}"
        if not options[name].is_flag and "=" not in word and next(rest, None) is None:
            return positional, f"no value after {name!r}"
    return positional, None


def missing(command: Any, positional: list[str], words: list[str]) -> str | None:
    """A required argument or option that the command line leaves out."""
    if "--help" in words:
        return None
    arguments = [p for p in command.params if p.param_type_name == "argument"]
    if len(positional) < sum(argument.required for argument in arguments):
        return f"{len(positional)} of the required arguments"
    for option in command.params:
        if option.param_type_name == "option" and option.required and not option.envvar:
            given = {word.partition("=")[0] for word in words}
            if not given & set(option.opts):
                return f"no {option.opts[0]}"
    return None


def too_many(command: Any, positional: list[str]) -> str | None:
    arguments = [p for p in command.params if p.param_type_name == "argument"]
    if any(argument.nargs == -1 for argument in arguments):
        return None
    if len(positional) > sum(argument.nargs for argument in arguments):
        return f"too many arguments: {positional}"
    return None


def faults_of_commands(text: str) -> dict[str, str]:
    """What is wrong with each command line of a page."""
    lines = (words for line in code_in(text) for words in commands_in(line))
    found = ((" ".join(words), fault_in(words)) for words in lines)
    # The prose may name an option without its value.
    faults = {line: fault for line, fault in found if fault and not fault.startswith("no value")}
    for line in shell_in(text):
        for words in commands_in(line):
            if fault := fault_in(words, is_whole=True):
                faults[" ".join(words)] = fault
    return faults
