"""Bounds the files in Ray's temporary folder, which is often memory.

Ray rotates the logs of its running processes, but keeps those of all that have ended. A worker
starts new drivers and actors for as long as it runs.
"""

import fcntl
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from compute.cluster.environment import RAY_SUBFOLDER

SESSIONS_KEPT: Final = 3
"""Number of log folders of earlier starts that are kept."""
ENDED_FILES_MAX: Final = 256
ENDED_BYTES_MAX: Final = 4 << 20
"""Of the logs of processes that have ended, the newest stay within both limits."""
SWEEP_S: Final = 60.0
_WITH_PID: Final = re.compile(r"(?:python-core|worker|event_[A-Z_]+).*[-_](\d+)(?:\.\w+){1,2}")
_RAYLET_LOG: Final = re.compile(r"raylet(?:\.\w+){1,3}")


def logs_of(folder: Path) -> Path:
    """The logs of the latest start. folder: of a `RayletConfig`."""
    return folder / RAY_SUBFOLDER / "session_latest" / "logs"


def drop_earlier_starts(folder: Path) -> None:
    """Only while Ray does not run. A machine that joins the same head again keeps its session."""
    sessions = sorted((folder / RAY_SUBFOLDER).glob("session_2*"), key=lambda path: path.name)
    for path in sessions[:-SESSIONS_KEPT]:
        shutil.rmtree(path, ignore_errors=True)
    _keep_newest([path for path in logs_of(folder).glob("*") if _RAYLET_LOG.fullmatch(path.name)])
    drop_ended_logs(folder)


def drop_ended_logs(folder: Path) -> None:
    """Remove the older logs of drivers and workers that have ended."""
    ended = []
    for path in logs_of(folder).rglob("*"):
        named = _WITH_PID.fullmatch(path.name)
        if named and not Path("/proc", named[1]).exists():
            ended.append(path)
    _keep_newest(ended)


@contextmanager
def sparing(folder: Path) -> Iterator[None]:
    """Keep systemd-tmpfiles out, which deletes old files in /tmp unless their folder is locked."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        with suppress(OSError):
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    finally:
        os.close(descriptor)


def _keep_newest(paths: list[Path]) -> None:
    with suppress(OSError):  # The next sweep tries again.
        stats = {path: path.stat() for path in paths}
        size = 0
        for count, path in enumerate(sorted(paths, key=lambda it: -stats[it].st_mtime_ns), 1):
            size += stats[path].st_size
            if count > ENDED_FILES_MAX or size > ENDED_BYTES_MAX:
                path.unlink()
