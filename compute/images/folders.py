"""Finds the images in a folder, among all else that people and their systems leave there."""

import os
import re
import unicodedata
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Final

from compute.images.formats import SIGNATURE_BYTES, ReaderVersion, format_of, installed_version
from p2p_aios.documents import FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid

ENTRIES_MAX: Final = 2_000_000
"""Of a folder, with all folders in it."""
GLANCE_ENTRIES: Final = 2000
WINDOW_VALUE_MAX: Final = 1 << 32
OF_SYSTEMS: Final = frozenset({"__MACOSX", "@eaDir", "$RECYCLE.BIN", "lost+found"})
_WINDOW: Final = re.compile(r"\s*([+-]?[0-9]{1,10})\s*,\s*([+-]?[0-9]{1,10})\s*")


@dataclass(frozen=True, slots=True)
class ImageListing:
    files: tuple[str, ...]
    """Relative POSIX paths as the system has them, in a fixed order. Show them with `readable`."""
    labels: tuple[str | None, ...]
    """The first folder of each file, `readable`. None for a file at the top."""
    strays: tuple[str, ...]
    """What is left out as no image. Hidden files and folders are not even listed here."""


def list_images(folder: Path, version: ReaderVersion | None = None) -> ImageListing:
    """Raises Invalid(`image_folder_unfit`). Its messages name no path."""
    entries = list(islice(_walk(folder, version), ENTRIES_MAX + 1))
    if len(entries) > ENTRIES_MAX:
        raise Invalid("image_folder_unfit", f"the folder has more than {ENTRIES_MAX:,} entries")
    entries.sort(key=lambda entry: (readable(entry[0]), entry[0]))
    files = tuple(name for name, is_image in entries if is_image)
    labels = tuple(readable(name.partition("/")[0]) if "/" in name else None for name in files)
    return ImageListing(files, labels, tuple(name for name, is_image in entries if not is_image))


def is_image_folder(path: Path) -> bool:
    """Whether an image is among its first entries. A dataset's folder has none."""
    try:
        return any(is_image for _, is_image in islice(_walk(path), GLANCE_ENTRIES))
    except Invalid:
        return False


def is_image_file(path: Path, version: ReaderVersion | None = None) -> bool:
    """By its suffix, or else by its first bytes. A camera's raw file starts as a TIFF does."""
    if path.suffix.lower() in (version or installed_version()).suffixes:
        return True
    try:
        if not path.is_file():  # To open a pipe would disturb its writer.
            return False
        with open_regular(path) as file:
            form = format_of(file.read(SIGNATURE_BYTES))
    except FileMissing, FileUnreadable, OSError:
        return False
    return form is not None and not (form == "TIFF" and path.suffix)


def find_file(folder: Path, cell: str) -> Path:
    """The file that a cell names. Other systems spell accents and slashes otherwise."""
    plain = cell.strip().replace("\\", "/")
    names = (cell, plain, unicodedata.normalize("NFC", plain), unicodedata.normalize("NFD", plain))
    spelled = (os.fsdecode(name.encode(errors="surrogateescape")) for name in names)  # any locale
    return folder / next((name for name in spelled if os.path.exists(folder / name)), cell)


def endangered(source: Path, out: Path) -> Path | None:
    """The input that a result could replace. It may lie among images, but must not be one."""
    if not is_image_folder(source):
        return source
    return out if is_image_file(out) else None


def readable(name: str) -> str:
    """In NFC, and with `\\xe9` for a byte that is no UTF-8."""
    text = name.encode(errors="surrogateescape").decode(errors="backslashreplace")
    return unicodedata.normalize("NFC", text)


def parse_window(text: str) -> tuple[int, int]:
    """Raises Invalid(`image_window_malformed`)."""
    ends = _WINDOW.fullmatch(text)
    if not ends or not -WINDOW_VALUE_MAX <= int(ends[1]) < int(ends[2]) <= WINDOW_VALUE_MAX:
        why = "a window is LOW,HIGH: two whole numbers within ±2^32, the lower first, as in 0,4095"
        raise Invalid("image_window_malformed", why)
    return int(ends[1]), int(ends[2])


def _walk(root: Path, version: ReaderVersion | None = None) -> Iterator[tuple[str, bool]]:
    """Each file, and whether it is an image. A link to a folder is followed, unless that folder
    holds, or lies in, one that is read already."""
    waiting, trees = [""], [Path(os.path.realpath(root))]
    while waiting:
        for entry in _entries(root / (prefix := waiting.pop())):
            name, path = prefix + entry.name, Path(entry.path)
            if not os.path.isdir(path):
                is_special = os.path.exists(path) and not os.path.isfile(path)
                yield name, not is_special and is_image_file(path, version)
                continue
            if entry.is_symlink():
                real = path.resolve()
                if any(real.is_relative_to(tree) or tree.is_relative_to(real) for tree in trees):
                    yield name, False
                    continue
                trees.append(real)
            waiting.append(f"{name}/")


def _entries(folder: Path) -> list[os.DirEntry[str]]:
    try:
        with os.scandir(folder) as entries:
            shown = (e for e in entries if e.name[0] != "." and e.name not in OF_SYSTEMS)
            return sorted(islice(shown, ENTRIES_MAX + 1), key=lambda entry: entry.name)
    except OSError as fault:
        why = f"the folder, or one in it, cannot be read: {fault.strerror}"
        raise Invalid("image_folder_unfit", why) from None
