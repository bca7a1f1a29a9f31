"""The folder of a Flower app: its files and their hash, its settings, and its environment."""

import os
import re
import shlex
import shutil
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    decode_text,
    parse_toml,
    read_file,
    read_toml,
)
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted

PROJECT_FILE: Final = "pyproject.toml"
CODE: Final = (".py", ".pyc", ".so")
"""All that Python imports."""
SETTINGS: Final = (".toml", ".yaml", ".yml")
FILES_BYTES_MAX: Final = 64 << 20
CONFIG_BYTES_MAX: Final = 1 << 20
_PAIR: Final = re.compile(r"""(\S+?)=('[^']*'|"[^"]*"|\S+)""")
_UNREADABLE: Final = (FileMissing, FileUnreadable, FileMalformed, OSError)

AppConfig = dict[str, bool | int | float | str]


@dataclass(frozen=True, slots=True)
class AppProject:
    """An app as it was when it was read. Only these bytes are run."""

    folder: Path
    files: Mapping[Path, bytes] = field(repr=False)
    """Its project file, its code, and the settings within folders that have code."""
    components: Mapping[str, str]
    defaults: AppConfig

    @property
    def hash(self) -> str:
        lines = (os.fsencode(name) + b"\0" + sha256(data) for name, data in self.files.items())
        return sha256(b"".join(sorted(lines))).hex()

    def run_config(self, changes: Mapping[str, Any]) -> AppConfig:
        """Raises Invalid(`flower_config_malformed`)."""
        if unknown := changes.keys() - self.defaults.keys():
            why = f"the app declares no setting {quoted(min(unknown))} in [tool.flwr.app.config]"
            raise Invalid("flower_config_malformed", f"{why}; it has {listed([*self.defaults])}")
        return _flatten({**self.defaults, **changes})

    def copy_to(self, place: Path) -> None:
        """All else is linked, so that the code finds its data beside it. Raises OSError."""
        folders = sorted({folder for name in self.files for folder in name.parents})
        for folder in folders:
            (place / folder).mkdir()
        for name, data in self.files.items():
            (place / name).write_bytes(data)
        for folder in folders:
            for entry in _entries(self.folder, folder):
                if not entry.name.endswith(CODE) and not (place / folder / entry.name).exists():
                    (place / folder / entry.name).symlink_to(entry.path)


def read_project(folder: Path) -> AppProject:
    """Raises Invalid: `flower_app_malformed`, `flower_config_malformed`."""
    folder, files, room = Path(os.path.abspath(folder)), {}, FILES_BYTES_MAX
    try:
        text = read_file(folder / PROJECT_FILE, CONFIG_BYTES_MAX)
        app = _parse_project(text)["tool"]["flwr"]["app"]
        components = {name: str(app["components"][name]) for name in ("serverapp", "clientapp")}
        defaults = dict(app.get("config", {}))
        names = list(_list_files(folder, Path(), set()))
        packages = {name.parts[0] for name in names if name.suffix in CODE}
        for name in (name for name in names if name.parts[0] in packages):
            files[name] = read_file(folder / name, FILES_BYTES_MAX)
            if (room := room - len(files[name])) < 0:
                raise FileMalformed(f"its code has more than {FILES_BYTES_MAX >> 20} MiB")
    except FileMissing:
        why = f"it has no {PROJECT_FILE}"
    except _UNREADABLE as fault:
        why = str(fault)
    except KeyError, TypeError, ValueError:
        why = f"{PROJECT_FILE} names no serverapp and clientapp in [tool.flwr.app.components]"
    else:
        files[Path(PROJECT_FILE)] = text
        return AppProject(folder, dict(sorted(files.items())), components, _flatten(defaults))
    raise Invalid("flower_app_malformed", f"{folder} is no Flower app: {why}")


def find_python(folder: Path, given: Path | None) -> Path:
    """given: an interpreter or an environment. Raises Invalid(`flower_environment_missing`)."""
    place = given or folder / ".venv"
    # Not resolved: the interpreter of a virtual environment is a link that leads out of it.
    if python := shutil.which(place / "bin" / "python" if place.is_dir() else place):
        return Path(os.path.abspath(python))
    raise environment_missing(folder, f"{place} is no Python")


def environment_missing(folder: Path, why: str) -> Invalid:
    app, place = shlex.quote(str(folder)), shlex.quote(str(folder / ".venv"))
    how = f"python3 -m venv {place} && {place}/bin/pip install -e {app}"
    why = f"the app needs an environment of its own, and {why}. Name one, or make it with: {how}"
    return Invalid("flower_environment_missing", why)


def parse_config(texts: Iterable[str]) -> AppConfig:
    """As Flower reads --run-config and --node-config. Raises Invalid(`flower_config_malformed`)."""
    config: AppConfig = {}
    for text in texts:
        is_file = text.lower().endswith(".toml")
        try:
            if is_file:
                config |= _flatten(read_toml(Path(text).expanduser(), CONFIG_BYTES_MAX))
            elif _PAIR.sub("", text).strip():
                raise FileMalformed
            else:
                config |= _flatten(parse_toml("\n".join(map("=".join, _PAIR.findall(text)))))
        except _UNREADABLE as fault:
            spelled = """is neither a TOML file nor such as 'epochs=2 shuffle=true path="a.csv"'"""
            why = f"cannot be used: {fault}" if is_file else spelled
            raise Invalid("flower_config_malformed", f"{quoted(text)} {why}") from None
    return config


def _parse_project(data: bytes) -> dict[str, Any]:
    try:
        return parse_toml(decode_text(data))
    except FileMalformed as fault:
        raise FileMalformed(f"{PROJECT_FILE}: {fault}") from None


def _flatten(table: Mapping[str, Any], prefix: str = "") -> AppConfig:
    config: AppConfig = {}
    for key, value in table.items():
        if isinstance(value, dict):
            config |= _flatten(value, f"{prefix}{key}.")
        elif isinstance(value, int | float | str):
            config[prefix + key] = value
        else:
            why = f"{quoted(prefix + key)} must be a number, a text, true or false"
            raise Invalid("flower_config_malformed", why)
    return config


def _list_files(root: Path, folder: Path, above: set[Path]) -> Iterator[Path]:
    """Python follows links, so this does, too."""
    if (real := (root / folder).resolve()) in above:
        return
    for entry in _entries(root, folder):
        if entry.name.startswith("."):
            continue
        if entry.is_dir():
            # A folder that cannot be listed, such as lost+found, gives Python nothing to import.
            if os.access(entry, os.R_OK):
                yield from _list_files(root, folder / entry.name, above | {real})
        elif entry.name.endswith(CODE + SETTINGS) and entry.is_file():
            yield folder / entry.name


def _entries(root: Path, folder: Path) -> list[os.DirEntry[str]]:
    """Without what installing and running leave behind."""
    left = ("__pycache__",) if folder.parts else ("__pycache__", "build")
    marks = ("pyvenv.cfg", "conda-meta")
    return [
        entry
        for entry in os.scandir(root / folder)
        if entry.name not in left
        and not (entry.is_dir() and any(os.path.exists(Path(entry, mark)) for mark in marks))
    ]
