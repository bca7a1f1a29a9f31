"""Ends processes that an earlier run of `ray start` has left.

All processes of a `ray start` inherit an environment variable with the name of its folder. So they
can be distinguished from other clusters on the same machine.
"""

import os
import signal
import time
from pathlib import Path
from typing import Final

from compute.cluster.environment import TEMPORARY_FOLDER

ATTEMPTS_MAX: Final = 40
_PAUSE_S: Final = 0.1


def end_leftovers(folder: Path) -> int:
    """Send SIGKILL to all processes with this folder. Returns their number. Blocks up to 4 s."""
    found: set[int] = set()
    for _ in range(ATTEMPTS_MAX):
        marked = processes_of(folder)
        if not marked:
            break
        found |= marked
        for pid in marked:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError, PermissionError:
                continue
        time.sleep(_PAUSE_S)
    return len(found)


def processes_of(folder: Path) -> set[int]:
    """Ids of the current user's processes with this folder, without zombies and this process."""
    mark = f"{TEMPORARY_FOLDER}={folder}".encode()
    found: set[int] = set()
    for entry in Path("/proc").iterdir():
        if not entry.name.isdecimal() or int(entry.name) == os.getpid():
            continue
        try:
            if mark in (entry / "environ").read_bytes().split(b"\0"):
                found.add(int(entry.name))
        except OSError:
            continue
    return found
