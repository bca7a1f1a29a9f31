"""Describes the file of a site, and the file with the tools of a hub.

No dataclass lists the keys of the second. So its reader gets each table whole, and then without
one of its keys.
"""

import os
import tempfile
from pathlib import Path
from unittest.mock import patch

from p2p_aios.errors import Invalid
from tests.releases.surface import source
from tests.releases.surface.encodings import Shapes
from tests.releases.surface.interfaces import describe_settings
from tests.releases.surface.lock import Entry, Section

_REMOTE = {"url": "https://tools.example/mcp", "key_env": "KEY"}
_LIMITS = {"steps": 16, "seconds": 3600, "tool_seconds": 3600, "result_bytes": 32768}
TOOLS = {
    "an agent": ("[[chat.agents]]", {"name": "loans", "description": "Decides.", **_REMOTE}),
    "a URL": ("[[chat.servers]]", {"only": ["find"], **_REMOTE}),
    "a command": ("[[chat.servers]]", {"command": ["shop"], "secret_env": ["KEY"], "only": ["a"]}),
    "the highest limits": ("[chat]\nagents = [{name = 'loans'}]", _LIMITS),
}
"""The beginning of a file, and the keys that follow."""


def describe_owner_files(shapes: Shapes) -> dict[str, Section]:
    if "compute.contributor.config_file" not in source.modules():
        return {}
    from compute.contributor.api import SiteConfig

    tools = {f"settings of tools with {way}": _try_tools(*file) for way, file in TOOLS.items()}
    return tools | dict(describe_settings(SiteConfig, "settings of a site", shapes))


def _try_tools(head: str, keys: dict) -> Section:
    section = {"is read": Entry("yes" if _is_read(head, keys) else "no")}
    for name in keys:
        others = {key: value for key, value in keys.items() if key != name}
        section[name] = Entry(is_required=not _is_read(head, others))
    return section


def _is_read(head: str, keys: dict) -> bool:
    from compute.hub.acting.file import read_tools

    with tempfile.TemporaryDirectory() as folder, patch.dict(os.environ, KEY="k" * 32):
        file = Path(folder, "tools.toml")
        file.write_text("\n".join([head, *(f"{key} = {value!r}" for key, value in keys.items())]))
        try:
            read_tools(file)
        except Invalid:
            return False
    return True
