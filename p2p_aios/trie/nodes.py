"""Nodes of a Merkle Patricia trie with 16 children per branch, their paths, and their codec.

A trie is identified by the *reference* of its root, or None if it is empty. A reference is

    link || append id (8 bytes)

The link is the part that the parent's encoding contains: the hash of the child, and its sums if the
codec has any. The append id names the node in the store and is not hashed. Ethereum embeds small
nodes in their parents. Such an *inline* node is shorter than a hash. Its link and its reference are
its own encoding, and it has no id.

Structure: Ethereum's Yellow Paper, appendix D.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Protocol

from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.units import Hash

SLOTS: Final = 16
HASH_BYTES: Final = 32
ID_BYTES: Final = 8
PATH_BYTES_MAX: Final = 128
"""Longest path. This limits recursion and proofs. The tries of AIOS use paths of 32 bytes."""
Read = Callable[[bytes], bytes | None]
"""Function that reads a stored node by its append id."""


@dataclass(frozen=True, slots=True)
class Branch:
    """A node with up to 16 children, and the value of the path that ends here, if any."""

    children: tuple[bytes | None, ...]
    """16 references or None, one for each nibble."""
    value: bytes | None


@dataclass(frozen=True, slots=True)
class Extension:
    """A part of a path without a branch."""

    path: bytes
    """At least one nibble, each in its own byte."""
    child: bytes
    """Reference of the branch at its end."""


@dataclass(frozen=True, slots=True)
class Leaf:
    """The end of a path, and its value."""

    path: bytes
    """Nibbles, each in its own byte."""
    value: bytes
    key: bytes = b""
    """The key whose hash is the whole path, where it is known. It is stored, but not hashed."""


Node = Branch | Extension | Leaf


class Codec(Protocol):
    """Encodes nodes and calculates links.

    The store keeps encoding || ids of each node, and encoding || key of each leaf.
    """

    def encode(self, node: Node) -> tuple[bytes, bytes]:
        """The encoding, and the ids of the children that are not inline, in the order of slots.

        A leaf has no children. It returns its key instead of the ids.
        """

    def decode(self, encoded: bytes, ids: bytes) -> Node:
        """Inverse of `encode`. Raises Invalid for everything that `encode` does not write.

        Additional ids are ignored. A child without an id is represented by its link.
        """

    def split(self, stored: bytes) -> tuple[bytes, bytes]:
        """Encoding and ids of a stored node."""

    def link(self, encoded: bytes) -> bytes:
        """The link of a node."""

    def root_hash(self, link: bytes | None) -> Hash:
        """The root hash of a trie. `link` is None if the trie is empty."""

    def totals(self, link: bytes | None) -> tuple[int, ...]:
        """The sums in a link."""

    def is_branch(self, stored: bytes) -> bool: ...

    def is_leaf(self, stored: bytes) -> bool: ...

    def key(self, stored: bytes) -> bytes:
        """The key that a stored leaf remembers."""

    def child(self, stored: bytes, slot: int) -> bytes | None:
        """Reference of the child in a slot of a branch."""

    def children(self, stored: bytes) -> list[tuple[int, bytes]]:
        """Slot and reference of each child of a branch, in ascending order."""


def root_hash(codec: Codec, root: bytes | None) -> Hash:
    """The root hash of the trie with the reference `root`."""
    return codec.root_hash(None if root is None else link_of(root))


def link_of(reference: bytes) -> bytes:
    return reference if is_inline(reference) else reference[:-ID_BYTES]


def is_inline(reference: bytes) -> bool:
    """Whether a reference or link is an inline node."""
    return len(reference) < HASH_BYTES


def load(read: Read, reference: bytes) -> bytes:
    """Stored form of the node; raises Corrupt(`trie_node_missing`)."""
    return reference if len(reference) < HASH_BYTES else load_id(read, reference[-ID_BYTES:])


def load_id(read: Read, node_id: bytes) -> bytes:
    """Stored form of the node; raises Corrupt(`trie_node_missing`)."""
    stored = read(node_id)
    if stored is None:
        raise Corrupt("trie_node_missing", f"the trie node {node_id.hex()} is missing")
    return stored


def open_node(codec: Codec, stored: bytes) -> Node:
    """Decode a stored node. Raises Corrupt(`trie_node_damaged`)."""
    try:
        return codec.decode(*codec.split(stored))
    except Invalid as error:
        raise Corrupt("trie_node_damaged", error.message) from None


_DIGITS: Final = b"0123456789abcdef"
_TO_NIBBLES: Final = bytes.maketrans(_DIGITS, bytes(range(SLOTS)))
_TO_DIGITS: Final = bytes.maketrans(bytes(range(SLOTS)), _DIGITS)


def nibbles_of(path: bytes) -> bytes:
    """Split each byte into two nibbles, the high one first."""
    return path.hex().encode().translate(_TO_NIBBLES)


def bytes_of(nibbles: bytes) -> bytes:
    """Inverse of `nibbles_of`, for an even number of nibbles."""
    return bytes.fromhex(nibbles.translate(_TO_DIGITS).decode())


def pack_path(nibbles: bytes, is_leaf: bool) -> bytes:
    """The path in the hex-prefix encoding of Ethereum's Yellow Paper, appendix C."""
    flag = 2 if is_leaf else 0
    head = bytes((flag + 1,)) if len(nibbles) & 1 else bytes((flag, 0))
    return bytes_of(head + nibbles)


def unpack_path(packed: bytes) -> tuple[bytes, bool]:
    """Nibbles, and whether they belong to a leaf. Raises Invalid(`node_malformed`)."""
    nibbles = nibbles_of(packed)
    if not nibbles or nibbles[0] > 3 or not (nibbles[0] & 1 or nibbles[1] == 0):
        raise Invalid("node_malformed", "the prefix of a path is wrong")
    return nibbles[2 - (nibbles[0] & 1) :], nibbles[0] >= 2
