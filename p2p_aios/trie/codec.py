"""Encodes trie nodes as canonical CBOR and hashes them with sha256. Links can contain sums.

    leaf       [0, packed path, value]
    extension  [1, packed path, link]
    branch     [2, bitmap, links] or [2, bitmap, links, value]
    root       [3, link]                 only where there are sums
    empty      null

A link consists of the hash of the child and its sums, each with 16 bytes (unsigned, big-endian).
`bitmap` has two bytes: bit n is set if slot n has a child. `links` contains the links of these
children in one byte string. All links have the same length, so `splice` can replace a child in
place.

The root hash of a trie without sums is the hash of the root node. With sums, it is the hash of the
root's link, so that it also depends on the totals. In the words of the paper (§2.3.1), the hash
says what something is, and the pash says how much it is worth.
"""

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from p2p_aios.codec import cbor
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.trie.nodes import (
    HASH_BYTES,
    ID_BYTES,
    SLOTS,
    Branch,
    Extension,
    Leaf,
    Node,
    pack_path,
    unpack_path,
)
from p2p_aios.trie.sums import SUM_BYTES, add_links, each_sum, pack_sums, record_sums, unpack_sums
from p2p_aios.units import Hash

VALUE_BYTES_MAX: Final = 1 << 20
"""Largest size of a value."""
NODE_BYTES_MAX: Final = VALUE_BYTES_MAX + 4096

_LEAF, _EXTENSION, _BRANCH, _ROOT = range(4)
_LEAF_HEAD: Final = bytes((0x83, _LEAF))
_BRANCH_HEAD: Final = bytes((0x83, _BRANCH, 0x42))
"""Beginning of a branch without a value."""
_NO_SUM: Final = bytes(SUM_BYTES)
# A branch begins with: array head, kind, head of the bitmap, bitmap (2 bytes), head of the links.
_BITMAP_AT: Final = 3
_LINKS_AT: Final = 5


