"""Bounds the models that this machine has downloaded only for the work of others.

With `OWNER/*`, strangers choose what a worker or validator downloads. The cache of Hugging Face is
shared with other programs, so AIOS deletes a model only if it has created its folder for such work,
and no other program has added a file. A note in the folder lists AIOS's files, and has the time of
their last use.
"""

import logging
import os
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from p2p_aios.system.disk import DOWNLOAD_BYTES_MAX, measure_bytes

NOTE: Final = ".aios_for_others"
IN_USE_S: Final = 86_400
"""A model that was used within this time stays, also beyond the bound."""

log = logging.getLogger(__name__)


def find_cache() -> Path:
    """Name the cache of Hugging Face, which may not exist."""
    # Imported here: a folder needs no client of the hub.
    from huggingface_hub import constants

    return Path(constants.HF_HUB_CACHE)


def folder_of(repository: str) -> Path:
    """Name the folder of a model in the cache."""
    return find_cache() / ("models--" + repository.replace("/", "--"))


@contextmanager
def downloading_for_others(repository: str) -> Iterator[None]:
    """Own the folder that the block fills, unless it is there already. Then delete old ones."""
    folder = folder_of(repository)
    with suppress(OSError):
        folder.mkdir(parents=True)
        (folder / NOTE).touch()
    try:
        yield
    finally:
        with suppress(OSError):
            if os.listdir(folder) == [NOTE]:  # The hub has no such model, or does not answer.
                (folder / NOTE).unlink()
                folder.rmdir()
        _remove_old()


def note_blob(repository: str, etag: str) -> None:
    """Record that AIOS itself adds this file, if it owns the folder."""
    with suppress(OSError):
        handle = os.open(folder_of(repository) / NOTE, os.O_WRONLY | os.O_APPEND)
        with open(handle, "w", encoding="ascii") as note:
            note.write(f"{etag}\n")


def note_use(repository: str) -> None:
    """Let the time of a downloaded model begin anew."""
    with suppress(OSError):
        os.utime(folder_of(repository) / NOTE)


def keep_for_user(repository: str) -> None:
    """Never delete this model, because the user has asked for it."""
    with suppress(OSError):
        (folder_of(repository) / NOTE).unlink()


def list_downloads() -> list[Path]:
    """The folders that AIOS may delete, the least recently used first."""
    notes = find_cache().glob(f"models--*/{NOTE}")
    return sorted((note.parent for note in notes if _is_owned(note.parent)), key=_used_s)


def _remove_old() -> None:
    sizes = {folder: measure_bytes(folder) for folder in list_downloads()}
    excess = sum(sizes.values()) - DOWNLOAD_BYTES_MAX
    for folder, size in sizes.items():
        if excess > 0 and time.time() - _used_s(folder) > IN_USE_S:
            log.info("deleting %s, the download that was unused for longest", folder)
            shutil.rmtree(folder, ignore_errors=True)
            excess -= size


def _is_owned(folder: Path) -> bool:
    """Where links do not work, the hub's library keeps its files in the snapshots themselves."""
    try:
        noted = set((folder / NOTE).read_text(errors="replace").split())
        blobs = {path.name.partition(".")[0] for path in folder.glob("blobs/*")}
        snapshots = folder.glob("snapshots/**/*")
        return blobs <= noted and all(path.is_symlink() or path.is_dir() for path in snapshots)
    except OSError:
        return False


def _used_s(folder: Path) -> float:
    try:
        return (folder / NOTE).stat().st_mtime
    except OSError:  # The user has just asked for it, or another process has deleted it.
        return time.time()
