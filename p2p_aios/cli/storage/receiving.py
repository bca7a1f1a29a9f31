"""Writes objects to files. What was interrupted continues when the same command runs again."""

import os
from pathlib import Path
from typing import BinaryIO

from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.storage.objects.packing import place_of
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
    if place.exists():
        raise Invalid("file_exists", f"{place} already exists: name another one with --out")
    return place


async def receive(stored: StoredObject, cid: Cid, place: Path) -> None:
    """Write a file or folder. Until it is complete, its name ends with a part of the CID.

    Raises Unavailable(`file_unwritable`), Invalid(`name_unsafe`), and as `StoredObject.copy`.
    """
    unfinished = place.with_name(f"{place.name}.{format_cid(cid)[-8:]}.part")
    size = max(1, stored.manifest.size)
    try:
        with open_progress("Fetching") as show:
            act = _receive_folder if stored.manifest.files else _receive_file
            await act(stored, unfinished, lambda done: show(done / size))
        unfinished.replace(place)
    except OSError as error:
        raise Unavailable("file_unwritable", f"cannot write {place}: {reason(error)}") from None


async def _receive_file(stored: StoredObject, place: Path, show: TellProgress) -> None:
    descriptor = os.open(place, os.O_RDWR | os.O_CREAT, 0o666)
    with os.fdopen(descriptor, "r+b") as file:
        await stored.copy(file, show)


async def _receive_folder(stored: StoredObject, folder: Path, show: TellProgress) -> None:
    """Files that are complete from an earlier run are not fetched again."""
    # This file lies beside the folder, because the object may use every name inside.
    unfinished = folder.with_suffix(".next")
    reader = stored.open_reader()
    for each in stored.manifest.files:
        place = place_of(folder, each)
        if not place.exists():
            place.parent.mkdir(parents=True, exist_ok=True)
            with unfinished.open("wb") as file:
                await send_part(reader, file, each.start, each.start + each.size)
            unfinished.replace(place)
        show(each.start + each.size)


async def send_part(reader: ContentReader, file: BinaryIO, start: int, end: int) -> None:
    """Write these bytes of the content to a file or pipe."""
    async for view in reader.views(start, end):
        file.write(view)
