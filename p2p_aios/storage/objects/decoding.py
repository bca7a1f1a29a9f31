"""Restores a file from encrypted fragments."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from p2p_aios.codec import schema
from p2p_aios.codec.cid import fragment_cid
from p2p_aios.crypto.leaves import Bytes
from p2p_aios.errors import Invalid
from p2p_aios.storage.objects.encoding import segment_bytes
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.keys import OwnerKeys, decrypt
from p2p_aios.storage.objects.records import SEGMENT_BYTES_MAX, Label, Manifest
from p2p_aios.types.possession import FRAGMENT_BYTES, Column, column_of
from p2p_aios.types.storage import MAP_BYTES_MAX, FragmentMap
from p2p_aios.units import Cid

Fragments = Mapping[int, Bytes]
"""Fragments of a segment by their numbers. They match their CIDs."""


class SegmentPart(NamedTuple):
    """Bytes of one segment."""

    segment: int
    """Its number. That of the manifest's `rest` is the number of full segments."""
    start: int
    end: int


def read_map(data: bytes) -> FragmentMap:
    """Raises Invalid(`map_malformed`)."""
    try:
        read = schema.decode(FragmentMap, data, MAP_BYTES_MAX)
    except Invalid as fault:
        raise Invalid("map_malformed", f"this is no stored object: {fault.message}") from None
    if len({*map(len, read.rows)}) > 1 or len(read.rows[0]) <= read.needed:
        raise Invalid("map_malformed", "segments of the object have too few fragments")
    return read


def read_label(owner: OwnerKeys, label: bytes) -> Label:
    """The owner's note. Raises Invalid(`object_locked`) if the object belongs to somebody else."""
    return schema.decode(Label, owner.unlock(label))


class ObjectDecoder:
    """Restores the segments of one object, in any order."""

    def __init__(self, map_: FragmentMap, key: bytes, last: Fragments) -> None:
        """key: that of the manifest. last: at least `needed` fragments of the last segment.

        Raises Invalid: `object_locked`, `map_malformed`.
        """
        self.map = map_
        self._code = ErasureCode(map_.needed, len(map_.rows[0]))
        self.segment_bytes = segment_bytes(map_.needed)
        text = decrypt(key, self._code.decode(last)[: map_.last_bytes])
        self.manifest = schema.decode(Manifest, text, SEGMENT_BYTES_MAX)
        held = len(self.manifest.keys) * self.segment_bytes + len(self.manifest.rest)
        if len(map_.rows) != len(self.manifest.keys) + 1 or held < self.manifest.size:
            raise Invalid("map_malformed", "the manifest does not fit the object")
        in_rest = max(0, self.manifest.size - len(self.manifest.keys) * self.segment_bytes)
        self.appendix = self.manifest.rest[in_rest:]

    def parts(self, start: int, end: int) -> Iterator[SegmentPart]:
        """Where the bytes from `start` to `end` of the content are."""
        step, end = self.segment_bytes, min(end, self.manifest.size)
        return (
            SegmentPart(at, max(start - at * step, 0), min(end - at * step, step))
            for at in range(start // step, -(-end // step))
            if start < end
        )

    def cids(self, segment: int) -> list[Cid]:
        """CIDs of the fragments of a full segment. Empty for `rest`, which needs none."""
        return (
            [*map(fragment_cid, self.map.rows[segment])]
            if segment < len(self.manifest.keys)
            else []
        )

    def decode(self, segment: int, fragments: Fragments, room: memoryview) -> memoryview:
        """The content of a segment, from at least `needed` of its fragments.

        room: for `needed` fragments.

        Raises Invalid: `fragments_unequal`, `object_locked`.
        """
        if segment == len(self.manifest.keys):
            return memoryview(self.manifest.rest)
        return memoryview(decrypt(self.manifest.keys[segment], self._code.decode(fragments, room)))


def columns_of(map_: FragmentMap) -> tuple[Column, ...]:
    """What each provider keeps of the object. All columns have the same number of leaves."""
    last_bytes = -(-map_.last_bytes // map_.needed)
    return tuple(column_of(roots, last_bytes) for roots in zip(*map_.rows, strict=True))


def all_cids(map_: FragmentMap) -> list[Cid]:
    """CIDs of all fragments of an object, each once."""
    return [fragment_cid(root) for root in dict.fromkeys(root for row in map_.rows for root in row)]


def bytes_stored(map_: FragmentMap) -> int:
    """Size of all fragments together. Equal segments are counted each time."""
    last = -(-map_.last_bytes // map_.needed)
    return len(map_.rows[0]) * ((len(map_.rows) - 1) * FRAGMENT_BYTES + last)
