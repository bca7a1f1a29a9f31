"""The cost of the index of accounts: from 1e4 blocks to `--largest`, ten times more each step.

Each block has 20 transfers between 100,000 accounts. The RPC process reads each block, and notes
the accounts. `read_us` is the processor time for one transaction. From time to time it writes what
it has noted to disk: `write_us`. `page_ms` is the time to find 100 places of one account.
"""

import random
import tempfile
import time
from pathlib import Path
from typing import Final

from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.rpc.accounts.blocks import StoredBlock
from p2p_aios.rpc.accounts.histories import UNWRITTEN_BLOCKS_MAX, UNWRITTEN_PLACES_MAX
from p2p_aios.rpc.accounts.index import AccountIndex, Coverage, Noted, open_index
from p2p_aios.types.history import HistoryPlace
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import ZERO_HASH, Address, Height
from testnet.lab.bench import Measured
from testnet.lab.bench.ledger.chain import ACCOUNTS, SEED, TRANSFERS, make_content
from testnet.lab.bench.ledger.growth import growth_figures, sizes_up_to
from testnet.quantiles import median

SMALLEST: Final = 10_000
LARGEST: Final = 100_000
"""Takes about two minutes."""
BATCH_BLOCKS: Final = min(UNWRITTEN_BLOCKS_MAX, UNWRITTEN_PLACES_MAX // (2 * TRANSFERS))
"""Blocks that are written together."""
READS: Final = 500
PAGES: Final = 200


def measure(largest: int = LARGEST) -> Measured:
    """Returns (figures, peers) at each length of the chain."""
    rng, read_us = random.Random(SEED), _read_us()
    accounts = [Address(rng.randbytes(20)) for _ in range(ACCOUNTS)]
    measured: dict[int, dict[str, float]] = {}
    with (
        tempfile.TemporaryDirectory(prefix="aios-bench-history-") as name,
        open_index(Path(name)) as index,
    ):
        for size in sizes_up_to(largest, SMALLEST, 10):
            write_us = _extend(index, accounts, size, rng)
            measured[size] = {
                "read_us": read_us,
                "write_us": write_us,
                "bytes_per_transaction": index.file_bytes() / size / TRANSFERS,
                "page_ms": _page_ms(index, accounts, rng),
            }
    return growth_figures(measured), {}


def _read_us() -> float:
    content, vocabulary = make_content(), RULEBOOK.vocabulary
    begun_s = time.process_time()
    for _ in range(READS):
        block = StoredBlock(content.block, content.outcome, vocabulary)
        _ = block.hash, list(block.concerned())
    return 1e6 * (time.process_time() - begun_s) / READS / TRANSFERS


def _extend(index: AccountIndex, accounts: list[Address], height: int, rng: random.Random) -> float:
    """Write until the index covers `height` blocks. Returns microseconds of processor time for
    each transaction."""
    core_s, first = 0.0, index.coverage.last + 1
    for low in range(first, height + 1, BATCH_BLOCKS):
        last = min(low + BATCH_BLOCKS - 1, height)
        noted: list[Noted] = [
            (account, HistoryPlace(Height(number), transfer))
            for number in range(low, last + 1)
            for transfer in range(TRANSFERS)
            for account in rng.sample(accounts, 2)
        ]
        begun_s = time.process_time()
        index.extend(noted, Coverage(Height(1), Height(last), ZERO_HASH))
        core_s += time.process_time() - begun_s
    return 1e6 * core_s / (height + 1 - first) / TRANSFERS


def _page_ms(index: AccountIndex, accounts: list[Address], rng: random.Random) -> float:
    took_s = []
    for _ in range(PAGES):
        begun_s = time.perf_counter()
        index.find(rng.choice(accounts), None, PAGE_MAX)
        took_s.append(time.perf_counter() - begun_s)
    return 1000 * (median(took_s) or 0.0)
