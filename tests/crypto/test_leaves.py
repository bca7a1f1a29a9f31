"""The root over leaves of 1 KiB, whole and in pieces."""

import hashlib

from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.crypto.leaves import LEAF_BYTES, LeafHasher, leaf_root
from p2p_aios.crypto.merkle import merkle_root


def pattern(size: int) -> bytes:
    return hashlib.shake_128(size.to_bytes(4, "big")).digest(size)


@given(st.integers(0, 9 * LEAF_BYTES), st.lists(st.integers(0, 3000), max_size=8))
def test_pieces_of_any_size_have_the_root_of_the_whole(size: int, cuts: list[int]) -> None:
    data, hasher, place = pattern(size), LeafHasher(), 0
    for cut in cuts:
        hasher.update(data[place : place + cut])
        place += cut
    hasher.update(data[place:])
    leaves = [data[at : at + LEAF_BYTES] for at in range(0, size, LEAF_BYTES)]
    assert hasher.digest() == leaf_root(data) == merkle_root(leaves)


def test_the_root_is_not_the_sha256() -> None:
    """So nobody can present one as the other."""
    assert leaf_root(b"x" * 100) != hashlib.sha256(b"x" * 100).digest()
