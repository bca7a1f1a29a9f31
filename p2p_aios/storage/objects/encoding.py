"""Turns a file into encrypted fragments, one segment after the other."""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.codec.cid import DAG_CBOR, cid_of, fragment_cid
from p2p_aios.crypto.leaves import leaf_root
from p2p_aios.errors import Invalid, invariant
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.keys import TAG_BYTES, OwnerKeys, commitment_of, encrypt
from p2p_aios.storage.objects.records import Label, Manifest, PackedFile
from p2p_aios.types.possession import FRAGMENT_BYTES
from p2p_aios.types.storage import FragmentMap
from p2p_aios.units import Cid, Hash

TESTNET_CODE: Final = (4, 7)
"""4 of 7 fragments restore a segment."""


@dataclass(frozen=True, slots=True)
class EncodedSegment:
    key: Hash
    roots: tuple[Hash, ...]
    fragments: Sequence[memoryview]

    @property
    def cids(self) -> list[Cid]:
        return [fragment_cid(root) for root in self.roots]


@dataclass(frozen=True, slots=True)
class EncodedObject:
    """The end of an object."""

    segments: Sequence[EncodedSegment]
    """The last ones: one or two."""
    map: FragmentMap
    map_bytes: bytes
    """The encoded map."""
    cid: Cid
    """Name of the object: the CID of its map."""
    manifest: Manifest


class ObjectEncoder:
    """Encodes one object. The same content, name and owner always give the same bytes."""

    def __init__(self, owner: OwnerKeys, code: ErasureCode, renewal: bytes = b"") -> None:
        """renewal: CID of an object whose content gets new keys."""
        self._owner = owner
        self._renewal = renewal
        self._code = code
        self.segment_bytes = segment_bytes(code.needed)
        """Size of each piece for `add`."""
        self._keys: list[Hash] = []
        self._rows: list[tuple[Hash, ...]] = []
        self._content = hashlib.sha256()
        self._size = 0

    def label(self, name: str) -> bytes:
        """The owner's note about an upload that has begun."""
        return self._owner.lock(schema.encode(Label(Hash(bytes(32)), name, 0)))

    def add(self, piece: bytes) -> EncodedSegment:
        """Encode the next `segment_bytes` bytes of the file."""
        invariant(len(piece) == self.segment_bytes, "all pieces but the last are full")
        self._content.update(piece)
        self._size += len(piece)
        return self._add(piece)

    def finish(
        self, rest: bytes, name: str = "", files: tuple[PackedFile, ...] = ()
    ) -> EncodedObject:
        """Encode the rest of the file, which is shorter than `segment_bytes`.

        Raises Invalid(`object_too_large`).
        """
        self._content.update(rest)
        self._size += len(rest)
        content, before = self._content.digest(), []
        manifest = self._manifest(content, rest, name, files)
        if rest and len(schema.encode(manifest)) > self.segment_bytes:
            # They do not fit together. The size in the manifest tells where the content ends.
            before.append(self._add(rest.ljust(self.segment_bytes, b"\x00")))
            manifest = self._manifest(content, b"", name, files)
        text = schema.encode(manifest)
        if len(text) > self.segment_bytes:
            raise Invalid(
                "object_too_large",
                f"the manifest for {self._size} bytes is too large: make several objects of them",
            )
        last = self._encode(text)
        self._rows.append(last.roots)
        label = self._owner.lock(schema.encode(Label(last.key, name, self._size)))
        map_ = FragmentMap(
            tuple(self._rows),
            self._code.needed,
            len(text) + TAG_BYTES,
            label,
            self._owner.address,
        )
        encoded = schema.encode(map_)
        return EncodedObject((*before, last), map_, encoded, cid_of(encoded, DAG_CBOR), manifest)

    def _add(self, piece: bytes) -> EncodedSegment:
        encoded = self._encode(piece)
        self._keys.append(encoded.key)
        self._rows.append(encoded.roots)
        return encoded

    def _encode(self, text: bytes) -> EncodedSegment:
        key = self._owner.content_key(hashlib.sha256(text).digest(), self._renewal)
        sealed = encrypt(key, text)
        if excess := len(sealed) % self._code.needed:
            sealed += bytes(self._code.needed - excess)
        fragments = self._code.encode(sealed)
        return EncodedSegment(key, tuple(map(leaf_root, fragments)), fragments)

    def _manifest(
        self, content: bytes, rest: bytes, name: str, files: tuple[PackedFile, ...]
    ) -> Manifest:
        salt = self._owner.salt(content)
        commitment = commitment_of(salt, content)
        return Manifest(name, self._size, salt, commitment, files, tuple(self._keys), rest)


def segment_bytes(needed: int) -> int:
    """Size of the content of a full segment. Encrypted, it fills its fragments exactly."""
    return needed * FRAGMENT_BYTES - TAG_BYTES
