"""A chain whose every block follows from a seed, and a process that commits it until it is killed.

Run as a program: `growth.py FOLDER SEED` commits batches for ever and prints each height after it
is durable.
"""

import hashlib
import random
import sys
from collections.abc import Iterator
from pathlib import Path

import cbor2

from p2p_aios.store.chain import ChainStore
from p2p_aios.store.snapshot import NODES, BlockRecord, FinalizedBatch, Snapshot
from p2p_aios.trie.codec import PASH_CODEC, ROOT_KEY, STATE_CODEC, state_path
from p2p_aios.trie.lookup import walk
from p2p_aios.trie.roots import NO_ROOTS, codec_of, update_state
from p2p_aios.units import Hash, Height

CHAIN_ID = Hash(hashlib.sha256(b"growing chain").digest())
KEEP_BLOCKS = 5

Writes = dict[bytes, bytes | None]


def node_ids(snapshot: Snapshot) -> list[bytes]:
    """Ids of all stored trie nodes."""
    return [key for key, _ in snapshot._reader.items(NODES)]


class Growth:
    """Blocks as functions of (seed, height)."""

    def __init__(self, seed: int) -> None:
        self.seed = seed

    def writes(self, height: int) -> Writes:
        """Into both tries: contributions have keys that begin with 0xc0."""
        rng = random.Random(f"{self.seed} {height}")
        keys = [b"a/%d" % rng.randrange(400) for _ in range(30)]
        writes = {key: None if rng.random() < 0.2 else rng.randbytes(40) for key in keys}
        shares = [b"\xc0%d" % rng.randrange(50) for _ in range(rng.randrange(4))]
        weights = [rng.randbytes(15).rjust(16, b"\0") for _ in range(2)]
        if height % 7 == 0:
            shares.append(ROOT_KEY)
        return writes | {key: cbor2.dumps(weights) for key in shares}

    def block_hash(self, height: int) -> Hash:
        return Hash(hashlib.sha256(b"block %d %d" % (self.seed, height)).digest())

    def transactions(self, height: int) -> list[Hash]:
        names = [b"transaction %d %d %d" % (self.seed, height, index) for index in range(3)]
        return [Hash(hashlib.sha256(name).digest()) for name in names]

    def replay(self, height: int) -> dict[bytes, bytes]:
        """The state after block `height`."""
        state: dict[bytes, bytes] = {}
        for each in range(height + 1):
            for key, value in self.writes(each).items():
                state.pop(key, None)
                if value is not None:
                    state[key] = value
        return state

    def batch(self, store: ChainStore, count: int) -> FinalizedBatch:
        """The next `count` blocks, executed in overlays: each reads its ancestors' nodes first."""
        tip = store.tip()
        first, next_id, roots = 0, 1, NO_ROOTS
        if tip is not None:
            first, next_id, roots = tip.height + 1, tip.next_id, tip.roots
        overlay: dict[bytes, bytes] = {}

        def read(node_id: bytes) -> bytes | None:
            return overlay.get(node_id) or store.read_node(node_id)

        records = []
        for height in range(first, first + count):
            writes = self.writes(height)
            change = update_state(read, roots, writes, next_id)
            roots = change.roots
            next_id = change.next_id + 7  # as a dropped sibling leaves
            overlay.update(change.nodes)
            records.append(
                BlockRecord(
                    height=Height(height),
                    block_hash=self.block_hash(height),
                    block=b"block %d" % height,
                    certificate=b"certificate %d" % height if height % 3 == 0 else None,
                    outcome=b"outcome %d" % height,
                    transactions=self.transactions(height),
                    state=writes,
                    nodes=change.nodes,
                    stale=change.stale,
                    roots=roots,
                )
            )
        return FinalizedBatch(records, next_id)

    def check(self, store: ChainStore, kept: int | None) -> int:
        """Everything on disk is as it must be after the tip; the tip's height, or -1."""
        from tests.trie.paths import items  # run as a program, this file does not find `tests`

        with store.snapshot() as snapshot:
            tip = snapshot.tip()
            if tip is None:
                return -1
            state = self.replay(tip.height)
            assert dict(snapshot.state_items()) == state
            read, last = snapshot.read_node, tip.height
            for codec, root in ((STATE_CODEC, tip.roots.state), (PASH_CODEC, tip.roots.pash)):
                mine = {key: value for key, value in state.items() if codec_of(key) is codec}
                found = {state_path(key): value for key, value in mine.items()}
                assert dict(items(codec, read, root)) == found
            for height in range(last + 1):
                assert snapshot.read_block(height) == b"block %d" % height
                assert snapshot.read_outcome(height) == b"outcome %d" % height
                assert snapshot.find_block(self.block_hash(height)) == height
                for index, transaction in enumerate(self.transactions(height)):
                    place = snapshot.find_transaction(transaction)
                    assert place is not None
                    assert (place.height, place.index) == (height, index)
            assert snapshot.read_block(last + 1) is None
            oldest = 0 if kept is None else max(0, last - kept)
            found_ids: set[bytes] = set()
            for height in range(last + 1):
                roots = snapshot.read_roots(height)
                assert (roots is not None) == (height >= oldest)
                if roots is not None:
                    found_ids.update(reached(STATE_CODEC, read, roots.state))
                    found_ids.update(reached(PASH_CODEC, read, roots.pash))
            assert found_ids == set(node_ids(snapshot))
            assert all(int.from_bytes(each, "big") < tip.next_id for each in found_ids)
        return last


def reached(codec, read, root) -> Iterator[bytes]:
    return (node_id for _, _, node_id in walk(codec, read, root, checked=True))


def main() -> None:
    folder, seed = Path(sys.argv[1]), int(sys.argv[2])
    growth = Growth(seed)
    with ChainStore.open(folder, CHAIN_ID, keep_blocks=KEEP_BLOCKS, map_bytes=1 << 18) as store:
        while True:
            batch = growth.batch(store, random.randint(1, 3))
            store.commit(batch)
            print(batch.blocks[-1].height, flush=True)


if __name__ == "__main__":
    main()