@dataclass(frozen=True, slots=True)
class NodeCodec:
    """The codec (`p2p_aios.trie.nodes.Codec`) for the tries of the chain."""

    sums: int = 0
    """Number of sums in a link."""
    link_bytes: int = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "link_bytes", HASH_BYTES + SUM_BYTES * self.sums)

    def encode(self, node: Node) -> tuple[bytes, bytes]:
        """Returns the encoding and the ids of the children. Raises Invalid(`value_too_large`)."""
        if isinstance(node, Leaf):
            _check_size(node.value)
            return cbor.encode((_LEAF, pack_path(node.path, True), node.value)), node.key
        if isinstance(node, Extension):
            link, node_id = node.child[:-ID_BYTES], node.child[-ID_BYTES:]
            return cbor.encode((_EXTENSION, pack_path(node.path, False), link)), node_id
        assert isinstance(node, Branch)
        bitmap, children = 0, []
        for slot, child in enumerate(node.children):
            if child is not None:
                bitmap |= 1 << slot
                children.append(child)
        links = b"".join([child[:-ID_BYTES] for child in children])
        parts = [_BRANCH, bitmap.to_bytes(2, "big"), links]
        if node.value is not None:
            _check_size(node.value)
            parts.append(node.value)
        return cbor.encode(parts), b"".join([child[-ID_BYTES:] for child in children])

    def decode(self, encoded: bytes, ids: bytes) -> Node:
        """Raises Invalid: `node_malformed`, `node_not_canonical`, `cbor_malformed`, `too_large`."""
        parts = cbor.decode_lenient(encoded, NODE_BYTES_MAX)
        if type(parts) is not list or len(parts) not in (3, 4) or type(parts[0]) is not int:
            raise _malformed("it is not an array of 3 or 4")
        if not all(type(part) is bytes for part in parts[1:]):
            raise _malformed("a part is not a byte string")
        if cbor.encode(parts) != encoded:
            raise Invalid(
                "node_not_canonical", "the bytes of a trie node are not its canonical encoding"
            )
        kind, first, second = parts[:3]
        if kind == _BRANCH:
            return self._branch(first, second, parts[3] if len(parts) == 4 else None, ids)
        if len(parts) != 3:
            raise _malformed("only a branch has four parts")
        path, is_leaf = unpack_path(first)
        if kind == _LEAF and is_leaf:
            return Leaf(path, second, ids)
        if kind == _EXTENSION and not is_leaf and path and len(second) == self.link_bytes:
            return Extension(path, second + ids[:ID_BYTES])
        raise _malformed("its kind and its path or link disagree")

    def _branch(self, bits: bytes, links: bytes, value: bytes | None, ids: bytes) -> Branch:
        bitmap, width = int.from_bytes(bits, "big"), self.link_bytes
        occupied = _slots(bitmap) if len(bits) == 2 else ()
        if not occupied or len(links) != width * len(occupied):
            raise _malformed("a branch's bitmap and links disagree")
        children: list[bytes | None] = [None] * SLOTS
        at = id_at = 0
        for slot in occupied:
            children[slot] = links[at : at + width] + ids[id_at : id_at + ID_BYTES]
            at, id_at = at + width, id_at + ID_BYTES
        return Branch(tuple(children), value)

    def split(self, stored: bytes) -> tuple[bytes, bytes]:
        kind = stored[1]
        if kind == _LEAF:
            _, cut = _bytes_at(stored, _bytes_at(stored, len(_LEAF_HEAD))[1])
        elif kind == _BRANCH:
            count = (stored[_BITMAP_AT] << 8 | stored[_BITMAP_AT + 1]).bit_count()
            cut = len(stored) - ID_BYTES * count
        else:
            cut = len(stored) - ID_BYTES
        return stored[:cut], stored[cut:]

    def link(self, encoded: bytes) -> bytes:
        """With sums, raises Invalid: `sum_overflow`, `leaf_unweighed`, and as `decode`.

        This does not check the whole encoding. `decode` must accept a node that somebody else sent.
        """
        digest = hashlib.sha256(encoded).digest()
        return digest + self._sums_of(encoded) if self.sums else digest

    def branch_link(self, stored: bytes, links_at: int, ids_at: int) -> bytes:
        """The link of a stored branch with this `layout`."""
        encoded = stored[:ids_at]
        count, rest = divmod(ids_at - links_at, self.link_bytes)
        if not self.sums or rest or stored[0] != _BRANCH_HEAD[0]:
            return self.link(encoded)
        return hashlib.sha256(encoded).digest() + add_links(stored, links_at, count, self.sums)

    def _sums_of(self, encoded: bytes) -> bytes:
        if encoded.startswith(_LEAF_HEAD):
            start, _ = _bytes_at(encoded, _bytes_at(encoded, len(_LEAF_HEAD))[1])
            return record_sums(encoded[start:], self.sums)
        if encoded.startswith(_BRANCH_HEAD) and len(encoded) > _LINKS_AT + 3:
            start = _links_start(encoded)
            count = (encoded[_BITMAP_AT] << 8 | encoded[_BITMAP_AT + 1]).bit_count()
            if len(encoded) == start + count * self.link_bytes:
                return add_links(encoded, start, count, self.sums)
        node = self.decode(encoded, b"")
        if isinstance(node, Extension):
            return node.child[HASH_BYTES:]
        assert isinstance(node, Branch)
        rows = [self.totals(child) for child in node.children if child is not None]
        if node.value is not None:
            rows.append(self.weigh(node.value))
        return pack_sums(sum(column) for column in zip(*rows, strict=True))

    def weigh(self, value: bytes) -> tuple[int, ...]:
        """The sums of a record. Raises Invalid(`leaf_unweighed`)."""
        return unpack_sums(record_sums(value, self.sums))

    def has_sum(self, link: bytes, which: int) -> bool:
        """Whether the sum number `which` of a link is not 0."""
        at = HASH_BYTES + SUM_BYTES * which
        return link[at : at + SUM_BYTES] != _NO_SUM

    def totals(self, link: bytes | None) -> tuple[int, ...]:
        return (0,) * self.sums if link is None else unpack_sums(link[HASH_BYTES : self.link_bytes])

    def root_hash(self, link: bytes | None) -> Hash:
        if link is None:
            link = sha256(cbor.encode(None)) + bytes(SUM_BYTES * self.sums)
        return sha256(cbor.encode((_ROOT, link))) if self.sums else Hash(link)

    def revalue(self, stored: bytes, key: bytes, value: bytes | None) -> tuple[bytes, bytes] | None:
        """Stored form and link of a leaf with a new value. None if it is not the leaf of `key`.

        Raises Invalid: `value_too_large`, `leaf_unweighed`.
        """
        if stored[1] != _LEAF or value is None or not key:
            return None
        at = _end_of_bytes(stored, len(_LEAF_HEAD))
        # A key has only one path. So the leaf keeps the part of it that it contains.
        if stored[_end_of_bytes(stored, at) :] != key:
            return None
        _check_size(value)
        encoded = stored[:at] + cbor.encode_bytes(value)
        link = hashlib.sha256(encoded).digest()
        return encoded + key, link + record_sums(value, self.sums) if self.sums else link

    def is_branch(self, stored: bytes) -> bool:
        return stored[1] == _BRANCH

    def is_leaf(self, stored: bytes) -> bool:
        return stored[1] == _LEAF

    def key(self, stored: bytes) -> bytes:
        return stored[_end_of_bytes(stored, _end_of_bytes(stored, len(_LEAF_HEAD))) :]

    def child(self, stored: bytes, slot: int) -> bytes | None:
        bitmap = stored[_BITMAP_AT] << 8 | stored[_BITMAP_AT + 1]
        if not bitmap >> slot & 1:
            return None
        index = (bitmap & ((1 << slot) - 1)).bit_count()
        width = self.link_bytes
        at = _links_start(stored) + width * index
        id_at = len(stored) - ID_BYTES * (bitmap.bit_count() - index)
        return stored[at : at + width] + stored[id_at : id_at + ID_BYTES]

    def children(self, stored: bytes) -> list[tuple[int, bytes]]:
        bitmap = stored[_BITMAP_AT] << 8 | stored[_BITMAP_AT + 1]
        at, width = _links_start(stored), self.link_bytes
        id_at = len(stored) - ID_BYTES * bitmap.bit_count()
        found = []
        for slot in _slots(bitmap):
            found.append((slot, stored[at : at + width] + stored[id_at : id_at + ID_BYTES]))
            at, id_at = at + width, id_at + ID_BYTES
        return found

    def widths(self, stored: bytes, which: int) -> Iterator[tuple[int, int]]:
        """Slot and sum number `which` of each child of a branch."""
        bitmap = stored[_BITMAP_AT] << 8 | stored[_BITMAP_AT + 1]
        slots = _slots(bitmap)
        sums = each_sum(stored, _links_start(stored), len(slots), self.sums, which)
        return zip(slots, sums, strict=True)

    def layout(self, stored: bytes) -> tuple[int, int, int]:
        """The bitmap of a branch, and where its links and its ids begin."""
        bitmap = stored[_BITMAP_AT] << 8 | stored[_BITMAP_AT + 1]
        return bitmap, _links_start(stored), len(stored) - ID_BYTES * bitmap.bit_count()


