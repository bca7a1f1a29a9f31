"""Files that travel encrypted, in pieces: the first weights, the last ones, and a site's state.

The cipher is AES-GCM. Its key follows from a secret and the hash of the file, and its nonce is the
number of the piece. So all sites make the same pieces of the same file.
"""

import hashlib
import secrets
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from compute.privacy.masks import derive_key
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid, Trait
from p2p_aios.units import Cid, Hash

PIECE_BYTES: Final = 2 << 20
SEALED_PIECE_BYTES: Final = PIECE_BYTES + 16
PIECES_MAX: Final = 1 << 16
WEIGHTS_DOCUMENT: Final = "weights_file"
"""In a result: the `Parcel` of `WEIGHTS_FILE`, as `write_settings` writes it."""
WEIGHTS_FILE: Final = "model.safetensors"


class ParcelDamaged(Invalid):
    """This machine has found it, so no node can have made it up."""


@dataclass(frozen=True, slots=True)
class Parcel:
    """All that is needed to fetch, open and check a file."""

    TAG = "Parcel"

    key: Hash = field(repr=False)
    size: Annotated[int, Range(0, PIECE_BYTES * PIECES_MAX)]
    digest: Hash
    """The SHA-256 of the file."""
    pieces: Annotated[tuple[Cid, ...], Size(0, PIECES_MAX)]

    def seal_piece(self, path: Path, number: int) -> bytes:
        """Raises OSError."""
        with path.open("rb") as file:
            file.seek(number * PIECE_BYTES)
            return AESGCM(self.key).encrypt(number.to_bytes(12), file.read(PIECE_BYTES), None)

    def open_piece(self, number: int, sealed: bytes) -> bytes:
        """Raises Invalid(`study_unreadable`)."""
        try:
            return AESGCM(self.key).decrypt(number.to_bytes(12), sealed, None)
        except InvalidTag:
            raise _unreadable() from None

    def check(self, path: Path) -> None:
        """Raises Invalid(`study_unreadable`), OSError."""
        if hash_file(path) != self.digest:
            raise _unreadable()


class StartFile:
    """The first weights at the submitter. Write `path`, and then `seal` it.

    The file is removed with this object.
    """

    def __init__(self) -> None:
        self._folder = TemporaryDirectory(prefix="aios-start-")
        self.path = Path(self._folder.name, WEIGHTS_FILE)
        self.attachment = b""
        """The encoded `Parcel`. `start.spell_parcel` brings it to all sites."""

    def seal(self) -> None:
        self.attachment = schema.encode(pack_file(self.path, secrets.token_bytes(32)))

    @property
    def parcel(self) -> Parcel:
        return schema.decode(Parcel, self.attachment, len(self.attachment))


def pack_file(path: Path, secret: bytes, digest: Hash | None = None) -> Parcel:
    """digest: of the file, if it is known. Raises OSError."""
    digest, size = digest or hash_file(path), path.stat().st_size
    parcel = Parcel(Hash(derive_key(secret, digest, b"parcel")), size, digest, ())
    numbers = range(-(-size // PIECE_BYTES))
    pieces = tuple(cid_of(parcel.seal_piece(path, number)) for number in numbers)
    return Parcel(parcel.key, size, digest, pieces)


def hash_file(path: Path) -> Hash:
    with path.open("rb") as file:
        return Hash(hashlib.file_digest(file, "sha256").digest())


def _unreadable() -> ParcelDamaged:
    return ParcelDamaged(
        "study_unreadable", "a file of the study is not what it should be", Trait.MALFORMED
    )
