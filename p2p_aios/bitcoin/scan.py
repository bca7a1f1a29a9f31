"""Measures how much bitcoin is dormant after a block.

A coin is dormant if it was created more than five years before the block, and its address has
spent nothing since then. `scan_dormant` finds them in these steps:

1. Find the chain of the block, and its last five years: the window.
2. Read all coins of the snapshot, and keep those that were created before the window.
3. Find their addresses among those that have spent something in the window.
4. Add up the coins of all other addresses.

Bitcoin is the same for everybody, so everybody who scans the same block gets the same sum.

The tables of finished steps lie in the folder of the scan. A scan of the same files goes on where
the last one was interrupted. For the main network, the folder needs about 3 GB.
"""

import hashlib
import json
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Final, TypeAlias

import numpy as np

from p2p_aios.bitcoin.chain import (
    YEAR_S,
    BitcoinChain,
    Blocks,
    find_chain,
    find_network,
    find_tip,
    shown_hash,
)
from p2p_aios.bitcoin.folder import BlockFolder
from p2p_aios.bitcoin.holdings import AGES, AddressFilter, Sums, Table, sum_dormant
from p2p_aios.bitcoin.integers import Ints
from p2p_aios.bitcoin.order import Activity
from p2p_aios.bitcoin.pool import StepPool, local_pool, run_steps
from p2p_aios.bitcoin.scripts import ScriptType
from p2p_aios.bitcoin.snapshot import CoinSnapshot, find_boundary, open_snapshot
from p2p_aios.bitcoin.steps import (
    AGES_FILE,
    COUNT_FILE,
    FILTER_FILE,
    WINDOW_FILE,
    YOUNG,
    FindActive,
    ListBlocks,
    ReadOldCoins,
    Step,
    has_table,
    load_table,
    open_source,
    save_table,
    snapshot_damaged,
)
from p2p_aios.errors import Invalid

if TYPE_CHECKING:
    from p2p_aios.bitcoin.core import Core

PART_BYTES: Final = 48_000_000
"""Size of the parts of the snapshot."""
UNDO_PART_BYTES: Final = 400_000_000
"""Bytes of the blocks whose undo data is read at once. This has about a seventh of their size."""
FILE_PART_BYTES: Final = 1
"""The same if also the blocks are read: one file."""
CORE_PART_BLOCKS: Final = 100
"""Blocks that are asked from a running Bitcoin Core at once."""
AGE_LIMITS_Y: Final = (7, 10)
"""Where the bands of `AGES` end, in years."""


Progress: TypeAlias = Callable[[str], AbstractContextManager[Callable[[float], None]]]
"""Opens a bar with a title. What it gives is called with the share of the work that is done."""


@dataclass(frozen=True, slots=True)
class DormantPart:
    """Dormant bitcoin of one age or script type."""

    name: str
    dormant_sat: int
    coins: int
    addresses: int


@dataclass(frozen=True, slots=True)
class DormantBitcoin:
    """The result of a scan."""

    height: int
    block_hash: str
    """Hexadecimal, as people write it."""
    dormant_sat: int
    coins: int
    addresses: int
    """Addresses that own these coins. A script without an address counts as one."""
    activity: str
    ages: tuple[DormantPart, ...]
    types: tuple[DormantPart, ...]
    network: str | None = None
    """Such as `main` or `regtest`. None if its first block is not known."""


@dataclass(frozen=True, slots=True)
class BitcoinScan:
    """What to scan, and where."""

    snapshot: Path
    source: str
    """Folder with block files, or URL of a running Bitcoin Core."""
    folder: Path
    """For unfinished scans."""
    activity: Activity = Activity.SPEND
    height: int | None = None
    """Height that the snapshot must have, if given."""
    cookie: str = ""
    """File `.cookie` of a Bitcoin Core before version 30."""
    processes: int = 2


