"""Packs the files of a folder into one object, so that small files need little space.

Small files come first, without space between them. Each large file begins with a new segment. So it
becomes the same fragments in every version of the folder, and is sent only once.
"""

import os
import stat
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

from p2p_aios.documents import FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.storage.objects.attributes import FOLDERS_MAX, Appendix, Subfolder, attributes_of
from p2p_aios.storage.objects.records import FILES_MAX, NAME_BYTES_MAX, PackedFile
from p2p_aios.system.steady import SteadyFile, changed, stamp_of, unreadable

LARGE_SEGMENTS: Final = 4
"""Files with fewer segments are small. On average, half a segment before each large one is
empty."""
_PIECE_BYTES: Final = 1 << 20


class _Scan(NamedTuple):
    """All that is below a folder, by its path from there."""

    files: dict[str, os.stat_result]
    folders: dict[str, os.stat_result]
    others: list[str]


class PackedFolder:
    """Reads the files of a folder one after the other, like a single file.

    Whoever reaches the end has read one state of the whole folder.
    """

    def __init__(self, folder: Path, segment_bytes: int) -> None:
        """Raises Invalid(`object_too_large`), Unavailable(`file_unreadable`), as `check_name`."""
        self._folder = folder
        self._scan = _scan(folder)
        folders = sorted(self._scan.folders.items())
        self.files = _lay_out(self._scan.files, segment_bytes)
        self.appendix = Appendix(
            attributes_of(folder.stat()),
            tuple(attributes_of(self._scan.files[file.name]) for file in self.files),
            tuple(Subfolder(name, attributes_of(status)) for name, status in folders),
        )
        self.left_out = sorted(self._scan.others)
        """Links, pipes, sockets and devices."""
        self._pieces = self._read_all()
        self._rest = b""

    def read(self, size: int) -> bytes:
        """At most `size` bytes, and none only at the end.

        Raises Invalid(`file_changed`), and Unavailable(`file_unreadable`).
        """
        self._rest = self._rest or next(self._pieces, b"")
        taken, self._rest = self._rest[:size], self._rest[size:]
        return taken

    def _read_all(self) -> Iterator[bytes]:
        end, checksums = 0, dict[str, int]()
        for packed in self.files:
            if packed.start > end:
                yield bytes(packed.start - end)
            end = packed.start
            with self._open(packed.name) as file:
                while piece := file.read_once(_PIECE_BYTES):
                    end += len(piece)
                    yield piece
            if end != packed.start + packed.size:
                raise changed(self._folder / packed.name)
            checksums[packed.name] = file.checksum
        for name, checksum in checksums.items():
            with self._open(name) as file:
                file.compare(checksum)
        if differing := _stamps(self._scan) ^ _stamps(_scan(self._folder)):
            raise changed(self._folder / min(differing)[0])

    @contextmanager
    def _open(self, name: str) -> Iterator[SteadyFile]:
        path = self._folder / name
        try:
            with open_regular(path) as file:
                yield SteadyFile(file, path, self._scan.files[name])
        except FileMissing:
            raise changed(path) from None
        except FileUnreadable as fault:
            raise Unavailable("file_unreadable", str(fault)) from None


def _scan(folder: Path) -> _Scan:
    """Links are not followed. `Path.rglob` would silently leave out what it may not read."""
    scan, waiting = _Scan({}, {}, []), [folder]
    while waiting:
        for path, status in _entries(waiting.pop()):
            name = path.relative_to(folder).as_posix()
            if stat.S_ISDIR(status.st_mode):
                scan.folders[check_name(name)] = status
                waiting.append(path)
            elif stat.S_ISREG(status.st_mode):
                scan.files[check_name(name)] = status
            else:
                scan.others.append(name)
            if len(scan.files) > FILES_MAX or len(scan.folders) > FOLDERS_MAX:
                raise Invalid(
                    "object_too_large",
                    f"{folder} has more than {FILES_MAX} files or {FOLDERS_MAX} folders: store its "
                    "folders one by one",
                )
    return scan


def _entries(folder: Path) -> Iterator[tuple[Path, os.stat_result]]:
    try:
        with os.scandir(folder) as entries:
            for entry in entries:
                yield folder / entry.name, entry.stat(follow_symlinks=False)
    except FileNotFoundError as error:
        raise changed(Path(error.filename)) from None
    except OSError as error:
        raise unreadable(Path(error.filename or folder), error) from None


def _stamps(scan: _Scan) -> set[tuple[str, tuple[int, ...]]]:
    files = {(name, stamp_of(status)) for name, status in scan.files.items()}
    return files | {(name, ()) for name in scan.folders}


def _lay_out(files: dict[str, os.stat_result], segment_bytes: int) -> tuple[PackedFile, ...]:
    least = LARGE_SEGMENTS * segment_bytes
    packed: list[PackedFile] = []
    start = 0
    for name in sorted(files, key=lambda name: (files[name].st_size >= least, name)):
        size = files[name].st_size
        if size >= least:
            start = -(-start // segment_bytes) * segment_bytes
        packed.append(PackedFile(name, start, size))
        start += size
    return tuple(packed)


def check_name(name: str) -> str:
    """Returns the name of a file. Raises Invalid: `storage_file_unreadable`, `object_too_large`."""
    try:
        size = len(name.encode())
    except UnicodeEncodeError:
        raise Invalid(
            "storage_file_unreadable", f"the name {name!r} is not UTF-8: rename the file"
        ) from None
    if size > NAME_BYTES_MAX:
        raise Invalid(
            "object_too_large",
            f"the path {name[:60]!r}… has more than {NAME_BYTES_MAX} bytes: store a deeper folder",
        )
    return name


def check_layout(files: Sequence[PackedFile], folders: Sequence[Subfolder], size: int) -> None:
    """Check what a stranger says about a folder with `size` bytes, before anything is written.

    Raises Invalid: `name_unsafe`, `map_malformed`.
    """
    end = 0
    for file in files:
        # Files that overlap would let a small object fill the disk.
        if file.start < end or file.start + file.size > size:
            raise Invalid("map_malformed", "the files of the object do not fit its content")
        end = file.start + file.size
    paths = [(_parts_of(file.name), False) for file in files]
    paths += [(_parts_of(folder.name), True) for folder in folders]
    # In this order, what lies in a folder follows it at once.
    for (parts, is_folder), (following, _) in pairwise(sorted(paths)):
        if not is_folder and following[: len(parts)] == parts:
            raise Invalid("name_unsafe", "the object uses the name of a file twice")


def _parts_of(name: str) -> tuple[str, ...]:
    path = PurePosixPath(name)
    if path.is_absolute() or not path.parts or ".." in path.parts or "\x00" in name:
        raise Invalid("name_unsafe", "the object contains a file outside of its folder")
    return path.parts
