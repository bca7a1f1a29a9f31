"""Writes objects to files. What was interrupted continues when the same command runs again."""

import os
import stat
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO

from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.storage.objects.attributes import (
    PRIVATE_FILE,
    PRIVATE_FOLDER,
    Subfolder,
    read_appendix,
    restore_attributes,
)
from p2p_aios.storage.objects.packing import check_layout
from p2p_aios.storage.objects.transfer import ContentReader, StoredObject, TellProgress
from p2p_aios.system.refusal import reason
from p2p_aios.units import Cid


def choose_place(stored: StoredObject, out: Path | None) -> Path:
    """The file or folder to write. By default, it has the object's name in the current folder.

    Raises Invalid: `file_exists`, `name_unsafe`.
    """
    # The name comes from whoever stored the object.
    name = Path(stored.manifest.name.replace("\x00", "")).name
    place = out or Path(name)
    if out is None and (not name or name.startswith(".")):
        raise Invalid("name_unsafe", "the object has no usable name: name a file with --out")
    if os.path.lexists(place):
        raise Invalid("file_exists", f"{place} already exists: name another one with --out")
    return place


async def receive(stored: StoredObject, cid: Cid, place: Path, *, is_own: bool) -> None:
    """Write a file or folder. Until it is complete, it is private, and its name ends with a part of
    the CID. If the object has no modes, it stays private. is_own: see `restore_attributes`.

    Raises Unavailable(`file_unwritable`), Invalid(`file_exists`), and as `read_appendix`,
    `check_layout` and `StoredObject.copy`.
    """
    files, size = stored.manifest.files, stored.manifest.size
    appendix = read_appendix(stored.appendix, files)
    folders = () if appendix is None else appendix.folders
    check_layout(files, folders, size)
    unfinished = place.with_name(f"{place.name}.{format_cid(cid)[-8:]}.part")
    try:
        with open_progress("Fetching") as show:
            act = partial(_receive_folder, folders) if files else _receive_file
            await act(stored, unfinished, lambda done: show(done / max(1, size)))
        unfinished.replace(place)
    except OSError as error:
        raise Unavailable("file_unwritable", f"cannot write {place}: {reason(error)}") from None
    try:
        if appendix is not None:
            restore_attributes(place, files, appendix, is_own=is_own)
    except OSError as error:
        warn(f"{place} is complete, but its modes and times cannot be set: {reason(error)}")


async def _receive_file(stored: StoredObject, place: Path, show: TellProgress) -> None:
    with _open_private(place) as file:
        await stored.copy(file, show)


async def _receive_folder(
    subfolders: Sequence[Subfolder], stored: StoredObject, folder: Path, show: TellProgress
) -> None:
    """Files that are complete from an earlier run are not fetched again."""
    # This file lies beside the folder, because the object may use every name inside.
    unfinished = folder.with_suffix(".next")
    _take_over(folder, PRIVATE_FOLDER)
    folder.mkdir(PRIVATE_FOLDER, parents=True, exist_ok=True)
    for subfolder in subfolders:
        _make_folders(folder, Path(subfolder.name))
    reader = stored.open_reader()
    for packed in stored.manifest.files:
        place = folder / packed.name
        if not place.exists():
            _make_folders(folder, Path(packed.name).parent)
            with _open_private(unfinished) as file:
                file.truncate(0)
                await send_part(reader, file, packed.start, packed.start + packed.size)
            unfinished.replace(place)
        show(packed.start + packed.size)


def _make_folders(folder: Path, below: Path) -> None:
    """`mkdir` gives its mode only to the last of several folders."""
    if not (folder / below).is_dir():
        for name in below.parts:
            folder /= name
            folder.mkdir(PRIVATE_FOLDER, exist_ok=True)


def _open_private(path: Path) -> BinaryIO:
    _take_over(path, PRIVATE_FILE)
    return os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, PRIVATE_FILE), "r+b")


def _take_over(path: Path, mode: int) -> None:
    """Make private what an earlier run has left. In a shared folder, anybody can take its name."""
    if os.path.lexists(path):
        status = path.lstat()
        if stat.S_ISLNK(status.st_mode) or status.st_uid != os.geteuid():
            raise Invalid("file_exists", f"{path} is in the way: remove it, or use another --out")
        with suppress(PermissionError):  # a disk without modes
            path.chmod(mode)


async def send_part(reader: ContentReader, file: BinaryIO, start: int, end: int) -> None:
    """Write these bytes of the content to a file or pipe."""
    async for view in reader.views(start, end):
        file.write(view)
