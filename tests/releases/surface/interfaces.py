"""Describes what users call and write: RPC, routes, commands, settings, codes and metrics."""

import ast
import re
import tempfile
import tomllib
from collections.abc import Iterator
from dataclasses import MISSING, fields, is_dataclass
from pathlib import Path
from typing import get_args, get_type_hints

import cbor2
import typer

from p2p_aios.cli import main
from p2p_aios.cli.shell.settings import Profile
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid, Trait
from p2p_aios.node.config import NodeConfig
from p2p_aios.rpc.methods import METHODS
from p2p_aios.rpc.topics import TOPICS
from tests.releases.surface import source
from tests.releases.surface.encodings import Shapes
from tests.releases.surface.lock import Entry, Section

try:
    from compute.planning.taskfile import read_task
    from compute.planning.tasktext import example_task
    from p2p_aios.rpc.jsonrpc.registry import JSON
except ModuleNotFoundError:  # this also describes release 023ca4c, with its own code
    from compute.cli.learn.taskfile import example_task, read_task
    from p2p_aios.rpc.registry import JSON

EXIT_STATUSES = ("REFUSED", "USAGE", "UNAVAILABLE", "CORRUPT", "INTERRUPTED", "READER_GONE")
TASK_BLOBS = {
    "base.bin": cbor2.dumps([1, 1, 6, bytes(24)]),
    "test.bin": cbor2.dumps([1, 1, 2, bytes(8), bytes(4)]),
}
_TASK = """\
rounds = 2
budget = "10"
bond = "1"
seats = 4
updates_min = 1
update_limit = 8
momentum = 0
commit_blocks = 60
reveal_blocks = 20
attest_blocks = 40
examiners = []
model.kind = "linear"
model.layers = [2, 2]
model.activation = "relu"
model.module = ""
model.size = 0
plan.epochs = 1
plan.batch = 1
plan.learning_rate = 0.5
aggregation.rule = "mean"
aggregation.preparations = []
aggregation.hostile = 0
aggregation.bucket_size = 1
aggregation.clip_norm = 0
data.datasets = ["3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f"]
data.purpose = "research"
data.promises = []
"""
_CID = format_cid(cid_of(b""))
TASK_FILES = {
    "files": _TASK + 'base_file = "base.bin"\ntest_shard_file = "test.bin"\n',
    "CIDs": _TASK + f'base = "{_CID}"\ntest_shard = "{_CID}"\ntest_rows = 1\n',
}
"""No dataclass lists the keys of a task file. So the reader gets these, and each without a key."""


def describe_interfaces(shapes: Shapes) -> dict[str, Section]:
    variables = (text for text in source.constants(str) if re.fullmatch("AIOS_[A-Z_]+", text))
    metrics = source.first_texts("Family", "Counter", "Histogram", "_gauge", within="metrics")
    return {
        **{f"rpc {name}": describe_method(method, shapes) for name, method in METHODS.items()},
        "rpc topics of subscriptions": _names(TOPICS),
        "http routes": _names(sorted(list_routes())),
        **dict(describe_command(typer.main.get_command(main.app), "aios")),
        **dict(describe_settings(NodeConfig, "settings of a node", shapes)),
        **dict(describe_settings(Profile, "settings of a profile", shapes)),
        **{f"settings of a task with {way}": _try_task(task) for way, task in TASK_FILES.items()},
        "settings of the example task": _names(_keys(tomllib.loads(example_task()))),
        "settings in the environment": _names(variables),
        "errors by code": _names(_error_codes()),
        "errors by trait": _names(trait.name.lower() for trait in Trait),
        "errors by exit status": {name: Entry(str(getattr(main, name))) for name in EXIT_STATUSES},
        "metrics": _names(sorted("aios_" + name.removeprefix("aios_") for name in metrics)),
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
        # In 023ca4c, `worker join --data` has the mark for "no default" as its default.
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
    """A table of a TOML file, and the tables in it."""
    hints = get_type_hints(kind, include_extras=True)
    section = {}
    for field in fields(kind):
        hint = hints[field.name]
        table = next(filter(is_dataclass, (hint, *get_args(hint)[:1])), None)
        section[field.name] = Entry("table" if table else shapes.name(hint), _is_required(field))
        if table:
            yield from describe_settings(table, f"{heading} [{field.name}]", shapes)
    yield heading, section


def _names(names) -> Section:
    return dict.fromkeys(names, Entry())


def _is_required(field) -> bool:
    return field.default is MISSING and field.default_factory is MISSING


def _takes(parameter) -> str:
    if getattr(parameter, "is_flag", False) or getattr(parameter, "count", False):
        return "flag"
    count = "values" if parameter.multiple or parameter.nargs == -1 else "value"
    return " ".join((count, *map(str, getattr(parameter.type, "choices", ()))))


def list_routes() -> Iterator[str]:
    for call in source.calls("Route"):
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


def _keys(table: dict, prefix: str = "") -> Iterator[str]:
    for key, value in sorted(table.items()):
        yield from _keys(value, f"{prefix}{key}.") if isinstance(value, dict) else [prefix + key]


def _try_task(task: str) -> Section:
    lines = set(task.splitlines())
    if refusal := _refuse_task(lines):
        return {"is read": Entry(f"no, {refusal}")}
    keys = {line.split()[0]: Entry("", bool(_refuse_task(lines - {line}))) for line in lines}
    return {"is read": Entry("yes"), **dict(sorted(keys.items()))}


def _refuse_task(lines: set[str]) -> str | None:
    with tempfile.TemporaryDirectory() as folder:
        for name, blob in TASK_BLOBS.items():
            Path(folder, name).write_bytes(blob)
        file = Path(folder, "task.toml")
        file.write_text("\n".join(sorted(lines)))
        try:
            read_task(file)
        except Invalid as refusal:
            return refusal.message
    return None
