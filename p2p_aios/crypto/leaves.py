"""Hashes bytes as a Merkle list of leaves of 1 KiB (RFC 6962 §2.1).

Whoever knows the root can check one leaf without the rest: see `types.possession`. The last leaf
may be shorter.
"""

import hashlib
from typing import Final, cast

from p2p_aios.crypto.merkle import merkle_root_of
from p2p_aios.units import Hash

LEAF_BYTES: Final = 1024

Bytes = bytes | bytearray | memoryview


def leaf_hashes(data: Bytes) -> list[Hash]:
    """Hash of each leaf. `data` begins at the beginning of a leaf."""
    sha256, view = hashlib.sha256, memoryview(data)
    found = [
        sha256(b"\x00" + view[start : start + LEAF_BYTES]).digest()
        for start in range(0, len(view), LEAF_BYTES)
    ]
    # Not `Hash` for each, because there are a million leaves in one GB.
    return cast(list[Hash], found)


def leaf_root(data: Bytes) -> Hash:
    """Root over the leaves of `data`."""
    return merkle_root_of(leaf_hashes(data))


class LeafHasher:
    """Calculates the root of bytes that arrive in pieces. Has the interface of `hashlib`."""

    def __init__(self) -> None:
        self._hashes: list[Hash] = []
        self._rest = b""
        """Beginning of the next leaf."""

    def update(self, data: Bytes) -> None:
        gathered = self._rest + bytes(data)
        whole = len(gathered) - len(gathered) % LEAF_BYTES
        self._hashes += leaf_hashes(memoryview(gathered)[:whole])
        self._rest = gathered[whole:]

    def digest(self) -> bytes:
        return merkle_root_of([*self._hashes, *leaf_hashes(self._rest)])
