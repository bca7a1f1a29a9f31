"""A file with the results of a long experiment, so that an interrupted one continues.

The first line names the code that has made the results. If the code has changed, the file starts
again. Each further line has one run and its result.
"""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from types import ModuleType
from typing import Any

from p2p_aios.system.paths import find_home


@dataclass(frozen=True, slots=True)
class ResultFile:
    file: Path | None
    """None means to keep nothing."""
    sources: tuple[Path, ...]
    """Files with the code on which the results depend."""

    def read(self) -> list[tuple[Any, Any]]:
        """(run, result) of all that the current code has made, as JSON values."""
        if self.file is None:
            return []
        header = json.dumps({"code": _digest(self.sources)})
        if self.file.exists():
            first, *lines = self.file.read_text().splitlines() or [""]
            if first == header:
                return [pair for line in lines if (pair := _parse(line)) is not None]
        self.file.parent.mkdir(parents=True, exist_ok=True)
        self.file.write_text(header + "\n")
        return []

    def add(self, run: Any, result: Any) -> None:
        """Both are JSON values."""
        if self.file is not None:
            with self.file.open("a") as lines:
                lines.write(json.dumps([run, result]) + "\n")


def home_file(name: str) -> Path | None:
    """Where results are kept unless the user names a file. None without a home folder."""
    home = find_home()
    return home and home / name


def sources_of(*packages: ModuleType) -> list[Path]:
    """The files of these packages."""
    return [path for package in packages for path in sorted(Path(*package.__path__).rglob("*.py"))]


def _parse(line: str) -> tuple[Any, Any] | None:
    """None for a line in which an interrupted experiment has ended."""
    try:
        run, result = json.loads(line)
    except ValueError, TypeError:
        return None
    return run, result


def _digest(sources: Iterable[Path]) -> str:
    digest = sha256()
    for path in sources:
        digest.update(path.read_bytes())
    return digest.hexdigest()
