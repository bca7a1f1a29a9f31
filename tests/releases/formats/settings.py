"""Describes the files that users write: those of a node, a profile, a site and a hub.

No dataclass lists the keys of a hub's tools. So their reader gets each table whole, and then
without one of its keys.
"""

import os
import tempfile
from collections.abc import Iterator
from dataclasses import MISSING, fields, is_dataclass
from pathlib import Path
from typing import get_args, get_type_hints
from unittest.mock import patch

from compute.hub.acting.file import read_tools
from p2p_aios.errors import Invalid
from tests.releases.formats import source
from tests.releases.formats.encodings import Shapes
from tests.releases.formats.lock import Entry, Section

FILES = {
    "NodeConfig": "a node",
    "Profile": "a profile",
    "SiteConfig": "a site",
    "ApiKey": "an API key",
}
UNSTORED = ("normals", "proven_for")
"""Fields of `DpSgd` that the file of a site does not have."""
_REMOTE = {"url": "https://tools.example/mcp", "key_env": "KEY"}
_LIMITS = {"steps": 16, "seconds": 3600, "tool_seconds": 3600, "result_bytes": 32768}
TOOLS = {
    "an agent": ("[[chat.agents]]", {"name": "loans", "description": "Decides.", **_REMOTE}),
    "a URL": ("[[chat.servers]]", {"only": ["find"], **_REMOTE}),
    "a command": ("[[chat.servers]]", {"command": ["shop"], "secret_env": ["KEY"], "only": ["a"]}),
    "the highest limits": ("[chat]\nagents = [{name = 'loans'}]", _LIMITS),
}
"""The beginning of a file, and the keys that follow."""


def describe_files(shapes: Shapes) -> dict[str, Section]:
    sections = {f"settings of tools with {way}": _try_tools(*file) for way, file in TOOLS.items()}
    for name, owner in FILES.items():
        sections |= describe_settings(source.find_type(name), f"settings of {owner}", shapes)
    return sections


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


def _is_required(field) -> bool:
    return field.default is MISSING and field.default_factory is MISSING


def _try_tools(head: str, keys: dict) -> Section:
    section = {"is read": Entry("yes" if _is_read(head, keys) else "no")}
    for name in keys:
        others = {key: value for key, value in keys.items() if key != name}
        section[name] = Entry(is_required=not _is_read(head, others))
    return section


def _is_read(head: str, keys: dict) -> bool:
    with tempfile.TemporaryDirectory() as folder, patch.dict(os.environ, KEY="k" * 32):
        file = Path(folder, "tools.toml")
        file.write_text("\n".join([head, *(f"{key} = {value!r}" for key, value in keys.items())]))
        try:
            read_tools(file)
        except Invalid:
            return False
    return True
