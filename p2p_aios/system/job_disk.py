"""The quota of the folder in which a node keeps its jobs, their uploads and their results.

Two processes write there, so the files themselves are the account. A folder that will grow has a
claim, and counts with that until it is larger. A claim is written before the others are counted,
so two that are made at once never both take the last room.
"""

import os
import shutil
import time
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Final

from p2p_aios.errors import Invalid, Unavailable

CLAIM: Final = "claim"
REMEMBERED_FOLDERS_MAX: Final = 1 << 17
SETTLED_S: Final = 10
SPARE_BYTES: Final = 1 << 30
"""What large files leave free, because the chain may lie on the same disk."""


@dataclass(frozen=True, slots=True)
class JobDisk:
    """Its methods walk the whole folder, so they belong into a thread."""

    root: Path
    file_bytes_max: int
    bytes_max: int

    def claim(self, folder: Path, more: int, *, is_certain: bool = True) -> None:
        """Keep room for `more` bytes in one of its folders, until the file `CLAIM` is removed.

        is_certain: the disk must have them free, too.
        Raises Invalid(`jobs_storage_full`), Unavailable(`disk_full`), OSError.
        """
        (folder / CLAIM).write_text(str(_measure(folder)[0] + more))
        used, promised = self._count()
        free = shutil.disk_usage(self.root).free - min(more, SPARE_BYTES)
        fits_quota = used + promised <= self.bytes_max
        if fits_quota and (promised <= free or not is_certain):
            return
        (folder / CLAIM).unlink()
        left = (free if fits_quota else self.bytes_max - used) - (promised - more)
        lack = f"this needs {-(-more >> 20):,} MiB, but only {max(0, left) >> 20:,} MiB are left"
        if fits_quota:
            raise Unavailable("disk_full", f"the node's disk is too full: {lack}")
        raise Invalid(
            "jobs_storage_full",
            f"{lack} of the node's quota for jobs; wait until old jobs are removed, or ask the "
            "operator to raise jobs.disk_mib",
        )

    def find_room(self) -> int:
        """Count the bytes that both the quota and the disk have left."""
        used, promised = self._count()
        free = shutil.disk_usage(self.root).free - SPARE_BYTES
        return max(0, min(self.bytes_max - used, free) - promised)

    def _count(self) -> tuple[int, int]:
        """The bytes that are used, and those that are claimed beyond them."""
        with os.scandir(self.root) as entries:
            sizes = [_measure_once(entry) for entry in entries if entry.is_dir()]
        return sum(size for size, _ in sizes), sum(max(0, claim - size) for size, claim in sizes)


def _measure_once(folder: os.DirEntry[str]) -> tuple[int, int]:
    """A node may keep thousands of jobs. Without a claim, a folder grows only by new files."""
    with suppress(FileNotFoundError):
        if (changed_s := folder.stat().st_mtime) < time.time() - SETTLED_S:
            size, claim = _remember(folder.path, changed_s)
            if not claim:
                return size, 0
    return _measure(folder.path)


@lru_cache(REMEMBERED_FOLDERS_MAX)
def _remember(folder: str, _changed_s: float) -> tuple[int, int]:
    return _measure(folder)


def _measure(folder: str | Path) -> tuple[int, int]:
    """Its bytes and its claim. Files may vanish meanwhile."""
    size = claim = 0
    with suppress(FileNotFoundError), os.scandir(folder) as entries:
        for entry in entries:
            with suppress(FileNotFoundError, ValueError):
                if entry.name == CLAIM:
                    claim = int(Path(entry).read_bytes())
                elif entry.is_dir(follow_symlinks=False):
                    size += _measure(entry.path)[0]
                else:
                    size += entry.stat(follow_symlinks=False).st_size
    return size, claim
