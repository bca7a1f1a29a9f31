"""Notices that the data of a running contributor is no longer what it has read."""

import hashlib
import os
from dataclasses import dataclass, field
from pathlib import Path

import trio

from compute.contributor.data.origin import DataOrigin, has_images, order_reading
from compute.images.folders import list_images
from compute.privacy.accounts import DataNames, name_place
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.system.steady import stamp_of
from p2p_aios.tables.dataset import MANIFEST
from p2p_aios.tables.formats import find_catalogue
from p2p_aios.tables.options import DEFAULT_OPTIONS
from p2p_aios.units import Cid, Hash


@dataclass(frozen=True, slots=True)
class DataReading:
    """How some rows were read."""

    origin: DataOrigin
    reader: KeyPair = field(repr=False)
    stamp: tuple[int, ...] | None
    """`stamp_place`, from before the reading."""

    def is_current(self, names: DataNames, *, is_thorough: bool) -> bool:
        """Call it in a thread. names: of the rows. is_thorough: also compare the content of a file,
        since clocks are coarse, and ask whether a grant still holds.

        Raises OSError, and as `order_reading`.
        """
        place = self.origin.place
        if is_thorough and not isinstance(place, Path):
            trio.run(order_reading, self.origin, self.reader)
        return stamp_place(place) == self.stamp and (not is_thorough or name_place(place) <= names)


def stamp_place(place: Path | Cid) -> tuple[int, ...] | None:
    """Differs after a change. None for a missing file, and for an object, which never changes."""
    if not isinstance(place, Path):
        return None
    try:
        if has_images(place):  # It is asked often, so it looks only at the folders of the classes.
            folders = (place, *filter(Path.is_dir, sorted(place.iterdir())))
            return tuple(part for folder in folders for part in stamp_of(folder.stat()))
        if catalogue := find_catalogue(place):
            return (*stamp_of(place.stat()), *stamp_of(catalogue.stat()))
        return stamp_of((place / MANIFEST if place.is_dir() else place).stat())
    except OSError:
        return None


def hash_version(origin: DataOrigin) -> Hash:
    """SHA-256 of a file, of a dataset's manifest or CID, or of the names and sizes of images. A
    mapping and options for reading are hashed after them. Raises OSError, and as `list_images`."""
    if has_images(place := origin.place):
        digest = hashlib.sha256()
        for name in list_images(place).files:
            size = os.path.getsize(place / name) if os.path.exists(place / name) else -1
            digest.update(b"%s\0%d\0" % (os.fsencode(name), size))
    elif isinstance(place, Path):
        with (place / MANIFEST if place.is_dir() else place).open("rb") as file:
            digest = hashlib.file_digest(file, "sha256")
        if catalogue := find_catalogue(place):  # Other labels are other values.
            digest.update(catalogue.read_bytes())
    else:
        digest = hashlib.sha256(place)
    digest.update(b"".join(map(schema.encode, origin.use.mapping.columns)))
    if origin.reading != DEFAULT_OPTIONS:
        digest.update(ascii(origin.reading).encode())
    return Hash(digest.digest())
