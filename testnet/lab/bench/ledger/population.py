"""Fill a real store with many keys, and measure updates and reads.

The keys are in the state trie and in the flat table. They are numbered, and the caller defines the
key and the value of each number. A measured batch is like one block: it updates random keys,
deletes a tenth of them, and is committed with fsync.
"""

import random
import statistics
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import invariant
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.pruning import PRUNE_ROUND_LISTS_MAX
from p2p_aios.store.snapshot import BlockRecord, FinalizedBatch
from p2p_aios.trie.codec import STATE_CODEC, state_path
from p2p_aios.trie.nodes import root_hash
from p2p_aios.trie.proof import Proof, prove, verify_proof
from p2p_aios.trie.ranges import FIRST_PATH, prove_range, verify_range
from p2p_aios.trie.roots import NO_ROOTS, update_state
from p2p_aios.types.proof import RANGE_BYTES_MAX, RANGE_RECORDS_MAX
from p2p_aios.units import Height

Writes = dict[bytes, bytes | None]
RANGES: Final = 25
"""Enough for 100,000 small records."""


@dataclass(frozen=True, slots=True)
class Population:
    """`count` keys. A measured batch updates some of them, chosen at random."""

    count: int
    rng: random.Random
    key: Callable[[int], bytes]
    value: Callable[[random.Random], bytes]

    def build(self, store: ChainStore, batch: int) -> float:
        """Write all keys to an empty store, `batch` in each block. Returns the seconds."""
        begun = time.perf_counter()
        for low in range(0, self.count, batch):
            numbers = range(low, min(low + batch, self.count))
            commit_block(store, {self.key(n): self.value(self.rng) for n in numbers})
        return time.perf_counter() - begun

    def draw(self, batch: int) -> Writes:
        """New values for `batch` random keys. A tenth of them are deleted."""
        chosen = self.keys(batch)
        writes: Writes = {key: self.value(self.rng) for key in chosen}
        return writes | dict.fromkeys(chosen[: batch // 10])

    def keys(self, batch: int) -> list[bytes]:
        return [self.key(n) for n in self.rng.sample(range(self.count), batch)]


def commit_block(store: ChainStore, writes: Writes) -> tuple[float, float]:
    """Commit one more block with these updates. Returns seconds for the trie and the commit."""
    begun = time.perf_counter()
    batch = next_block(store, writes)
    trie_s = time.perf_counter() - begun
    begun = time.perf_counter()
    store.commit(batch)
    return trie_s, time.perf_counter() - begun


def next_block(store: ChainStore, writes: Writes) -> FinalizedBatch:
    """The records of a block that changes the state and has no transactions."""
    tip = store.tip()
    height, roots, next_id = (
        (0, NO_ROOTS, 1) if tip is None else (tip.height + 1, tip.roots, tip.next_id)
    )
    with store.snapshot() as snapshot:
        change = update_state(snapshot.read_node, roots, writes, next_id)
    record = BlockRecord(
        height=Height(height),
        block_hash=sha256(height.to_bytes(8, "big")),
        block=b"",
        certificate=None,
        outcome=b"",
        transactions=(),
        state=writes,
        nodes=change.nodes,
        stale=change.stale,
        roots=change.roots,
    )
    return FinalizedBatch([record], change.next_id)


def settle(store: ChainStore, population: Population, batch: int, keep_blocks: int) -> None:
    """Commit blocks until each new block also prunes the data of an earlier one."""
    for _ in range(keep_blocks + PRUNE_ROUND_LISTS_MAX):
        commit_block(store, population.draw(batch))


def measure_updates(
    store: ChainStore, population: Population, batch: int, batches: int
) -> dict[str, float]:
    """Medians over batches."""
    trie_s, commit_s = [], []
    for _ in range(batches):
        trie, commit = commit_block(store, population.draw(batch))
        trie_s.append(trie)
        commit_s.append(commit)
    both = [trie + commit for trie, commit in zip(trie_s, commit_s, strict=True)]
    return {
        "updates_per_s": batch / statistics.median(trie_s),
        "durable_updates_per_s": batch / statistics.median(both),
        "write_and_fsync_ms": 1000 * statistics.median(commit_s),
    }


def measure_reads(
    store: ChainStore, population: Population, batch: int, batches: int
) -> dict[str, float]:
    """Rates are medians over batches. The size of a proof is the mean over all proofs."""
    samples = [population.keys(batch) for _ in range(batches)]
    with store.snapshot() as snapshot:
        tip = snapshot.tip()
        root = None if tip is None else tip.roots.state
        expected = root_hash(STATE_CODEC, root)

        def make(key: bytes) -> tuple[bytes, Proof]:
            path = state_path(key)
            return path, prove(STATE_CODEC, snapshot.read_node, root, path)

        def check(made: tuple[bytes, Proof]) -> bytes | None:
            return verify_proof(STATE_CODEC, expected, *made)

        values, read_s = _each(snapshot.read_state, samples)
        made, make_s = _each(make, samples)
        proven, check_s = _each(check, made)
    invariant(proven == values, "trie and flat state agree")
    proofs = [proof for sample in made for _, proof in sample]
    return {
        "proofs_per_s": batch / make_s,
        "proof_checks_per_s": batch / check_s,
        "flat_reads_per_s": batch / read_s,
        "proof_nodes": statistics.fmean(map(len, proofs)),
        "proof_bytes": statistics.fmean(sum(map(len, proof)) for proof in proofs),
    }


def measure_ranges(store: ChainStore) -> dict[str, float]:
    """Read the state in ranges, as `state.range` does, at most RANGES of them.

    "Served" is the time to read and prove a range, and "checked" the time to verify it. Both are
    without the cost of HTTP and JSON.
    """
    served_s, checked_s, proofs = [], [], []
    records: list[int] = []
    following: bytes | None = FIRST_PATH
    with store.snapshot() as snapshot:
        tip = snapshot.tip()
        root = None if tip is None else tip.roots.state
        expected = root_hash(STATE_CODEC, root)
        while following is not None and len(records) < RANGES:
            begun = time.perf_counter()
            found, nodes = prove_range(
                STATE_CODEC,
                snapshot.read_node,
                root,
                following,
                records_max=RANGE_RECORDS_MAX,
                bytes_max=RANGE_BYTES_MAX,
            )
            served = time.perf_counter()
            following = verify_range(STATE_CODEC, expected, following, found, nodes)
            checked_s.append(time.perf_counter() - served)
            served_s.append(served - begun)
            records.append(len(found))
            proofs.append(sum(map(len, nodes)))
    return {
        "range_records_served_per_s": sum(records) / sum(served_s),
        "range_records_checked_per_s": sum(records) / sum(checked_s),
        "range_proof_bytes": statistics.fmean(proofs),
    }


def _each[S, T](work: Callable[[S], T], samples: Iterable[list[S]]) -> tuple[list[list[T]], float]:
    """Call `work` for every item. Returns the results and the median seconds."""
    results, seconds = [], []
    for sample in samples:
        begun = time.perf_counter()
        results.append([work(item) for item in sample])
        seconds.append(time.perf_counter() - begun)
    return results, statistics.median(seconds)
