"""Disks that can be filled: each is a tmpfs that only the trial's mount namespace has."""

import errno
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from p2p_aios.errors import invariant
from p2p_aios.system.children import child_environment

DISK_BYTES: Final = 4 << 30
"""Only what is written takes memory."""
BALLAST: Final = "ballast"
BALLAST_BYTES: Final = 32 << 20
BLOCK_BYTES: Final = 512


def mount_disk(folder: Path) -> None:
    """Put an empty disk in the place of this folder."""
    _mount(folder, f"size={DISK_BYTES},mode=700")


@contextmanager
def filled(folder: Path) -> Iterator[None]:
    """Leave no free byte on a disk of `mount_disk`. It shrinks first, so that little fills it."""
    _mount(folder, f"remount,size={shutil.disk_usage(folder).used + BALLAST_BYTES}")
    ballast = folder / BALLAST
    try:
        with ballast.open("wb", buffering=0) as file:
            try:
                while True:
                    file.write(bytes(1 << 20))
            except OSError as fault:
                if fault.errno != errno.ENOSPC:
                    raise
        yield
    finally:
        ballast.unlink()
        _mount(folder, f"remount,size={DISK_BYTES}")


def measure_folder(folder: Path) -> int:
    """Add up the bytes that its files take on the disk, without the ballast."""
    size = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                if name != BALLAST:
                    size += Path(parent, name).lstat().st_blocks * BLOCK_BYTES
    return size


def _mount(folder: Path, options: str) -> None:
    invariant(os.getpid() == 1, "only a trial mounts disks, in its own namespaces")
    words = ("mount", "--no-mtab", "-t", "tmpfs", "-o", options, "tmpfs", str(folder))
    subprocess.run(words, env=child_environment(), check=True)