_LOW_SLOTS: Final = [tuple(bit for bit in range(8) if byte >> bit & 1) for byte in range(256)]
_HIGH_SLOTS: Final = [tuple(8 + slot for slot in slots) for slots in _LOW_SLOTS]


def _slots(bitmap: int) -> tuple[int, ...]:
    return _LOW_SLOTS[bitmap & 0xFF] + _HIGH_SLOTS[bitmap >> 8]


def _links_start(stored: bytes) -> int:
    # The CBOR head of the links is 0x58 and one byte for the length, or 0x59 and two bytes. A link
    # has at least 32 bytes, so there are no shorter heads. Two bytes are enough for 16 links.
    return _LINKS_AT + (2 if stored[_LINKS_AT] == 0x58 else 3)


def _bytes_at(stored: bytes, at: int) -> tuple[int, int]:
    """Where the content of the CBOR byte string whose head is at `at` begins and ends."""
    short = int.from_bytes(stored[at : at + 1], "big") & 0x1F
    if short < 24:
        return at + 1, at + 1 + short
    start = at + 1 + (1 << (short - 24))
    return start, start + int.from_bytes(stored[at + 1 : start], "big")


def _end_of_bytes(stored: bytes, at: int) -> int:
    """Where the CBOR byte string whose head is at `at` ends."""
    return at + 2 + stored[at + 1] if stored[at] == 0x58 else _bytes_at(stored, at)[1]


def _check_size(value: bytes) -> None:
    if len(value) > VALUE_BYTES_MAX:
        raise Invalid(
            "value_too_large",
            f"the value has {len(value)} bytes, but at most {VALUE_BYTES_MAX} are allowed",
        )


def _malformed(why: str) -> Invalid:
    return Invalid("node_malformed", f"a trie node is malformed: {why}")


STATE_CODEC: Final = NodeCodec()
"""For the state trie, which has no sums."""
PASH_CODEC: Final = NodeCodec(sums=2)
"""For the contribution trie. Its sums are pash and influence, the first items of each record."""


ROOT_KEY: Final = b"\xc1"
"""Key of the record in the root node of the contribution trie. Every proof contains it."""


def state_path(key: bytes) -> bytes:
    """Path of a key in its trie: 31 bytes of sha256(key without its first byte), then this byte.

    So all paths have one length and are spread evenly. The first byte of a key names its table. It
    comes last, so that all records about one address lie together, and people have the same order
    in both tries. A block that pays neighbours changes much fewer nodes.

    The path of ROOT_KEY is empty.
    """
    return b"" if key == ROOT_KEY else hashlib.sha256(key[1:]).digest()[:-1] + key[:1]
