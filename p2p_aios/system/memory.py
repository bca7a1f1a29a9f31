"""Tells how much more memory this process can take, before the system would kill one for it."""

import ctypes
import gc
import os
import re
import time
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from threading import Thread
from typing import Final

from p2p_aios.codec.remembering import forget_decoded
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.system.copies.folder import count_mapped_bytes
from p2p_aios.system.cores import list_groups, read_setting

RELEASE_S: Final = 120.0


def free_bytes(root: Path = Path("/")) -> int:
    """Find what is free now, within the cgroups. Without Linux, it is half of all memory.

    Linux counts mapped weights as free, but without them a model reads the disk for each token.
    """
    if available := re.search(r"MemAvailable: *(\d+)", read_setting(root / "proc/meminfo")):
        mapped = count_mapped_bytes()
        return max(0, min([(int(available[1]) << 10) - mapped, *_read_rooms(root, mapped)]))
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") // 2


def with_margin(size: int) -> int:
    """Add the room to calculate with so many bytes."""
    return size + size // 16


def require_memory(size: int, what: str, remedy: str) -> None:
    """Refuse what does not fit with its margin. Raises Unavailable(`memory_exhausted`)."""
    if (needed := with_margin(size)) <= free_bytes():
        return
    release_memory()
    if needed > (free := free_bytes()):
        why = f"{what} needs {-(-needed >> 20):,} MiB of memory, but {free >> 20:,} MiB are free"
        raise Unavailable("memory_exhausted", f"{why}; {remedy}", Trait.FULL, needed_bytes=needed)


def release_memory() -> None:
    """Give the system what this process no longer uses."""
    gc.collect()
    if trim := getattr(ctypes.CDLL(None), "malloc_trim", None):  # glibc keeps what was freed.
        trim(0)


@cache  # Once in a process.
def release_regularly() -> None:
    """For a program that runs for months. Python collects old garbage only after two million new
    objects (see `process.COLLECT_OBJECTS`), so a quiet program would grow for days until then."""

    def release_for_ever() -> None:
        while True:
            time.sleep(RELEASE_S)
            forget_decoded()
            release_memory()

    Thread(target=release_for_ever, name="releasing", daemon=True).start()


def _read_rooms(root: Path, mapped: int) -> Iterator[int]:
    """The cache of files counts as used, but gives way, except for so many mapped bytes."""
    for version, group in list_groups("memory", root):
        names = ("max", "current") if version == 2 else ("limit_in_bytes", "usage_in_bytes")
        limit, used = (read_setting(group / f"memory.{name}") for name in names)
        if limit.isdecimal() and used.isdecimal():
            line = rf"(?m)^{'' if version == 2 else 'total_'}(?:in)?active_file (\d+)"
            cached = re.findall(line, read_setting(group / "memory.stat"))
            yield int(limit) - int(used) + max(0, sum(map(int, cached)) - mapped)
