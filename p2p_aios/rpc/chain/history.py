"""Proofs for any height whose trie is still in the store."""

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.store.snapshot import Snapshot
from p2p_aios.store.states import roots_at
from p2p_aios.trie.codec import PASH_CODEC, STATE_CODEC, state_path
from p2p_aios.trie.lookup import lookup
from p2p_aios.trie.proof import prove
from p2p_aios.trie.ranges import FIRST_PATH, prove_range
from p2p_aios.trie.roots import codec_of
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block, Header
from p2p_aios.types.proof import (
    PROOF_HEADERS_MAX,
    RANGE_BYTES_MAX,
    FinalityProof,
    StateProof,
    StateRange,
    StateRecord,
)
from p2p_aios.types.vote import Certificate
from p2p_aios.units import Hash, Height


def prove_state(snapshot: Snapshot, key: bytes, height: Height) -> StateProof:
    """Prove the record at `key` in the state after the block at `height`.

    Raises as `roots_at` and `prove_finality`.
    """
    codec, root = codec_of(key), roots_at(snapshot, height).of(key)
    path = state_path(key)
    value = lookup(codec, snapshot.read_node, root, path)
    nodes = prove(codec, snapshot.read_node, root, path)
    return StateProof(key, value, nodes, prove_finality(snapshot, height))


def read_range(
    snapshot: Snapshot, height: Height, first: Hash | None, limit: int, contributions: bool
) -> StateRange:
    """Records of one of the tries after the block at `height` from path `first` on, with a proof
    that none is missing.

    Raises as `roots_at`.
    """
    roots = roots_at(snapshot, height)
    records, nodes = prove_range(
        PASH_CODEC if contributions else STATE_CODEC,
        snapshot.read_node,
        roots.pash if contributions else roots.state,
        FIRST_PATH if first is None else first,
        records_max=limit,
        bytes_max=RANGE_BYTES_MAX,
    )
    return StateRange(tuple(StateRecord(*each) for each in records), nodes)


def prove_finality(snapshot: Snapshot, height: Height) -> FinalityProof:
    """Prove that a block is final. Raises Invalid(`unknown_block`),
    Unavailable: `finality_unproven`, `history_pruned`."""
    if height == 0:
        raise Invalid("unknown_block", "the genesis has no header; use chain.genesis", Trait.EARLY)
    first = _header(snapshot, height)
    found = snapshot.find_certificate(height)
    if found is None or found[0] - height >= PROOF_HEADERS_MAX:
        raise Unavailable(
            "finality_unproven",
            f"no certificate within {PROOF_HEADERS_MAX} blocks of height {height}; try another one",
            Trait.ELSEWHERE,
        )
    last, certificate = found
    rest = [_header(snapshot, Height(each)) for each in range(height + 1, last + 1)]
    return FinalityProof((first, *rest), schema.decode(Certificate, certificate))


def _header(snapshot: Snapshot, height: Height) -> Header:
    block = snapshot.read_block(height)
    if block is None:
        snapshot.require_kept(height)
        raise Invalid("unknown_block", f"no finalized block at height {height}", Trait.EARLY)
    return schema.decode(Block, block, BLOCK_BYTES_MAX).header
