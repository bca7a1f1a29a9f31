"""The cost of a block as the number of accounts grows: from 1e5 to `--largest`, tenfold each step.

This uses real account records in the real store, with fsync. A block updates 5,000 random accounts
and deletes a tenth of them. The accounts were also created in blocks of 5,000, so the file has gaps
like that of a node in use. Sizes are those of a store that keeps no old state.

Then two kinds of node are measured: one that keeps the minimum of 64 blocks and prunes older state,
and an archive. `pruned_bytes_per_block` and `archive_bytes_per_block` are the growth of the used
pages per block, without the block itself. An archive grows by its new trie nodes.
"""

import random
import tempfile
from pathlib import Path
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import require
from p2p_aios.ledger.money.records import ACCOUNTS, Account, account_key
from p2p_aios.node.config import KEEP_BLOCKS_MIN
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.pruning import PRUNE_ROUND_LISTS_MAX
from p2p_aios.units import AIOS, Amount
from testnet.lab.bench import Measured
from testnet.lab.bench.ledger.growth import growth_figures, sizes_up_to
from testnet.lab.bench.ledger.population import (
    Population,
    commit_block,
    measure_ranges,
    measure_reads,
    measure_updates,
    settle,
)

SMALLEST: Final = 100_000
LARGEST: Final = 1_000_000
"""Takes three minutes. Ten times as many accounts take half an hour or more, and 10 GB of disk."""
BATCH: Final = 5_000
BATCHES: Final = PRUNE_ROUND_LISTS_MAX
"""With this number, the batches cover all parts of a pruning round."""
BALANCE_MAX: Final = 1_000 * AIOS
NONCE_MAX: Final = 1_000
SEED: Final = 7


def measure(largest: int = LARGEST) -> Measured:
    """Returns (figures, peers): medians over blocks, for each number of accounts."""
    sizes = sizes_up_to(largest, SMALLEST, 10)
    return growth_figures({size: _measure(size) for size in sizes}), {}


def account_population(accounts: int, seed: int) -> Population:
    """Accounts with random balances and nonces."""
    return Population(accounts, random.Random(seed), _key, _value)


def _measure(accounts: int) -> dict[str, float]:
    population = account_population(accounts, SEED)
    batch = min(BATCH, accounts)
    with tempfile.TemporaryDirectory(prefix="aios-bench-state-") as folder:
        with _open(folder, keep_blocks=0) as store:
            figures = {"build_s": population.build(store, batch)}
            figures["file_bytes_per_account"] = store.figures().file_bytes / accounts
            figures["used_bytes_per_account"] = _used_bytes(store) / accounts
        with _open(folder, keep_blocks=KEEP_BLOCKS_MIN) as store:
            settle(store, population, batch, KEEP_BLOCKS_MIN)
            begun = _used_bytes(store), _next_id(store)
            figures |= measure_updates(store, population, batch, BATCHES)
            figures["pruned_bytes_per_block"] = (_used_bytes(store) - begun[0]) / BATCHES
            figures["hashes_per_update"] = (_next_id(store) - begun[1]) / (batch * BATCHES)
            figures |= measure_reads(store, population, batch, BATCHES)
            figures |= measure_ranges(store)
        with _open(folder, keep_blocks=None) as store:
            used = _used_bytes(store)
            for _ in range(BATCHES):
                commit_block(store, population.draw(batch))
            figures["archive_bytes_per_block"] = (_used_bytes(store) - used) / BATCHES
    return figures


def _used_bytes(store: ChainStore) -> int:
    return sum(store.page_bytes().values())


def _next_id(store: ChainStore) -> int:
    tip = require(store.tip(), "the accounts are built")
    return tip.next_id


def _open(folder: str, keep_blocks: int | None) -> ChainStore:
    return ChainStore.open(Path(folder), sha256(b"aios bench state"), keep_blocks=keep_blocks)


def _key(number: int) -> bytes:
    return account_key(sha256(number.to_bytes(8, "big"))[:20])


def _value(rng: random.Random) -> bytes:
    balance = Amount(rng.randrange(BALANCE_MAX))
    return ACCOUNTS.encode(Account(balance, rng.randrange(NONCE_MAX)))
