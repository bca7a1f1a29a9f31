"""Merkle lists: one root over an ordered list of byte strings (RFC 6962 §2.1).

The transactions and the receipts of a block are such lists. Leaves and inner nodes have different
prefixes when they are hashed, so that nobody can present one as the other.
"""

import hashlib
from collections.abc import Sequence

from p2p_aios.errors import invariant
from p2p_aios.units import Hash


def _leaf(data: bytes) -> bytes:
    return hashlib.sha256(b"\x00" + data).digest()


def _parent(left: bytes, right: bytes) -> bytes:
    return hashlib.sha256(b"\x01" + left + right).digest()


def merkle_root(leaves: Sequence[bytes]) -> Hash:
    """Root of the list. The root of an empty list is the sha256 of no bytes."""
    return merkle_root_of([Hash(_leaf(leaf)) for leaf in leaves])


def merkle_root_of(leaf_hashes: Sequence[Hash]) -> Hash:
    """The same as `merkle_root`, with the hashes of the leaves."""
    if not leaf_hashes:
        return Hash(hashlib.sha256(b"").digest())
    level: Sequence[bytes] = leaf_hashes
    while len(level) > 1:
        level = _next_level(level)
    return Hash(level[0])


def _next_level(level: Sequence[bytes]) -> list[bytes]:
    # If the number of nodes is odd, the last one moves up unchanged. The result is the same as
    # with the split at the largest power of two in RFC 6962.
    sha256, nodes = hashlib.sha256, iter(level)
    pairs = zip(nodes, nodes, strict=False)
    above = [sha256(b"\x01" + left + right).digest() for left, right in pairs]
    if len(level) % 2:
        above.append(level[-1])
    return above


def merkle_proof(leaves: Sequence[bytes], index: int) -> tuple[Hash, ...]:
    """Proof for the leaf at `index`: the sibling hashes on the way to the root."""
    return merkle_proof_of([Hash(_leaf(leaf)) for leaf in leaves], index)


def merkle_proof_of(leaf_hashes: Sequence[Hash], index: int) -> tuple[Hash, ...]:
    """The same as `merkle_proof`, with the hashes of the leaves."""
    invariant(0 <= index < len(leaf_hashes), "the index belongs to a leaf")
    level: Sequence[bytes] = leaf_hashes
    path: list[Hash] = []
    while len(level) > 1:
        sibling = index ^ 1
        if sibling < len(level):
            path.append(Hash(level[sibling]))
        level, index = _next_level(level), index // 2
    return tuple(path)


def is_in_merkle(root: Hash, leaf: bytes, index: int, count: int, path: Sequence[Hash]) -> bool:
    """Whether `path` proves that `leaf` has the number `index` among the `count` leaves of `root`.

    The root does not contain the count. If the count comes from the sender of the proof, the proof
    only shows that the leaf is in the list, not its index.
    """
    return is_hash_in_merkle(root, Hash(_leaf(leaf)), index, count, path)


def is_hash_in_merkle(
    root: Hash, leaf_hash: Hash, index: int, count: int, path: Sequence[Hash]
) -> bool:
    """The same as `is_in_merkle`, with the hash of the leaf."""
    if not 0 <= index < count:
        return False
    node, siblings = bytes(leaf_hash), list(path)
    while count > 1:
        if index % 2 or index + 1 < count:
            if not siblings:
                return False
            sibling = siblings.pop(0)
            node = _parent(sibling, node) if index % 2 else _parent(node, sibling)
        index, count = index // 2, (count + 1) // 2
    return not siblings and node == root