def scan_dormant(
    scan: BitcoinScan,
    progress: Progress,
    tell: Callable[[str], None],
    pool: StepPool | None = None,
) -> DormantBitcoin:
    """Measure how much bitcoin is dormant after the block of the snapshot.

    tell: gets a sentence if the scan will take very long.
    pool: what runs the steps. By default, these are `scan.processes` processes of this machine.

    Raises Invalid with the codes of docs/reference/errors/bitcoin.md; Unavailable:
    `bitcoin_core_silent`, `bitcoin_core_busy`, `scan_process_ended`; and OSError.
    """
    snapshot = open_snapshot(scan.snapshot)
    folder = scan.folder / _identity(scan, snapshot)
    folder.mkdir(parents=True, exist_ok=True)
    pool = pool or local_pool(scan.processes)
    chain = _find_window(scan, folder, snapshot, pool, progress)
    with progress("Reading the snapshot") as report:
        coins = _run(folder, dict(_coin_steps(scan, snapshot)), pool, report)
    _check_count(folder, snapshot)
    if not has_table(folder, FILTER_FILE):
        save_table(folder, FILTER_FILE, AddressFilter.of(coins).bits)
    with progress("Reading the last five years") as report:
        active = _run(folder, dict(_active_steps(scan, folder, tell)), pool, report)
    with progress("Adding up") as report:
        sums = sum_dormant(coins, active, report)
    shutil.rmtree(folder)
    return _result(chain, scan.activity, sums)


def _run(
    folder: Path, steps: Mapping[str, Step], pool: StepPool, report: Callable[[float], None]
) -> list[Table]:
    run_steps(folder, steps, pool, report)
    return [load_table(folder, name) for name in steps]


def _identity(scan: BitcoinScan, snapshot: CoinSnapshot) -> str:
    """Name for the folder of this scan. Another snapshot or another source has another one."""
    changed = scan.snapshot.stat().st_mtime_ns
    parts = [snapshot.block.hex(), snapshot.size, changed, scan.source, scan.activity.value]
    return hashlib.sha256(json.dumps(parts).encode()).hexdigest()[:16]


def _find_window(
    scan: BitcoinScan, folder: Path, snapshot: CoinSnapshot, pool: StepPool, progress: Progress
) -> BitcoinChain:
    """Find the chain of the snapshot, and write which blocks are in the window."""
    with progress("Reading headers") as report:
        blocks = list_all_blocks(scan.source, folder, pool, report)
    try:
        _check_network(snapshot, blocks)
        chain = find_chain(blocks, snapshot.block)
    except Invalid:
        shutil.rmtree(folder)  # The next scan may find more blocks in the same files.
        raise
    if scan.height not in (None, chain.height):
        raise Invalid(
            "snapshot_height_wrong",
            f"the snapshot was made at height {chain.height}, not {scan.height}",
        )
    is_recent = chain.in_window()
    end = chain.median_time(chain.height)
    ages = sum((chain.blocks["time"] < end - years * YEAR_S).astype(int) for years in AGE_LIMITS_Y)
    save_table(folder, AGES_FILE, np.where(is_recent, YOUNG, ages))
    save_table(folder, WINDOW_FILE, np.sort(chain.blocks[is_recent], order=["file", "at"]))
    return chain


def _check_network(snapshot: CoinSnapshot, blocks: Blocks) -> None:
    network = find_network(blocks)
    if network and snapshot.network and network != snapshot.network:
        raise Invalid(
            "unknown_bitcoin_block",
            f"the snapshot is of the network {snapshot.network}, and the blocks are of {network}: "
            "take both from the same Bitcoin Core",
        )


def read_chain(
    source: str, processes: int, report: Callable[[float], None], work: str | None = None
) -> BitcoinChain:
    """The best chain of a source. work: folder for temporary tables. Raises as `scan_dormant`."""
    with TemporaryDirectory(dir=work) as tables:
        blocks = list_all_blocks(source, Path(tables), local_pool(processes), report)
    return find_chain(blocks, find_tip(blocks))


