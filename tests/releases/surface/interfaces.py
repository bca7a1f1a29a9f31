"""Describes what users call and write: RPC, routes, commands, settings, codes and metrics."""

import ast
import re
from collections.abc import Iterator, Mapping
from dataclasses import MISSING, fields, is_dataclass
from typing import get_args, get_type_hints

import typer

from p2p_aios.cli import main
from p2p_aios.cli.shell.settings import Profile
from p2p_aios.errors import Trait
from p2p_aios.node.config import NodeConfig
from p2p_aios.rpc.methods import METHODS
from p2p_aios.rpc.topics import TOPICS
from tests.releases.surface import manual, source
from tests.releases.surface.encodings import Shapes
from tests.releases.surface.lock import Entry, Section, listing

try:
    from p2p_aios.rpc.jsonrpc.registry import JSON
except ModuleNotFoundError:  # this also describes release 0.1.0, with its own code
    from p2p_aios.rpc.registry import JSON

EXIT_STATUSES = ("REFUSED", "USAGE", "UNAVAILABLE", "CORRUPT", "INTERRUPTED", "READER_GONE")
NODE = ("p2p_aios.rpc", "p2p_aios.explorer")
HUB = ("compute.hub", "compute.answers", "compute.sdk.vouchers")
"""The modules that serve each of them."""
HUB_WORDS = "http words of a hub"
UNSTORED = ("normals", "proven_for")
"""Fields of `DpSgd` that the file of a site does not have."""
_C_NAME = re.compile(r"^(?:#define|static inline [^(]*|\}|typedef .*) \*?(\w+)[ (;]", re.M)


def describe_interfaces(shapes: Shapes, locked: Mapping[str, set[str]]) -> dict[str, Section]:
    variables = (text for text in source.constants(str) if re.fullmatch("AIOS_[A-Z_]+", text))
    metrics = source.first_texts("Family", "Counter", "Histogram", "_gauge", within="metrics")
    return {
        **{f"rpc {name}": describe_method(method, shapes) for name, method in METHODS.items()},
        "rpc topics of subscriptions": listing(TOPICS),
        "http routes": listing(sorted(list_routes(NODE))),
        **(_describe_hub(shapes, locked) if "compute.hub" in source.modules() else {}),
        **dict(describe_command(typer.main.get_command(main.app), "aios")),
        **dict(describe_settings(NodeConfig, "settings of a node", shapes)),
        **dict(describe_settings(Profile, "settings of a profile", shapes)),
        "settings in the C header of contracts": listing(_c_names()),
        "settings in the environment": listing(variables),
        "errors by code": listing(_error_codes()),
        "errors by trait": listing(trait.name.lower() for trait in Trait),
        "errors by exit status": {name: Entry(str(getattr(main, name))) for name in EXIT_STATUSES},
        "metrics": listing(sorted("aios_" + name.removeprefix("aios_") for name in metrics)),
    }


def describe_method(method, shapes: Shapes) -> Section:
    """Parameters can be given by name or by position, so both are locked."""
    hints = get_type_hints(method.parameters, include_extras=True)
    section = {
        str(place): Entry(f"{field.name} {shapes.name(hints[field.name])}", _is_required(field))
        for place, field in enumerate(fields(method.parameters))
    }
    section["answer"] = Entry(
        "-> " + ("JSON" if method.result is JSON else shapes.name(method.result))
    )
    return section if method.needs_token else section | {"needs no token": Entry()}


def describe_command(command, line: str) -> Iterator[tuple[str, Section]]:
    """A command and all commands below it, also those of plugins."""
    section = {}
    arguments = [given for given in command.params if given.param_type_name == "argument"]
    for parameter in command.params:
        # In 0.1.0, `worker join --data` has the mark for "no default" as its default.
        entry = Entry(_takes(parameter), parameter.required or parameter.default is MISSING)
        if parameter in arguments:
            section[f"argument {arguments.index(parameter)}"] = entry
            continue
        # If an option is required, any of its spellings does. So a new one is no new demand.
        first, *others = (*parameter.opts, *parameter.secondary_opts)
        section |= {first: entry, **dict.fromkeys(others, Entry(entry.form))}
    yield f"command {line}", section
    context = typer.Context(command)
    for name in command.list_commands(context) if hasattr(command, "list_commands") else ():
        below = command.get_command(context, name)
        if below.help != "Broken: does not load.":
            yield from describe_command(below, f"{line} {name}")


def describe_settings(kind: type, heading: str, shapes: Shapes) -> Iterator[tuple[str, Section]]:
    """A table of a file, and the tables in it."""
    hints = get_type_hints(kind, include_extras=True)
    section = {}
    for field in (field for field in fields(kind) if field.name not in UNSTORED):
        hint = hints[field.name]
        tables = list(filter(is_dataclass, (hint, *get_args(hint))))
        tables = [table for table in tables if isinstance(table, type)]
        section[field.name] = Entry("table" if tables else shapes.name(hint), _is_required(field))
        for table in tables:
            choice = f" of the type {table.__name__}" if len(tables) > 1 else ""
            yield from describe_settings(table, f"{heading} [{field.name}]{choice}", shapes)
    yield heading, section


def _describe_hub(shapes: Shapes, locked: Mapping[str, set[str]]) -> dict[str, Section]:
    """Its words are the methods, headers, parameters and fields that manual and source share."""
    told = manual.code_words("reference/hub.md", "how-to/agents.md", "services/agents.md")
    told |= {word.lower() for word in told if "-" in word} | locked.get(HUB_WORDS, set())
    texts = {text for place in HUB for text in source.constants(str, place)}
    metrics = source.first_texts("Counter", "Histogram", "Gauge", within="compute.hub")
    return {
        "http routes of a hub": listing(sorted(list_routes(HUB))),
        HUB_WORDS: listing(sorted(told & texts - set(metrics))),
        "metrics of a hub": listing(metrics),
        **dict(describe_settings(source.find_type("ApiKey"), "settings of an API key", shapes)),
    }


def _c_names() -> list[str]:
    """The types, macros and functions of `aios.h`."""
    headers = source.ROOT.glob("p2p_aios/**/aios.h")
    code = re.sub("//.*", "", "".join(header.read_text() for header in headers))
    return sorted(set(_C_NAME.findall(code)))


def _is_required(field) -> bool:
    return field.default is MISSING and field.default_factory is MISSING


def _takes(parameter) -> str:
    if getattr(parameter, "is_flag", False) or getattr(parameter, "count", False):
        return "flag"
    count = "values" if parameter.multiple or parameter.nargs == -1 else "value"
    kind = parameter.type_descriptor
    members = () if kind.parameter_info.parser else kind.choices or ()
    choices = [getattr(member, "value", member) for member in members]
    return " ".join((count, *map(str, choices)))


def list_routes(server: tuple[str, ...]) -> Iterator[str]:
    for call in (call for place in server for call in source.calls("Route", within=place)):
        methods = [ast.literal_eval(word.value) for word in call.keywords if word.arg == "methods"]
        for method in methods[0] if methods else ["GET"]:
            yield f"{method} {re.sub('{.*?}', '{}', ast.literal_eval(call.args[0]))}"


def _error_codes() -> list[str]:
    """From the manual: `tests/cli/test_error_catalogue.py` keeps it equal to the source."""
    text = "".join(
        p.read_text()
        for p in source.ROOT.glob("docs/**/*.md")
        if "errors" in str(p.relative_to(source.ROOT))
    )
    rows = re.findall(r"^\|(.*?)\|.*\|.*\|$", text, re.M)
    return sorted(code for cell in rows for code in re.findall(r"`([^`]+)`", cell))
