"""The two tries of the chain: which record lies in which, and the roots of both.

Each record of the state lies in one of them. Its key decides:

    0xc0 to 0xcf        the contribution trie, whose nodes also carry sums: `Header.pash_root`
    all others          the state trie: `Header.state_root`

So rules write contributions like other records, and a block that changes none does no work for
them. Both tries share the store of nodes and the append ids.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.trie.bulk import update_records
from p2p_aios.trie.codec import PASH_CODEC, STATE_CODEC, NodeCodec, state_path
from p2p_aios.trie.nodes import Read, root_hash
from p2p_aios.trie.proof import verify_proof
from p2p_aios.types.block import Header
from p2p_aios.units import Hash

REFERENCE_BYTES_MAX: Final = 128
"""Longest reference of a root: hash, sums and append id."""

_WEIGHED: Final = 0xC
"""First half of the first byte of a key in the contribution trie."""

Reference = Annotated[bytes, Size(1, REFERENCE_BYTES_MAX)]


def is_weighed(key: bytes) -> bool:
    """Whether the record at this key lies in the contribution trie."""
    return key[0] >> 4 == _WEIGHED


def codec_of(key: bytes) -> NodeCodec:
    """The codec of the trie with the record at this key."""
    return PASH_CODEC if is_weighed(key) else STATE_CODEC


@dataclass(frozen=True, slots=True)
class Roots:
    """References of the roots of both tries after a block. None means an empty trie."""

    state: Reference | None
    pash: Reference | None

    def of(self, key: bytes) -> bytes | None:
        """The root of the trie with the record at this key."""
        return self.pash if is_weighed(key) else self.state

    def hashes(self) -> tuple[Hash, Hash]:
        """`Header.state_root` and `Header.pash_root`."""
        return root_hash(STATE_CODEC, self.state), root_hash(PASH_CODEC, self.pash)


def verify_record(header: Header, key: bytes, nodes: Sequence[bytes]) -> bytes | None:
    """The proven record at `key` after the block with this header, or None if there is none.

    Raises as `trie.proof.check_proof`.
    """
    root = header.pash_root if is_weighed(key) else header.state_root
    return verify_proof(codec_of(key), root, state_path(key), nodes)


NO_ROOTS: Final = Roots(None, None)


@dataclass(frozen=True, slots=True)
class StateChange:
    """What a block changes in both tries. The caller stores it."""

    roots: Roots
    nodes: dict[bytes, bytes]
    """New nodes by append id."""
    stale: list[bytes]
    """Ids of the nodes that are no longer part of the tries."""
    next_id: int
    """First unused id."""


def update_state(
    read: Read, roots: Roots, writes: Mapping[bytes, bytes | None], next_id: int
) -> StateChange:
    """Set each key to its value, or delete it if the value is None.

    Raises as `update_records`. A record of the contribution trie begins with its sums, otherwise
    Invalid(`leaf_unweighed`).
    """
    weighed: dict[bytes, bytes | None] = {}
    others: dict[bytes, bytes | None] = {}
    for key, value in writes.items():
        (weighed if key[0] >> 4 == _WEIGHED else others)[key] = value
    state = update_records(STATE_CODEC, read, roots.state, others, next_id)
    if not weighed:
        return StateChange(Roots(state.root, roots.pash), state.nodes, state.stale, state.next_id)
    pash = update_records(PASH_CODEC, read, roots.pash, weighed, state.next_id)
    return StateChange(
        Roots(state.root, pash.root),
        state.nodes | pash.nodes,
        state.stale + pash.stale,
        pash.next_id,
    )