def list_all_blocks(
    source: str, folder: Path, pool: StepPool, report: Callable[[float], None]
) -> Blocks:
    """All blocks that a source knows, also those that lost. folder: for the tables.

    Raises as `scan_dormant`.
    """
    opened = open_source(source)
    if not isinstance(opened, BlockFolder):
        return opened.headers()
    steps = {f"blocks-{number}": ListBlocks(source, number) for number in opened.numbers()}
    return np.concatenate(_run(folder, steps, pool, report))


def _coin_steps(scan: BitcoinScan, snapshot: CoinSnapshot) -> Iterator[tuple[str, ReadOldCoins]]:
    marks = range(snapshot.first + PART_BYTES, snapshot.size - PART_BYTES // 2, PART_BYTES)
    found = [find_boundary(snapshot, mark) for mark in marks]
    starts = [snapshot.first, *(each for each in found if each is not None)]
    for start, stop in zip(starts, [*starts[1:], snapshot.size], strict=True):
        yield f"coins-{start}", ReadOldCoins(str(scan.snapshot), start, stop)


def _check_count(folder: Path, snapshot: CoinSnapshot) -> None:
    found = sum(int(np.load(each)[0]) for each in folder.glob(f"{COUNT_FILE}-*.npy"))
    if found != snapshot.coins:
        raise snapshot_damaged(f"it has {found} coins instead of {snapshot.coins}")


def _active_steps(
    scan: BitcoinScan, folder: Path, tell: Callable[[str], None]
) -> Iterator[tuple[str, FindActive]]:
    window = load_table(folder, WINDOW_FILE)
    source = open_source(scan.source)
    cookie = ""
    if not isinstance(source, BlockFolder):
        cookie = _choose_cookie(scan, source, window, tell)
        part = np.arange(len(window)) // CORE_PART_BLOCKS
    else:
        # A part has whole files, so that no undo file is read twice.
        _, first, file = np.unique(window["file"], return_index=True, return_inverse=True)
        before = np.cumsum(window["bytes"]) - window["bytes"]
        limit = FILE_PART_BYTES if scan.activity is Activity.ANY else UNDO_PART_BYTES
        part = before[first][file] // limit
    bounds = np.append(np.flatnonzero(np.diff(part, prepend=-1)), len(window)).tolist()
    for first, last in pairwise(bounds):
        is_any = scan.activity is Activity.ANY
        yield f"active-{first}", FindActive(scan.source, cookie, first, last, is_any)


def _choose_cookie(
    scan: BitcoinScan, core: "Core", window: Blocks, tell: Callable[[str], None]
) -> str:
    """The file with the password, if this Bitcoin Core tells spent coins only over the RPC."""
    if not len(window) or core.tells_spent(bytes(window["hash"][0])):
        return ""
    if not scan.cookie:
        raise Invalid(
            "bitcoin_core_old",
            "this Bitcoin Core is older than version 30: scan its block files, or name its file "
            ".cookie with --cookie, which is much slower",
        )
    hours = replace(core, cookie=Path(scan.cookie)).estimate(window) / scan.processes / 3600
    tell(
        f"This Bitcoin Core is older than version 30. Reading {len(window)} blocks over its RPC "
        f"will take about {hours:.1f} hours. It is much faster to scan its block files."
    )
    return scan.cookie


def _result(chain: BitcoinChain, activity: Activity, sums: Sums) -> DormantBitcoin:
    satoshis, coins, addresses = sums.whole[:, 0].tolist()
    types = _parts([kind.name for kind in ScriptType], sums.by_type)
    return DormantBitcoin(
        chain.height,
        shown_hash(chain.tip),
        satoshis,
        coins,
        addresses,
        activity.value,
        _parts(AGES, sums.by_age),
        tuple(sorted(types, key=lambda part: part.name == ScriptType.OTHER.name)),
        find_network(chain.blocks),
    )


def _parts(names: Sequence[str], sums: Ints) -> tuple[DormantPart, ...]:
    columns = sums.T.tolist()
    return tuple(DormantPart(name, *column) for name, column in zip(names, columns, strict=True))
