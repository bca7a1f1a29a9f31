"""Reads a trie: one path, all leaves, or all nodes."""

from collections.abc import Callable, Iterator

from p2p_aios.errors import Corrupt
from p2p_aios.trie.nodes import (
    ID_BYTES,
    Branch,
    Codec,
    Extension,
    Leaf,
    Node,
    Read,
    is_inline,
    link_of,
    load,
    nibbles_of,
    open_node,
)

Step = tuple[bytes | None, int, bytes | None]
"""(reference of the next node or None, its depth in nibbles, value found or None)."""


def lookup(codec: Codec, read: Read, root: bytes | None, path: bytes) -> bytes | None:
    """Value at `path`, or None. Raises Corrupt if a node is missing."""
    key, depth, value = nibbles_of(path), 0, None
    while root is not None:
        root, depth, value = descend(codec, load(read, root), key, depth)
    return value


def descend(codec: Codec, stored: bytes, key: bytes, depth: int) -> Step:
    """One step from a stored node towards `key`. A branch is not decoded."""
    if depth < len(key) and codec.is_branch(stored):
        return codec.child(stored, key[depth]), depth + 1, None
    return follow(open_node(codec, stored), key, depth)


def follow(node: Node, key: bytes, depth: int) -> Step:
    """One step from a decoded node towards `key` (nibbles). `depth` is the depth of the node."""
    if isinstance(node, Branch):
        if depth == len(key):
            return None, depth, node.value
        return node.children[key[depth]], depth + 1, None
    if isinstance(node, Leaf):
        return None, depth, node.value if key[depth:] == node.path else None
    end = depth + len(node.path)
    return (node.child, end, None) if key[depth:end] == node.path else (None, depth, None)


def walk(
    codec: Codec, read: Read, root: bytes | None, *, checked: bool = False
) -> Iterator[tuple[bytes, Node, bytes | None]]:
    """(path in nibbles, node, append id or None if inline) of all nodes, parents first.

    With `checked`, each link is calculated again. Raises Corrupt(`trie_node_damaged`) if one is
    wrong.
    """
    pending = [] if root is None else [(b"", root)]
    while pending:
        nibbles, reference = pending.pop()
        stored = load(read, reference)
        if checked and codec.link(codec.split(stored)[0]) != link_of(reference):
            raise Corrupt("trie_node_damaged", f"the node at {nibbles.hex()} has changed")
        node = open_node(codec, stored)
        yield nibbles, node, None if is_inline(reference) else reference[-ID_BYTES:]
        pending += reversed(list(below(nibbles, node)))


def leaves(
    codec: Codec, read: Read, root: bytes | None, first: bytes = b""
) -> Iterator[tuple[bytes, Leaf]]:
    """(path in nibbles, leaf) of all leaves from path `first` (nibbles) on, in ascending order."""
    pending = subtrees_from(codec, read, root, first)
    while pending:
        prefix, reference = pending.pop()
        node = open_node(codec, load(read, reference))
        if isinstance(node, Leaf):
            yield prefix + node.path, node
        else:
            pending += reversed(list(below(prefix, node)))


def leaf_keys(
    codec: Codec,
    read: Read,
    root: bytes | None,
    first: bytes = b"",
    is_wanted: Callable[[bytes], bool] = lambda _: True,
) -> Iterator[bytes]:
    """Keys of the same leaves. This is much faster than `leaves`, because it decodes hardly any.

    is_wanted: called with the reference of each subtree. If it returns False, the subtree is
    skipped.
    """
    pending = [reference for _, reference in subtrees_from(codec, read, root, first)]
    while pending:
        reference = pending.pop()
        if not is_wanted(reference):
            continue
        stored = load(read, reference)
        if codec.is_branch(stored):
            pending += [child for _, child in reversed(codec.children(stored))]
        elif codec.is_leaf(stored):
            yield codec.key(stored)
        else:
            pending += [child for _, child in below(b"", open_node(codec, stored))]


def subtrees_from(
    codec: Codec, read: Read, root: bytes | None, first: bytes
) -> list[tuple[bytes, bytes]]:
    """(prefix of the path in nibbles, reference) of the largest subtrees that contain exactly the
    leaves from path `first` on, in descending order."""
    later: list[tuple[bytes, bytes]] = []
    prefix, reference = b"", root
    while reference is not None:
        if first <= prefix:
            return [*later, (prefix, reference)]
        node = open_node(codec, load(read, reference))
        if isinstance(node, Leaf):
            return [*later, (prefix, reference)] if first <= prefix + node.path else later
        inside, reference = list(below(prefix, node)), None
        for path, child in reversed(inside):
            if first.startswith(path):
                prefix, reference = path, child
            elif path > first:
                later.append((path, child))
    return later


def below(prefix: bytes, node: Node) -> Iterator[tuple[bytes, bytes]]:
    """(prefix, reference or link) of each subtree below a node, in ascending order."""
    if isinstance(node, Extension):
        yield prefix + node.path, node.child
    elif isinstance(node, Branch):
        for slot, child in enumerate(node.children):
            if child is not None:
                yield prefix + bytes((slot,)), child
