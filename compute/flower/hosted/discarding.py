"""Discards all that this process writes from now on, so that no file gets made-up weights.

`p2p_aios.system.sandbox.discarding` explains the filter, which comes with the order.
"""

import ctypes
import fcntl
import os
import stat
import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, Final

from compute.flower.hosted.answers import refuse

_SINK: Final = 0
"""The descriptor that the filter gives for every file that is opened for writing."""
_SET_NO_NEW_PRIVILEGES: Final = 38
_SET_FILTER: Final = 1
_ALL_THREADS: Final = 1


def discard_writes(name: str, folder: Path, seccomp: Sequence[Any] | None) -> None:
    """Nothing can undo this. Only files in the folder that are open already can still be written.

    name: of the strategy. seccomp: from `write_discarding`.
    """
    risk = "AIOS tries the class on made-up weights, and must keep these out of your files"
    folder = folder.resolve()
    for program in _list_helpers():
        refuse(f"{name}, beside the running process {program!r},", f"end that first: {risk}")
    for path in _list_mapped():
        refuse(f"{name}, while {path} is mapped for writing,", f"close that first: {risk}")
    discard_new_files(name, folder, seccomp)
    for link in [*Path("/proc/self/fd").iterdir()]:
        with suppress(OSError):  # It has been closed meanwhile.
            descriptor, status = int(link.name), link.stat()
            is_named = stat.S_ISREG(status.st_mode) and status.st_nlink
            is_written = fcntl.fcntl(descriptor, fcntl.F_GETFL) & (os.O_WRONLY | os.O_RDWR)
            if is_named and is_written and not link.readlink().is_relative_to(folder):
                os.dup2(_SINK, descriptor)


def discard_new_files(name: str, folder: Path, seccomp: Sequence[Any] | None) -> None:
    """Discard only what is written to files that are opened from now on."""
    with TemporaryFile(dir=folder) as sink:
        os.dup2(sink.fileno(), _SINK)
    if seccomp is None or not _install_filter(*seccomp):
        how = "submit it from Linux with seccomp, on x86-64 or ARM64"
        refuse(f"{name}, whose writes this machine cannot discard,", how)


def empty_sink() -> None:
    """Free the space of what has been discarded. Checkpoints would fill the disk."""
    os.ftruncate(_SINK, 0)
    os.lseek(_SINK, 0, os.SEEK_SET)


def _install_filter(call: int, written: str) -> bool:
    steps, libc = bytes.fromhex(written), ctypes.CDLL(None)
    buffer = ctypes.create_string_buffer(steps)
    program = struct.pack("HP", len(steps) // 8, ctypes.addressof(buffer))
    libc.prctl(_SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0)
    return not libc.syscall(call, _SET_FILTER, _ALL_THREADS, program)


def _list_helpers() -> Iterator[str]:
    """Name the processes that the app has started, which no later filter reaches.

    Orphans go to the parent of this process. Python's tracker of semaphores writes nothing.
    """
    for place in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            head, _, tail = (place / "stat").read_bytes().rpartition(b")")
            state, parent = tail.split()[:2]
            is_started = int(parent) in (os.getpid(), os.getppid()) and state != b"Z"
            if not is_started or int(place.name) == os.getpid():
                continue
            if b"resource_tracker" not in (place / "cmdline").read_bytes():
                yield os.fsdecode(head.partition(b"(")[2])


def _list_mapped() -> Iterator[str]:
    """Name the files that change when the process writes to its memory."""
    for line in Path("/proc/self/maps").read_bytes().splitlines():
        fields = line.split(maxsplit=5)
        if fields[1].startswith(b"rw") and fields[1].endswith(b"s") and os.path.isfile(fields[-1]):
            yield os.fsdecode(fields[-1])
