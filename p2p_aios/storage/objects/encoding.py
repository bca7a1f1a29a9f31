"""Turns a file into encrypted fragments, one segment after the other."""

import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.codec.cid import DAG_CBOR, cid_of, fragment_cid
from p2p_aios.crypto.leaves import leaf_root
from p2p_aios.errors import Invalid
from p2p_aios.storage.objects.erasure import ErasureCode, divide, reserve_fragments
from p2p_aios.storage.objects.keys import TAG_BYTES, OwnerKeys, commitment_of, encrypt
from p2p_aios.storage.objects.records import Label, Manifest, PackedFile
from p2p_aios.types.possession import FRAGMENT_BYTES
from p2p_aios.types.storage import FragmentMap
from p2p_aios.units import Cid, Hash

TESTNET_CODE: Final = (4, 7)
"""4 of 7 fragments restore a segment."""
LARGE_SEGMENTS_MIN: Final = 64
LARGE_REST_BYTES_MAX: Final = 1 << 18
"""The manifest of a large object holds at most so much content, because readers keep it in memory.
A longer rest gets a segment of its own. This adds less than 2 % to the object."""
_HASH_BYTES: Final = 32


@dataclass(frozen=True, slots=True)
class FragmentBatch:
    """The data fragments of a segment, or its parities.

    The fragments stay valid while the encoder makes the next batch, and no longer.
    """

    roots: tuple[Hash, ...]
    fragments: Sequence[memoryview]

    @property
    def cids(self) -> list[Cid]:
        return [fragment_cid(root) for root in self.roots]


@dataclass(frozen=True, slots=True)
class EncodedObject:
    """What describes a complete object."""

    map: FragmentMap
    map_bytes: bytes
    """The encoded map."""
    cid: Cid
    """Name of the object: the CID of its map."""
    manifest: Manifest


class ObjectEncoder:
    """Encodes one object. The same content, name, appendix and owner always give the same bytes.

    Call `add` for each piece, then `finish`, then `describe`. The encoder has room for one segment.
    It works in one half of the room, data or parities, while the caller sends the other half.
    """

    def __init__(self, owner: OwnerKeys, code: ErasureCode, renewal: bytes = b"") -> None:
        """renewal: CID of an object whose content gets new keys."""
        self._owner = owner
        self._renewal = renewal
        self._code = code
        self.segment_bytes = segment_bytes(code.needed)
        self._data = reserve_fragments(code.needed)
        self._parities = reserve_fragments(code.count - code.needed)
        self._filled = 0
        """Number of bytes in `_data` that wait to be encoded."""
        self._keys, self._roots = bytearray(), bytearray()
        """Hashes, one after the other. Lists would need three times the memory."""
        self._last: tuple[Manifest, int] | None = None
        """The manifest and its encoded size, after `finish`."""
        self._content = hashlib.sha256()
        self.size = 0
        """Number of bytes that were added."""

    def label(self, name: str) -> bytes:
        """The owner's note about an upload that has begun."""
        return self._owner.lock(schema.encode(Label(Hash(bytes(32)), name, 0)))

    def add(self, piece: bytes) -> Iterator[FragmentBatch]:
        """Take the next bytes of the file, and encode each segment that they complete."""
        self._content.update(piece)
        self.size += len(piece)
        return self._fill(piece)

    def finish(
        self, name: str = "", files: tuple[PackedFile, ...] = (), appendix: bytes = b""
    ) -> Iterator[FragmentBatch]:
        """Encode the rest of the file, and the manifest. Raises Invalid(`object_too_large`)."""
        if self._filled and not self._has_room_for_rest(name, files, appendix):
            # The size in the manifest tells where the content ends.
            yield from self._fill(bytes(self.segment_bytes - self._filled))
        manifest = self._manifest(name, files, appendix)
        text = schema.encode(manifest)
        if len(text) > self.segment_bytes:
            raise Invalid(
                "object_too_large",
                f"the manifest for {self.size} bytes is too large: make several objects of them",
            )
        self._last = manifest, len(text)
        self._data[: len(text)] = text
        yield from self._encode(len(text))
        # The map of a large object needs this memory.
        del self._data, self._parities

    def describe(self) -> EncodedObject:
        """The map of the finished object."""
        assert self._last is not None
        manifest, size = self._last
        key, roots, count = _hashes(self._keys)[-1], _hashes(self._roots), self._code.count
        map_ = FragmentMap(
            tuple(roots[at : at + count] for at in range(0, len(roots), count)),
            self._code.needed,
            size + TAG_BYTES,
            self._owner.lock(schema.encode(Label(key, manifest.name, self.size))),
            self._owner.address,
        )
        encoded = schema.encode(map_)
        return EncodedObject(map_, encoded, cid_of(encoded, DAG_CBOR), manifest)

    def _has_room_for_rest(self, name: str, files: tuple[PackedFile, ...], appendix: bytes) -> bool:
        is_large = self.size >= LARGE_SEGMENTS_MIN * self.segment_bytes
        if is_large and self._filled > LARGE_REST_BYTES_MAX:
            return False
        return len(schema.encode(self._manifest(name, files, appendix))) <= self.segment_bytes

    def _fill(self, piece: bytes) -> Iterator[FragmentBatch]:
        left = memoryview(piece)
        while taken := left[: self.segment_bytes - self._filled]:
            self._data[self._filled : self._filled + len(taken)] = taken
            self._filled += len(taken)
            left = left[len(taken) :]
            if self._filled == self.segment_bytes:
                yield from self._encode(self._filled)

    def _encode(self, size: int) -> Iterator[FragmentBatch]:
        """Make a segment of the first bytes of `_data`."""
        key = self._owner.content_key(hashlib.sha256(self._data[:size]).digest(), self._renewal)
        self._keys += key
        self._filled, end = 0, size + TAG_BYTES
        self._data[:end] = encrypt(key, self._data[:size])
        padding = -end % self._code.needed
        self._data[end : end + padding] = bytes(padding)
        parts = divide(self._data[: end + padding], self._code.needed)
        yield self._batch(parts)
        yield self._batch(self._code.make_parities(parts, self._parities))

    def _batch(self, fragments: Sequence[memoryview]) -> FragmentBatch:
        roots = tuple(map(leaf_root, fragments))
        self._roots += b"".join(roots)
        return FragmentBatch(roots, fragments)

    def _manifest(self, name: str, files: tuple[PackedFile, ...], appendix: bytes) -> Manifest:
        content, rest = self._content.digest(), bytes(self._data[: self._filled]) + appendix
        salt = self._owner.salt(content)
        commitment = commitment_of(salt, content)
        return Manifest(name, self.size, salt, commitment, files, _hashes(self._keys), rest)


def segment_bytes(needed: int) -> int:
    """Size of the content of a full segment. Encrypted, it fills its fragments exactly."""
    return needed * FRAGMENT_BYTES - TAG_BYTES


def _hashes(joined: bytearray) -> tuple[Hash, ...]:
    starts = range(0, len(joined), _HASH_BYTES)
    return tuple(Hash(bytes(joined[at : at + _HASH_BYTES])) for at in starts)
