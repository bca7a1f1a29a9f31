"""Changes the structure of a trie: leaves come and go, and branches appear or collapse.

This works with every codec. `trie.bulk` describes updates, and has a faster way for the common case
that existing leaves get new values.
"""

from collections.abc import Sequence

from p2p_aios.trie.nodes import (
    HASH_BYTES,
    ID_BYTES,
    SLOTS,
    Branch,
    Codec,
    Extension,
    Leaf,
    Node,
    Read,
    load_id,
    open_node,
)

LeafChange = tuple[bytes, bytes | None, bytes]
"""(path in nibbles, value, or None to delete, key to store in the leaf)."""
Living = tuple[bytes, bytes, bytes]
"""An entry that is not deleted."""
Entries = Sequence[LeafChange]
"""Entries in ascending order of the path."""
Move = tuple[int, bytes | None]
"""A changed child of a branch: its slot, and the new reference."""


class Restructuring:
    """One batch. All methods take and return references. None means an empty subtree."""

    __slots__ = ("codec", "next_id", "nodes", "read", "stale")

    def __init__(self, codec: Codec, read: Read, next_id: int) -> None:
        self.codec = codec
        self.read = read
        self.next_id = next_id
        self.nodes: dict[bytes, bytes] = {}
        self.stale: list[bytes] = []

    def subtree(
        self, reference: bytes | None, entries: Entries, low: int, high: int, depth: int
    ) -> bytes | None:
        """Apply entries[low:high], which share their first `depth` nibbles with the subtree."""
        if reference is None:
            return self.build(living(entries, low, high), depth)
        stored = self.load(reference)
        apply = self.branch if self.codec.is_branch(stored) else self.unbranched
        return apply(reference, stored, entries, low, high, depth)

    def unbranched(
        self, reference: bytes, stored: bytes, entries: Entries, low: int, high: int, depth: int
    ) -> bytes | None:
        """Apply entries to a stored leaf or extension."""
        node = open_node(self.codec, stored)
        if isinstance(node, Leaf):
            return self.leaf(reference, node, entries, low, high, depth)
        assert isinstance(node, Extension)
        return self.extension(reference, node, entries, low, high, depth)

    def branch(
        self, reference: bytes, stored: bytes, entries: Entries, low: int, high: int, depth: int
    ) -> bytes | None:
        ends_here = len(entries[low][0]) == depth
        first = low
        low += ends_here
        changes: list[Move] = []
        while low < high:
            slot, end = entries[low][0][depth], end_of_slot(entries, low, high, depth)
            old = self.codec.child(stored, slot)
            new = self.subtree(old, entries, low, end, depth + 1)
            if new != old:
                changes.append((slot, new))
            low = end
        return self.rebuild(reference, stored, changes, entries[first] if ends_here else None)

    def rebuild(
        self,
        reference: bytes,
        stored: bytes,
        changes: Sequence[Move],
        ending: LeafChange | None,
    ) -> bytes | None:
        """Change the value and children of a branch. It may become another kind of node."""
        node = open_node(self.codec, stored)
        assert isinstance(node, Branch)
        value = node.value if ending is None else ending[1]
        if not changes and value == node.value:
            return reference
        self.drop(reference)
        children = list(node.children)
        for slot, child in changes:
            children[slot] = child
        present = [(slot, child) for slot, child in enumerate(children) if child is not None]
        if len(present) + (value is not None) > 1:
            return self.write(Branch(tuple(children), value))
        if value is not None:
            return self.write(Leaf(b"", value, b"" if ending is None else ending[2]))
        if not present:
            return None
        slot, last = present[0]
        return self.join(bytes((slot,)), last)

    def leaf(
        self, reference: bytes, node: Leaf, entries: Entries, low: int, high: int, depth: int
    ) -> bytes | None:
        """Apply entries to a leaf: it is deleted, changed, or replaced by a branch."""
        old = entries[low][0][:depth] + node.path, node.value, node.key
        merged = living(entries, low, high)
        if all(entries[index][0] != old[0] for index in range(low, high)):
            merged.append(old)
            merged.sort()
        if merged == [old]:
            return reference
        self.drop(reference)
        return self.build(merged, depth)

    def extension(
        self, reference: bytes, node: Extension, entries: Entries, low: int, high: int, depth: int
    ) -> bytes | None:
        end = depth + len(node.path)
        if entries[low][0][depth:end] == node.path == entries[high - 1][0][depth:end]:
            child = self.subtree(node.child, entries, low, high, end)
            if child == node.child:
                return reference
            self.drop(reference)
            return self.join(node.path, child)
        # Deleting a missing path must not change the structure.
        real = [e for e in entries[low:high] if e[1] is not None or e[0][depth:end] == node.path]
        if not real:
            return reference
        if all(path[depth:end] == node.path for path, _, _ in real):
            return self.extension(reference, node, real, 0, len(real), depth)
        return self.fork(reference, node, real, depth)

    def fork(self, reference: bytes, node: Extension, entries: Entries, depth: int) -> bytes | None:
        """Split an extension where the paths of entries leave it, and apply the entries there."""
        self.drop(reference)
        shared = min(
            _common(node.path, entries[0][0][depth:]), _common(node.path, entries[-1][0][depth:])
        )
        tail = node.path[shared + 1 :]
        children: list[bytes | None] = [None] * SLOTS
        slot = node.path[shared]
        children[slot] = self.write(Extension(tail, node.child)) if tail else node.child
        # A branch with one child is not allowed. It exists only until the entries are applied.
        forked = self.write(Branch(tuple(children), None))
        grown = self.subtree(forked, entries, 0, len(entries), depth + shared)
        return self.join(node.path[:shared], grown)

    def join(self, prefix: bytes, reference: bytes | None) -> bytes | None:
        """The subtree `reference` with `prefix` before its path."""
        if reference is None or not prefix:
            return reference
        node = open_node(self.codec, self.load(reference))
        if isinstance(node, Branch):
            return self.write(Extension(prefix, reference))
        self.drop(reference)
        if isinstance(node, Leaf):
            return self.write(Leaf(prefix + node.path, node.value, node.key))
        assert isinstance(node, Extension)
        return self.write(Extension(prefix + node.path, node.child))

    def build(self, entries: Sequence[Living], depth: int) -> bytes | None:
        """A new subtree of entries that share their first `depth` nibbles."""
        if not entries:
            return None
        first, value, key = entries[0]
        if len(entries) == 1:
            return self.write(Leaf(first[depth:], value, key))
        fork = depth + _common(first[depth:], entries[-1][0][depth:])
        children: list[bytes | None] = [None] * SLOTS
        ending = value if len(first) == fork else None
        low = 0 if ending is None else 1
        while low < len(entries):
            slot = entries[low][0][fork]
            end = low + 1
            while end < len(entries) and entries[end][0][fork] == slot:
                end += 1
            children[slot] = self.build(entries[low:end], fork + 1)
            low = end
        branch = self.write(Branch(tuple(children), ending))
        return self.write(Extension(first[depth:fork], branch)) if fork > depth else branch

    def write(self, node: Node) -> bytes:
        encoded, ids = self.codec.encode(node)
        return self.put(encoded + ids, self.codec.link(encoded))

    def put(self, stored: bytes, link: bytes) -> bytes:
        if len(link) < HASH_BYTES:
            return link
        node_id = self.next_id.to_bytes(ID_BYTES, "big")
        self.next_id += 1
        self.nodes[node_id] = stored
        return link + node_id

    def drop(self, reference: bytes) -> None:
        """Mark a node as no longer part of the trie."""
        if len(reference) < HASH_BYTES:
            return
        node_id = reference[-ID_BYTES:]
        if self.nodes.pop(node_id, None) is None:
            self.stale.append(node_id)

    def load(self, reference: bytes) -> bytes:
        if len(reference) < HASH_BYTES:
            return reference
        node_id = reference[-ID_BYTES:]
        return self.nodes.get(node_id) or load_id(self.read, node_id)


def living(entries: Entries, low: int, high: int) -> list[Living]:
    return [(path, value, key) for path, value, key in entries[low:high] if value is not None]


def end_of_slot(entries: Entries, low: int, high: int, depth: int) -> int:
    """Where the entries end that take the same way as entries[low] after `depth` nibbles."""
    slot = entries[low][0][depth]
    if entries[high - 1][0][depth] == slot:
        return high
    end = low + 1
    while entries[end][0][depth] == slot:
        end += 1
    return end


def _common(a: bytes, b: bytes) -> int:
    """Length of the common prefix."""
    for index, (left, right) in enumerate(zip(a, b, strict=False)):
        if left != right:
            return index
    return min(len(a), len(b))
