"""Measure the state trie on a real LMDB database with fsync, and compare it with py-trie.

Keys are SHA-256 hashes with values of 60 bytes. Each measured batch is like one block: it updates
random keys, and deletes a tenth of them. The commit writes the flat state, the new nodes and the
list of stale nodes, and prunes the state of 64 blocks before. Figures are medians over batches.
"""

import random
import statistics
import tempfile
import time
from pathlib import Path
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.node.config import KEEP_BLOCKS_MIN
from p2p_aios.store.chain import ChainStore
from p2p_aios.trie.codec import state_path
from testnet.lab.bench import Measured
from testnet.lab.bench.ledger.population import Population, measure_reads, measure_updates, settle

KEYS: Final = 1_000_000
BATCH: Final = 5_000
BATCHES: Final = 9
BUILD_BATCH: Final = 50_000
PEER_KEYS: Final = 20_000
"""py-trie has fewer keys here. This is an advantage for it, because its paths are shorter."""
PEER_BATCH: Final = 1_000
VALUE_BYTES: Final = 60
SEED: Final = 7


def measure(keys: int = KEYS, batch: int = BATCH, batches: int = BATCHES) -> Measured:
    """Returns (figures, peers) for `batches` batches of `batch` updates in a trie of `keys`."""
    population = Population(
        keys,
        random.Random(SEED),
        key=lambda number: number.to_bytes(8, "big"),
        value=lambda rng: rng.randbytes(VALUE_BYTES),
    )
    with tempfile.TemporaryDirectory(prefix="aios-bench-trie-") as folder:
        with _open(folder, keep_blocks=0) as store:
            figures = {"keys": float(keys), "build_s": population.build(store, BUILD_BATCH)}
        with _open(folder, keep_blocks=KEEP_BLOCKS_MIN) as store:
            settle(store, population, batch, KEEP_BLOCKS_MIN)
            figures |= measure_updates(store, population, batch, batches)
            figures |= measure_reads(store, population, batch, batches)
    return figures, measure_py_trie()


def _open(folder: str, keep_blocks: int) -> ChainStore:
    return ChainStore.open(Path(folder), sha256(b"aios bench trie"), keep_blocks=keep_blocks)


def measure_py_trie() -> dict[str, float]:
    """py-trie's HexaryTrie in memory, with batches as it recommends; {} if not installed."""
    try:
        from trie import HexaryTrie
    except ImportError:
        return {}
    rng = random.Random(SEED)
    peer = HexaryTrie({}, prune=True)
    names = [state_path(n.to_bytes(8, "big")) for n in range(PEER_KEYS)]
    with peer.squash_changes() as changes:
        for name in names:
            changes[name] = rng.randbytes(VALUE_BYTES)
    seconds = []
    for _ in range(3):
        chosen = rng.sample(names, PEER_BATCH)
        start = time.perf_counter()
        with peer.squash_changes() as changes:
            for index, name in enumerate(chosen):
                if index % 10:
                    changes[name] = rng.randbytes(VALUE_BYTES)
                elif changes.exists(name):
                    del changes[name]
        seconds.append(time.perf_counter() - start)
    return {
        "py_trie_keys": float(PEER_KEYS),
        "py_trie_updates_per_s": PEER_BATCH / statistics.median(seconds),
    }
