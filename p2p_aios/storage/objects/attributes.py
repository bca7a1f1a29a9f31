"""Modes and times of files: what an object keeps of them, and how they come back.

They are the *appendix* of an object: bytes behind the end of its content, where AIOS 0.1 does not
look. It would refuse a manifest with more fields, and its validators would call a dataset wrong.
"""

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.storage.objects.records import FILES_MAX, SEGMENT_BYTES_MAX, Name, PackedFile
from p2p_aios.system.files import read_umask

FOLDERS_MAX: Final = 50_000
"""Largest number of folders in one object."""
PRIVATE_FILE: Final = 0o600
PRIVATE_FOLDER: Final = 0o700
_PERMISSIONS: Final = 0o777
"""Without setuid, setgid and the sticky bit. The owner is not kept, so they would give away the
rights of whoever fetches the file."""
_TIME_NS_MAX: Final = 2**63 - 1


@dataclass(frozen=True, slots=True)
class Attributes:
    """What is kept of a file or folder besides its name and its content."""

    mode: Annotated[int, Range(0, 0o7777)]
    modified_ns: Annotated[int, Range(-_TIME_NS_MAX, _TIME_NS_MAX)]
    """Time of the last change, since 1970."""


@dataclass(frozen=True, slots=True)
class Subfolder:
    """A folder inside an object. It may be empty."""

    name: Name
    attributes: Attributes


@dataclass(frozen=True, slots=True)
class Appendix:
    root: Attributes
    """Of the file or folder that was stored."""
    files: Annotated[tuple[Attributes, ...], Size(0, FILES_MAX)] = ()
    """Of each of the manifest's `files`."""
    folders: Annotated[tuple[Subfolder, ...], Size(0, FOLDERS_MAX)] = ()


def attributes_of(status: os.stat_result) -> Attributes:
    modified_ns = max(-_TIME_NS_MAX, min(status.st_mtime_ns, _TIME_NS_MAX))
    return Attributes(status.st_mode & _PERMISSIONS, modified_ns)


def read_appendix(data: bytes, files: Sequence[PackedFile]) -> Appendix | None:
    """None if the object has none. Raises Invalid(`map_malformed`)."""
    if not data:
        return None
    try:
        appendix = schema.decode(Appendix, data, SEGMENT_BYTES_MAX)
    except Invalid as fault:
        raise Invalid("map_malformed", f"its modes and times: {fault.message}") from None
    if len(appendix.files) != len(files) or (appendix.folders and not files):
        raise Invalid("map_malformed", "the modes and times do not fit the files of the object")
    return appendix


def restore_attributes(
    place: Path, files: Sequence[PackedFile], appendix: Appendix, *, is_own: bool
) -> None:
    """Give a complete file or folder its modes and times. Raises OSError.

    All names have passed `packing.check_layout`. is_own: otherwise the umask limits the modes, and
    the user keeps the rights to read and to delete everything.
    """
    allowed = _PERMISSIONS if is_own else _PERMISSIONS & ~read_umask()

    def restore(path: Path, attributes: Attributes, least: int) -> None:
        os.utime(path, ns=(path.stat().st_atime_ns, attributes.modified_ns))
        path.chmod(attributes.mode & allowed | (0 if is_own else least))

    for file, attributes in zip(files, appendix.files, strict=True):
        restore(place / file.name, attributes, 0o400)
    # From the inside out: a mode may close a folder to its owner, or open it to others.
    for folder in sorted(appendix.folders, key=lambda folder: folder.name, reverse=True):
        restore(place / folder.name, folder.attributes, PRIVATE_FOLDER)
    restore(place, appendix.root, PRIVATE_FOLDER if files else 0o400)
