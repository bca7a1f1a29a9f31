"""Packs the files of a folder into one object, so that small files need little space.

Small files come first, without space between them. Each large file begins with a new segment. So it
becomes the same fragments in every version of the folder, and is sent only once.
"""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path, PurePosixPath
from typing import BinaryIO, Final

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.storage.objects.records import FILES_MAX, NAME_BYTES_MAX, PackedFile
from p2p_aios.system.refusal import reason

LARGE_SEGMENTS: Final = 4
"""Files with fewer segments are small. On average, half a segment before each large one is
empty."""


def list_files(folder: Path, segment_bytes: int) -> tuple[PackedFile, ...]:
    """All regular files below a folder, and where they go. Links are left out.

    Raises Invalid(`object_too_large`), Unavailable(`file_unreadable`), and as `check_name`.
    """
    least = LARGE_SEGMENTS * segment_bytes
    sizes = {
        check_name(path.relative_to(folder).as_posix()): path.stat().st_size
        for path in _walk(folder)
    }
    if len(sizes) > FILES_MAX or any(len(os.fsencode(name)) > NAME_BYTES_MAX for name in sizes):
        raise Invalid(
            "object_too_large",
            f"{folder} has more than {FILES_MAX} files, or one with too long a name: store its "
            "folders one by one",
        )
    found: list[PackedFile] = []
    start = 0
    for name in sorted(sizes, key=lambda name: (sizes[name] >= least, name)):
        if sizes[name] >= least:
            start = -(-start // segment_bytes) * segment_bytes
        found.append(PackedFile(name, start, sizes[name]))
        start += sizes[name]
    return tuple(found)


def check_name(name: str) -> str:
    """Returns the name of a file. Raises Invalid(`storage_file_unreadable`) if it is no text."""
    try:
        name.encode()
    except UnicodeEncodeError:
        raise Invalid(
            "storage_file_unreadable", f"the name {name!r} is not UTF-8: rename the file"
        ) from None
    return name


def _walk(folder: Path) -> Iterator[Path]:
    """Regular files. `Path.rglob` would silently leave out a folder that it may not read."""

    def refuse(error: OSError) -> None:
        raise Unavailable("file_unreadable", f"cannot read {error.filename}: {reason(error)}")

    for place, _, names in os.walk(folder, onerror=refuse):
        paths = (Path(place, name) for name in names)
        yield from (path for path in paths if path.is_file() and not path.is_symlink())


class PackedFolder:
    """Reads the files of a folder one after the other, like a single file."""

    def __init__(self, folder: Path, files: Sequence[PackedFile]) -> None:
        self._pieces = _read_all(folder, files)
        self._rest = b""

    def read(self, size: int) -> bytes:
        """At most `size` bytes, and none only at the end.

        Raises Invalid(`file_changed`), and Unavailable(`file_unreadable`).
        """
        while not self._rest:
            try:
                self._rest = next(self._pieces)
            except StopIteration:
                return b""
        taken, self._rest = self._rest[:size], self._rest[size:]
        return taken


def _read_all(folder: Path, files: Sequence[PackedFile]) -> Iterator[bytes]:
    end = 0
    for each in files:
        if each.start > end:
            yield bytes(each.start - end)
        end = each.start + each.size
        path = folder / each.name
        try:
            with path.open("rb") as file:
                yield from _read(file, path, each.size)
        except OSError as error:
            raise Unavailable("file_unreadable", f"cannot read {path}: {reason(error)}") from None


def _read(file: BinaryIO, path: Path, size: int) -> Iterator[bytes]:
    while piece := file.read(1 << 20):
        size -= len(piece)
        if size < 0:
            break
        yield piece
    if size:
        raise Invalid("file_changed", f"{path} has changed meanwhile: store it again")


def place_of(folder: Path, file: PackedFile) -> Path:
    """Where a packed file goes. Raises Invalid(`name_unsafe`) if that is outside of the folder.

    The names come from whoever stored the object.
    """
    name = PurePosixPath(file.name)
    if name.is_absolute() or not name.parts or ".." in name.parts or "\x00" in file.name:
        raise Invalid(
            "name_unsafe", f"the object contains a file that does not belong into {folder}"
        )
    return folder / name
