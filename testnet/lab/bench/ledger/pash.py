"""Measure the contribution trie with a million participants, on a real LMDB database with fsync.

Each measured batch is like a block at the end of an epoch: it changes 5,000 contributions. They are
chosen at random, or they are neighbours in the trie, as when everybody is paid one after the other.
`update_5000_ms` is the time until the new root is known, and `write_and_fsync_ms` the time of the
commit. All but the latter are processor times, because they hardly wait for the disk. Times are
medians. `proof_bytes` is the largest of all measured proofs.

The peers are py-trie, which has no sums, and a draw from a plain list of all weights in memory.
"""

import random
import statistics
import tempfile
import time
from collections.abc import Callable, Iterable
from itertools import islice
from pathlib import Path
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import require
from p2p_aios.ledger.draw import draw_weighted
from p2p_aios.ledger.shares.proof import check_share
from p2p_aios.ledger.shares.records import CONTRIBUTIONS, Contribution, contribution_path
from p2p_aios.ledger.shares.view import Measure, Shares
from p2p_aios.node.config import KEEP_BLOCKS_MIN
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.snapshot import Snapshot
from p2p_aios.trie.codec import PASH_CODEC, state_path
from p2p_aios.trie.nodes import root_hash
from p2p_aios.trie.proof import prove
from p2p_aios.units import Address, Sum
from testnet.lab.bench import Measured
from testnet.lab.bench.ledger.population import Population, Writes, next_block
from testnet.lab.bench.ledger.trie import measure_py_trie

PARTICIPANTS: Final = 1_000_000
BUILD_BATCH: Final = 50_000
BATCH: Final = 5_000
BATCHES: Final = 9
SEATS: Final = 64
DRAWS: Final = 25
PROOFS: Final = 1_000
SEED: Final = 7


def measure(participants: int = PARTICIPANTS) -> Measured:
    """Returns (figures, peers)."""
    population = Population(participants, random.Random(SEED), _key, _value)
    with tempfile.TemporaryDirectory(prefix="aios-bench-pash-") as folder:
        with _open(folder, keep_blocks=0) as store:
            figures = {
                "participants": float(participants),
                "build_s": population.build(store, BUILD_BATCH),
            }
        with _open(folder, keep_blocks=KEEP_BLOCKS_MIN) as store:
            figures |= _measure_updates(store, population)
            with store.snapshot() as snapshot:
                figures |= _measure_shares(snapshot, population)
    return figures, measure_py_trie() | _measure_list(population)


def _open(folder: str, keep_blocks: int) -> ChainStore:
    return ChainStore.open(Path(folder), sha256(b"aios bench pash"), keep_blocks=keep_blocks)


def _key(number: int) -> bytes:
    return CONTRIBUTIONS.prefix + sha256(number.to_bytes(8, "big"))[:20]


def _value(rng: random.Random) -> bytes:
    return CONTRIBUTIONS.encode(Contribution(Sum(rng.getrandbits(60)), Sum(rng.getrandbits(100))))


def _measure_updates(store: ChainStore, population: Population) -> dict[str, float]:
    batch = min(BATCH, population.count)
    ordered = sorted(map(_key, range(population.count)), key=state_path)
    batches: dict[str, list[list[bytes]]] = {
        "update_5000_ms": [population.keys(batch) for _ in range(BATCHES)],
        "update_5000_neighbours_ms": [
            ordered[number * batch % len(ordered) :][:batch] for number in range(BATCHES)
        ],
    }
    figures, commit_s = {}, []
    for name, chosen in batches.items():
        update_s = []
        for keys in chosen:
            writes: Writes = {key: _value(population.rng) for key in keys}
            begun_s = time.thread_time()
            block = next_block(store, writes)
            update_s.append(time.thread_time() - begun_s)
            begun_s = time.perf_counter()
            store.commit(block)
            commit_s.append(time.perf_counter() - begun_s)
        figures[name] = 1000 * statistics.median(update_s)
    return figures | {"write_and_fsync_ms": 1000 * statistics.median(commit_s)}


def _measure_shares(snapshot: Snapshot, population: Population) -> dict[str, float]:
    tip = require(snapshot.tip(), "the store has blocks")
    shares, root = Shares(tip.roots.pash, snapshot.read_node), tip.roots.pash
    expected = root_hash(PASH_CODEC, root)
    people = [Address(key[1:]) for key in population.keys(min(PROOFS, population.count))]
    proofs = [prove(PASH_CODEC, snapshot.read_node, root, contribution_path(a)) for a in people]
    pairs = iter(zip(people, proofs, strict=True))
    seeds = (sha256(number.to_bytes(8, "big")) for number in range(DRAWS))
    return {
        "proof_bytes": float(max(sum(map(len, proof)) for proof in proofs)),
        "proof_check_ms": _median_ms(lambda pair: check_share(expected, *pair), pairs),
        "draw_64_ms": _median_ms(lambda seed: shares.draw(seed, SEATS, Measure.PASH), seeds),
    }


def _measure_list(population: Population) -> dict[str, float]:
    """The list must be in memory, and it cannot prove anything."""
    weights = [1 + population.rng.getrandbits(60) for _ in range(population.count)]
    seeds = (sha256(number.to_bytes(8, "big")) for number in range(DRAWS))
    people = range(population.count)
    return {
        "list_draw_64_ms": _median_ms(
            lambda seed: draw_weighted(seed, people, weights, SEATS), islice(seeds, 5)
        )
    }


def _median_ms[T](work: Callable[[T], object], samples: Iterable[T]) -> float:
    seconds = []
    for sample in samples:
        begun_s = time.thread_time()
        work(sample)
        seconds.append(time.thread_time() - begun_s)
    return 1000 * statistics.median(seconds)
