"""Updates many keys at once. Each changed node is encoded and hashed only once.

The batch is sorted. So the keys below a node are one slice of the batch, and the recursion passes
the limits of the slice instead of copies. If only references to children change, they are replaced
in the encoded bytes of the branch. A node is decoded only if the structure changes
(`trie.restructuring`). If a node is written and then merged into another one in the same batch, its
id stays unused.

The root depends only on the content of the trie, not on the order of updates or on their batches.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from p2p_aios.trie.codec import NodeCodec, state_path
from p2p_aios.trie.nodes import ID_BYTES, Codec, Read, link_of, load_id, nibbles_of
from p2p_aios.trie.restructuring import Entries, Living, Move, Restructuring, end_of_slot, living


@dataclass(frozen=True, slots=True)
class Change:
    """Result of an update. The caller stores it."""

    root: bytes | None
    """Reference of the new root."""
    nodes: dict[bytes, bytes]
    """New nodes by append id, in ascending order."""
    stale: list[bytes]
    """Ids of the nodes that are no longer part of the trie."""
    next_id: int
    """First unused id."""


def update_records(
    codec: Codec,
    read: Read,
    root: bytes | None,
    records: Mapping[bytes, bytes | None],
    next_id: int,
) -> Change:
    """Set each key of `records` to its value, or delete the key if the value is None.

    Each lies at its `state_path`, and its leaf remembers the key. So ranges of the trie can name
    the keys of what they hold (`trie.ranges`). It is no error to delete a missing key or to write
    an equal value. Raises Invalid (the errors of the codec), and Corrupt if a node is missing.
    """
    entries = [(nibbles_of(state_path(key)), value, key) for key, value in records.items()]
    entries.sort()
    return _apply(codec, read, root, entries, next_id)


def build_link(codec: Codec, entries: Sequence[Living], depth: int) -> bytes | None:
    """Link of the subtree that holds exactly `entries`, which share their first `depth` nibbles."""
    reference = Restructuring(codec, lambda _: None, 0).build(entries, depth)
    return None if reference is None else link_of(reference)


def _apply(codec: Codec, read: Read, root: bytes | None, entries: Entries, next_id: int) -> Change:
    way = _Splicing if isinstance(codec, NodeCodec) else Restructuring
    work = way(codec, read, next_id)
    if entries:
        root = work.subtree(root, entries, 0, len(entries), 0)
    return Change(root, work.nodes, work.stale, work.next_id)


class _Splicing(Restructuring):
    """Changes links and ids in the stored bytes of branches, instead of opening them."""

    __slots__ = ()
    codec: NodeCodec

    def branch(
        self, reference: bytes, stored: bytes, entries: Entries, low: int, high: int, depth: int
    ) -> bytes | None:
        if len(entries[low][0]) == depth:
            return super().branch(reference, stored, entries, low, high, depth)
        codec, width, spliced = self.codec, self.codec.link_bytes, bytearray(stored)
        bitmap, links_at, ids_at = codec.layout(stored)
        nodes, read, revalue = self.nodes, self.read, codec.revalue
        moves: list[Move] = []
        while low < high:
            path, value, key = entries[low]
            slot, end = path[depth], low + 1
            if end < high and entries[end][0][depth] == slot:
                end = end_of_slot(entries, low, high, depth)
            if not bitmap >> slot & 1:
                new = self.build(living(entries, low, end), depth + 1)
                if new is not None:
                    moves.append((slot, new))
                low = end
                continue
            index = (bitmap & ((1 << slot) - 1)).bit_count()
            at, id_at = links_at + width * index, ids_at + ID_BYTES * index
            node_id = stored[id_at : id_at + ID_BYTES]
            child = nodes.get(node_id) or load_id(read, node_id)
            is_branch = codec.is_branch(child)
            # The most frequent change by far: a leaf gets a new value.
            leaf = revalue(child, key, value) if end == low + 1 and not is_branch else None
            if leaf is not None:
                changed, spliced[at : at + width] = leaf
                spliced[id_at : id_at + ID_BYTES] = self.exchange(node_id, changed)
            else:
                apply = self.branch if is_branch else self.unbranched
                new = apply(stored[at : at + width] + node_id, child, entries, low, end, depth + 1)
                if new is None:
                    moves.append((slot, None))
                else:
                    spliced[at : at + width] = new[:width]
                    spliced[id_at : id_at + ID_BYTES] = new[width:]
            low = end
        changed = bytes(spliced)
        if moves:
            return self.rebuild(reference, changed, moves, None)
        if changed == stored:
            return reference
        link = codec.branch_link(changed, links_at, ids_at)
        return link + self.exchange(reference[width:], changed)

    def exchange(self, node_id: bytes, changed: bytes) -> bytes:
        """Store the new form of a node. Returns its new id."""
        if self.nodes.pop(node_id, None) is None:
            self.stale.append(node_id)
        new_id = self.next_id.to_bytes(ID_BYTES, "big")
        self.next_id += 1
        self.nodes[new_id] = changed
        return new_id
