"""Between files and objects: reads what is to be stored, and writes what is fetched."""

import os
import shutil
import stat
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

import trio

from p2p_aios.codec.cid import format_cid
from p2p_aios.documents import FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.sdk.storage.deals import OnProgress
from p2p_aios.storage.objects.attributes import (
    PRIVATE_FILE,
    PRIVATE_FOLDER,
    Appendix,
    Subfolder,
    attributes_of,
    read_appendix,
    restore_attributes,
)
from p2p_aios.storage.objects.car import read_blocks, write_car
from p2p_aios.storage.objects.packing import PackedFolder, check_layout
from p2p_aios.storage.objects.records import PackedFile
from p2p_aios.storage.objects.transfer import (
    ContentReader,
    FragmentStore,
    ReadableFile,
    StoredObject,
    TellProgress,
)
from p2p_aios.storage.objects.unixfs import find_size, read_file
from p2p_aios.system.files import open_spool
from p2p_aios.system.refusal import attempting, reason
from p2p_aios.system.steady import SteadyFile
from p2p_aios.types.views import CID_PAGE_MAX
from p2p_aios.units import Cid

_PIECE_BYTES: Final = 1 << 20


class UploadSource(NamedTuple):
    file: ReadableFile
    size: int
    """Bytes to read, or 0 if this is unknown."""
    appendix: Appendix | None = None
    files: tuple[PackedFile, ...] = ()
    left_out: Sequence[str] = ()


@contextmanager
def open_source(source: Path | ReadableFile, segment_bytes: int) -> Iterator[UploadSource]:
    """Raises Invalid(`storage_file_unreadable`), and as `PackedFolder`."""
    if not isinstance(source, Path):
        yield UploadSource(source, 0)
    elif source.is_dir():
        folder = PackedFolder(source, segment_bytes)
        files = folder.files
        if not files:
            raise Invalid("storage_file_unreadable", f"{source} contains no files")
        size = files[-1].start + files[-1].size
        yield UploadSource(folder, size, folder.appendix, files, folder.left_out)
    else:
        with _open_steady(source) as file:
            yield UploadSource(file, file.status.st_size, Appendix(attributes_of(file.status)))


@contextmanager
def _open_steady(path: Path) -> Iterator[SteadyFile]:
    try:
        with open_regular(path) as opened:
            yield SteadyFile(opened, path)
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("storage_file_unreadable", str(fault)) from None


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
        raise in_the_way(place)
    return place


def in_the_way(place: Path) -> Invalid:
    return Invalid("file_exists", f"{place} already exists: name another one with --out")


async def receive(
    stored: StoredObject,
    cid: Cid,
    place: Path,
    on_progress: OnProgress,
    on_warning: Callable[[str], None],
    *,
    is_own: bool,
) -> None:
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
    with attempting("file_unwritable", f"write {place}"):
        write = partial(_receive_folder, folders) if files else _receive_file
        await write(stored, unfinished, lambda done: on_progress("Fetching", done / max(1, size)))
        unfinished.replace(place)
    try:
        if appendix is not None:
            restore_attributes(place, files, appendix, is_own=is_own)
    except OSError as error:
        on_warning(f"{place} is complete, but its modes and times cannot be set: {reason(error)}")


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


# Public files, divided as IPFS does it.


async def publish_file(store: FragmentStore, path: Path) -> Cid:
    """Send those blocks of a file that the store does not have yet."""
    with _open_steady(path) as file, open_spool() as archive:
        root = await write_car(_pieces(file), archive)
        cids = list(dict.fromkeys(cid for cid, _ in read_blocks(archive)))
        absent: set[Cid] = set()
        for start in range(0, len(cids), CID_PAGE_MAX):
            absent.update(await store.keep(root, cids[start : start + CID_PAGE_MAX]))
        for cid, data in read_blocks(archive):
            if cid in absent:
                await store.put(cid, data)
                absent.remove(cid)
    return root


async def _pieces(source: SteadyFile) -> AsyncIterator[bytes]:
    while piece := await trio.to_thread.run_sync(source.read, _PIECE_BYTES):
        yield piece


async def fetch_public(
    store: FragmentStore,
    cid: Cid,
    output: AbstractContextManager[BinaryIO],
    folder: Path,
    part: range,
    on_progress: OnProgress,
) -> None:
    """Write these bytes of a public file, if `folder` has room: strangers choose the size.

    Raises Invalid(`not_a_file`); Unavailable: `object_unavailable`, `disk_too_full`.
    """
    size = max(0, min(part.stop, await find_size(store.get, cid)) - part.start)
    free = shutil.disk_usage(folder).free if folder.is_dir() else size
    if size > free:
        raise Unavailable(
            "disk_too_full",
            f"the file has {size} bytes, but only {free} are free in {folder}; fetch a part of it "
            "with --length",
        )
    with output as file:
        done = 0
        async for piece in read_file(store.get, cid, part.start, part.stop):
            file.write(piece)
            done += len(piece)
            on_progress("Fetching", done / size)
