"""Measure how fast dormant bitcoin is found in the files of Bitcoin Core.

The files are generated: a snapshot, and blocks with 2,500 transactions each. Their scripts and
amounts are like those of the main network in 2025. The steps are those of `aios btc scan`, one
after the other in one process. Figures are medians of the processor time, so they are for one core.

`mainnet_min` is an estimate for the main network in 2026, with two processes: 165.3 million coins,
and 262,980 blocks in five years, each with 250 kB of undo data.
"""

import resource
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import numpy as np

from p2p_aios.bitcoin.blockfiles import BlockFile, list_blocks
from p2p_aios.bitcoin.holdings import AddressFilter
from p2p_aios.bitcoin.snapshot import open_snapshot
from p2p_aios.bitcoin.steps import (
    AGES_FILE,
    FILTER_FILE,
    WINDOW_FILE,
    YOUNG,
    FindActive,
    ReadOldCoins,
    save_table,
)
from testnet.lab.bench import Measured
from testnet.lab.bench.data.bitcoin import HEIGHTS, snapshot_parts, write_blocks

COINS: Final = 800_000
BLOCKS: Final = 60
TRANSACTIONS: Final = 2_500
PEER_BLOCKS: Final = 3
REPEATS: Final = 3
OLD_SHARE: Final = 0.27
"""Share of the coins that are older than five years."""
MAINNET_COINS: Final = 165_300_000
MAINNET_UNDO_MB: Final = 262_980 * 0.25
PROCESSES: Final = 2


def measure(coins: int = COINS, blocks: int = BLOCKS) -> Measured:
    """Returns (figures, peers) for a snapshot and a chain of this size."""
    with tempfile.TemporaryDirectory(prefix="aios-bench-scan-") as name:
        folder = Path(name)
        (folder / "utxo.dat").write_bytes(b"".join(snapshot_parts(coins, seed=1)))
        write_blocks(folder, blocks, TRANSACTIONS, seed=2)
        figures = _measure_steps(folder, coins, blocks)
        return figures, _python_bitcoinlib(folder)


def _measure_steps(folder: Path, coins: int, blocks: int) -> dict[str, float]:
    heights = np.arange(HEIGHTS[1])
    oldest = HEIGHTS[0] + OLD_SHARE * (HEIGHTS[1] - HEIGHTS[0])
    save_table(folder, AGES_FILE, np.where(heights < oldest, 0, YOUNG))
    save_table(folder, WINDOW_FILE, list_blocks(BlockFile(folder / "blk00000.dat"), 0))
    snapshot = open_snapshot(folder / "utxo.dat")
    reading = ReadOldCoins(str(snapshot.path), snapshot.first, snapshot.size)
    save_table(folder, FILTER_FILE, AddressFilter.of([reading.run(folder)]).bits)
    spent = FindActive(str(folder), "", 0, blocks, is_any=False)
    active = FindActive(str(folder), "", 0, blocks, is_any=True)
    undo_mb, block_mb = (_size_mb(folder / f"{kind}00000.dat") for kind in ("rev", "blk"))
    coins_per_s = coins / _seconds(lambda: reading.run(folder))
    undo_mb_per_s = undo_mb / _seconds(lambda: spent.run(folder))
    core_s = MAINNET_COINS / coins_per_s + MAINNET_UNDO_MB / undo_mb_per_s
    return {
        "snapshot_coins_per_s": coins_per_s,
        "undo_mb_per_s": undo_mb_per_s,
        "blocks_mb_per_s": (undo_mb + block_mb) / _seconds(lambda: active.run(folder)),
        "memory_mb": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024,
        "mainnet_min": core_s / PROCESSES / 60,
    }


def _seconds(run: Callable[[], object]) -> float:
    """Processor time, as the median of several runs."""
    seconds = []
    for _ in range(REPEATS):
        start = time.process_time()
        run()
        seconds.append(time.process_time() - start)
    return statistics.median(seconds)


def _size_mb(path: Path) -> float:
    return path.stat().st_size / 1e6


def _python_bitcoinlib(folder: Path) -> dict[str, float]:
    """The same blocks in python-bitcoinlib, without undo data; {} if it is not installed."""
    try:
        from bitcoin.core import CBlock
    except ImportError:
        return {}
    file = BlockFile(folder / "blk00000.dat")
    rows = list_blocks(file, 0)[-PEER_BLOCKS:]
    whole = [file.read(int(row["at"]), int(row["bytes"])) for row in rows]
    seconds = _seconds(lambda: [CBlock.deserialize(data) for data in whole])
    return {"python_bitcoinlib_blocks_mb_per_s": sum(map(len, whole)) / 1e6 / seconds}
