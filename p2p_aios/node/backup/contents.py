"""What writer and reader of a backup agree on."""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import IO, Final

FORMAT: Final = 1
CONFIG: Final = "node.toml"
DATA: Final = "data"
SUMMARY: Final = "backup.json"
"""A JSON object with `format`, and `sha256`: the checksum of all other files."""
PIECE_BYTES: Final = 1 << 20

BackupProgress = Callable[[float], None]


@dataclass(frozen=True, slots=True)
class BackupContents:
    chain_id: str
    is_validator: bool
    keys: tuple[str, ...]
    """Names of the PEM files."""
    files: int
    size: int
    """Of all files, in bytes."""


class BackupTally:
    """Copies files, and keeps one checksum of their names and contents."""

    def __init__(self, expected_bytes: int, progress: BackupProgress) -> None:
        self.names: list[str] = []
        self.size = 0
        self._expected_bytes = max(1, expected_bytes)
        self._progress = progress
        self._checksum = hashlib.sha256()

    @property
    def sha256(self) -> str:
        return self._checksum.hexdigest()

    def copy(self, name: str, source: IO[bytes], target: IO[bytes]) -> None:
        content = hashlib.sha256()
        while piece := source.read(PIECE_BYTES):
            target.write(piece)
            content.update(piece)
            self.size += len(piece)
            self._progress(min(1.0, self.size / self._expected_bytes))
        self._checksum.update(f"{content.hexdigest()}  {name}\n".encode())
        self.names.append(name)

    def contents(self, chain_id: bytes, *, is_validator: bool) -> BackupContents:
        keys = tuple(sorted(name for name in self.names if name.endswith(".pem")))
        return BackupContents(chain_id.hex(), is_validator, keys, len(self.names), self.size)
