"""Keeps logs and caches within their bounds, and measures what takes a disk."""

import os
import shutil
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

LOG_BYTES_MAX: Final = 8 << 20
"""The end of a longer log moves to NAME.1, which replaces the older NAME.1."""
KERNEL_BYTES_MAX: Final = 32 * 10**6
"""The machine code of one package's kernels. One release on one processor needs a tenth of it."""
EMBEDDING_BYTES_MAX: Final = 4 * 10**9
"""All embeddings that sites keep in one $AIOS_HOME."""
HASH_BYTES_MAX: Final = 16 * 10**6
"""All notes on the hashes of models' files. Each takes one block of the disk."""
DOWNLOAD_BYTES_MAX: Final = 20 * 10**9
"""All models that were downloaded only because the work of others needed them."""
FREE_BYTES_LOW: Final = 1 << 30
"""With less free space, nodes and workers warn."""
_BLOCK_BYTES: Final = 512
"""The unit of `st_blocks`."""


def bound_log(log: Path, bytes_max: int = LOG_BYTES_MAX) -> None:
    """Move a log that is longer than `bytes_max` aside, while its writers go on appending.

    Lines written at the same time may be lost. On a full disk, all of them are.
    """
    with suppress(OSError):
        status = log.stat()
        if not stat.S_ISREG(status.st_mode) or status.st_size <= bytes_max:
            return
        flags, mode = os.O_WRONLY | os.O_CREAT | os.O_TRUNC, stat.S_IMODE(status.st_mode)
        with (
            suppress(OSError),
            log.open("rb") as lines,
            open(os.open(log.with_name(f"{log.name}.1"), flags, mode), "wb") as aside,
        ):
            lines.seek(max(0, status.st_size - max(bytes_max, LOG_BYTES_MAX)))
            shutil.copyfileobj(lines, aside)
        os.truncate(log, 0)


def trim_cache(files: Iterable[Path], bytes_max: int) -> None:
    """Delete the least recently used files until the others fit. Each can be made again."""
    statuses = {}
    with suppress(OSError):
        for path in files:
            with suppress(OSError):  # Another process has just removed it.
                statuses[path] = path.lstat()
    excess = sum(map(_taken_bytes, statuses.values())) - bytes_max
    for path in sorted(statuses, key=lambda path: _used_ns(statuses[path])):
        if excess <= 0:
            return
        with suppress(OSError):
            path.unlink(missing_ok=True)
            excess -= _taken_bytes(statuses[path])


def measure_bytes(path: Path) -> int:
    """Add up the space that a file or folder takes, as `du` does. It follows no link."""
    total = 0
    with suppress(OSError):
        status = path.lstat()
        total = _taken_bytes(status)
        if stat.S_ISDIR(status.st_mode):
            total += sum(map(measure_bytes, path.iterdir()))
    return total


def find_low_space(folder: Path) -> int | None:
    """The free bytes of a folder's disk if they are few, and else None."""
    try:
        disk = shutil.disk_usage(folder)
    except OSError:  # Whoever writes there tells of a disk that is gone.
        return None
    # Some network disks tell no sizes.
    return disk.free if disk.total and disk.free < FREE_BYTES_LOW else None


def is_in_memory(folder: Path, mounts: Path = Path("/proc/self/mounts")) -> bool:
    """Tell whether the files of a folder take memory. Without Linux, it says no."""
    place, kinds = folder.resolve(), {}
    with suppress(OSError):
        for line in mounts.read_text(errors="replace").splitlines():
            _, point, kind, *_ = line.split()
            kinds[Path(point.replace("\\040", " "))] = kind
    nearest = next((point for point in (place, *place.parents) if point in kinds), None)
    return nearest is not None and kinds[nearest] in ("tmpfs", "ramfs")


def _taken_bytes(status: os.stat_result) -> int:
    return status.st_blocks * _BLOCK_BYTES


def _used_ns(status: os.stat_result) -> int:
    return max(status.st_atime_ns, status.st_mtime_ns)
