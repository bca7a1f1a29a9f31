"""Writes and reads a trie at paths that a test chooses."""

from collections.abc import Iterator, Mapping

from p2p_aios.trie.bulk import Change, _apply
from p2p_aios.trie.lookup import walk
from p2p_aios.trie.nodes import Branch, Codec, Leaf, Read, bytes_of, nibbles_of
from p2p_aios.trie.sums import SUM_BYTES

SUM_MAX = 2 ** (8 * SUM_BYTES) - 1


def update(
    codec: Codec, read: Read, root: bytes | None, values: Mapping[bytes, bytes | None], next_id: int
) -> Change:
    """As `bulk.update_records`, by paths."""
    entries = [(nibbles_of(path), values[path], b"") for path in sorted(values)]
    return _apply(codec, read, root, entries, next_id)


def items(codec: Codec, read: Read, root: bytes | None) -> Iterator[tuple[bytes, bytes]]:
    """(path, value) of all items, in ascending order of the path."""
    for nibbles, node, _ in walk(codec, read, root):
        if isinstance(node, Leaf):
            yield bytes_of(nibbles + node.path), node.value
        elif isinstance(node, Branch) and node.value is not None:
            yield bytes_of(nibbles), node.value
