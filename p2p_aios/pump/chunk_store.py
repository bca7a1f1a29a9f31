"""Where chunks are kept. The pump knows a place only as a `ChunkStore`."""

import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from p2p_aios.codec.cid import format_cid, parse_cid
from p2p_aios.errors import Invalid
from p2p_aios.system.files import flush_path, sync_folder
from p2p_aios.tables.dataset import SUFFIX as SUFFIX
from p2p_aios.units import Cid


class ChunkStore(Protocol):
    """A place for files that are named by their content."""

    def has(self, cid: Cid) -> bool:
        """Whether the whole file is there."""

    def take(self, cid: Cid, draft: Path) -> None:
        """Keep a file. When this returns, a power failure cannot lose it. The draft is gone."""

    def fetch(self, cid: Cid) -> Path:
        """The file, for reading. Raises Invalid(`chunk_missing`)."""

    def held(self) -> Iterator[Cid]:
        """All files that are there."""

    def drop(self, cid: Cid) -> None:
        """Remove a file."""


@dataclass(frozen=True, slots=True)
class FolderStore:
    """A local folder as a `ChunkStore`."""

    folder: Path

    def _path(self, cid: Cid) -> Path:
        return self.folder / (format_cid(cid) + SUFFIX)

    def has(self, cid: Cid) -> bool:
        return self._path(cid).is_file()

    def take(self, cid: Cid, draft: Path) -> None:
        flush_path(draft)
        os.replace(draft, self._path(cid))
        sync_folder(self.folder)

    def fetch(self, cid: Cid) -> Path:
        path = self._path(cid)
        if not path.is_file():
            raise Invalid("chunk_missing", f"there is no file {path}: copy the dataset again")
        return path

    def held(self) -> Iterator[Cid]:
        for path in sorted(self.folder.glob(f"b*{SUFFIX}")):
            yield parse_cid(path.stem)

    def drop(self, cid: Cid) -> None:
        self._path(cid).unlink(missing_ok=True)
