"""Chooses for which dates of a small bitcoin chain a testnet asks, and makes what its nodes need.

A chain asks for dormant bitcoin once a year. A testnet does not wait that long: its first two dates
have passed already. They lie a year apart, at the end of the bitcoin chain. So validators report
twice in the first minutes, and then once a year.

The genesis counts all coins that are older than five years, as if no address were in use. So the
first report burns the difference. The second one usually mints, because coins grow old.
"""

import time
from collections.abc import Collection
from dataclasses import dataclass
from operator import attrgetter
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from p2p_aios.bitcoin.blockfiles import FRAME_BYTES
from p2p_aios.bitcoin.chain import WINDOW_S, YEAR_S, BitcoinChain, find_chain, find_tip
from p2p_aios.bitcoin.folder import BlockFolder
from p2p_aios.bitcoin.pool import local_pool
from p2p_aios.bitcoin.scan import list_all_blocks
from p2p_aios.codec import schema
from p2p_aios.documents import shown
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.oracle.records import NAME, OracleParameters
from p2p_aios.types.activation import Edition
from testnet.bitcoin.coins import CoinSet, pack_snapshot

BYTES_MAX: Final = 200_000_000
"""Size of the largest chain. Reading it takes about a minute."""
OLD_SAT_MIN: Final = 1000 * 10**8
"""The coins of the testnet's accounts come from these: 1000 AIOS for each bitcoin."""
PLACE: Final = ("file", "at", "bytes")
MAGIC_BYTES: Final = 4
DEPTH_BLOCKS: Final = 6
SEAL_BLOCKS: Final = 1200
REPORT_BLOCKS: Final = 600


@dataclass(frozen=True, slots=True)
class BitcoinYears:
    """What the genesis of a testnet says about bitcoin."""

    dormant_sat: int
    chapters: tuple[Edition, ...]
    """The founding chapters, and the one that asks for both dates."""


def blocks_of(data: Path) -> Path:
    """The folder with the block files."""
    return data / "blocks" if (data / "blocks").is_dir() else data


def write_years(data: Path, snapshots: Path) -> BitcoinYears:
    """Choose the dates, and write a snapshot for each of them.

    data: a data folder of Bitcoin Core, or the folder `blocks` in it.

    Raises Invalid: `bitcoin_chain_large`, `bitcoin_chain_young`, and as `list_all_blocks`.
    """
    folder = BlockFolder.open(blocks_of(data))
    if sum(file.stat().st_size for file in folder.path.glob("blk*.dat")) > BYTES_MAX:
        raise Invalid(
            "bitcoin_chain_large",
            f"the bitcoin chain in {shown(data)} is too large for a testnet, which reads all of "
            f"it: use a regtest chain of at most {BYTES_MAX // 10**6} MB",
        )
    with TemporaryDirectory() as tables:
        blocks = list_all_blocks(str(folder.path), Path(tables), local_pool(1), lambda _: None)
    chain = find_chain(blocks, find_tip(blocks))
    last_s = chain.median_time(max(0, chain.height - DEPTH_BLOCKS))
    heights = chain.first_after(last_s - YEAR_S), chain.first_after(last_s)
    dormant_sat = _write_snapshots(folder, chain, heights, snapshots)
    if dormant_sat < OLD_SAT_MIN:
        raise Invalid(
            "bitcoin_chain_young",
            f"the bitcoin chain in {shown(data)} is too young: a year before its end, it needs "
            f"{OLD_SAT_MIN // 10**8} bitcoins that are older than five years",
        )
    # The first two dates have passed. The third one is a year from now.
    delay_s = max(0, int(time.time()) - last_s)
    schedule = OracleParameters(
        last_s - YEAR_S, YEAR_S, delay_s, DEPTH_BLOCKS, SEAL_BLOCKS, REPORT_BLOCKS
    )
    oracle = Edition(NAME, 1, schema.encode(schedule))
    chapters = sorted((*FIRST_EDITIONS, oracle), key=attrgetter("chapter"))
    return BitcoinYears(dormant_sat, tuple(chapters))


def _write_snapshots(
    folder: BlockFolder, chain: BitcoinChain, heights: Collection[int | None], snapshots: Path
) -> int:
    """Write a snapshot for each height. Returns the satoshis that were old at the first one."""
    first, *later = zip(*(chain.blocks[name].tolist() for name in PLACE), strict=True)
    network = folder.blocks(first[0]).read(first[1] - FRAME_BYTES, MAGIC_BYTES)
    snapshots.mkdir(parents=True, exist_ok=True)
    coins, old_sat = CoinSet(), []
    for height, (file, at, length) in enumerate(later, 1):
        coins.add_block(folder.blocks(file).read(at, length))
        if height in heights:
            held, block = coins.sorted(), bytes(chain.blocks["hash"][height])
            (snapshots / f"utxo-{height}.dat").write_bytes(pack_snapshot(held, block, network))
            is_old = chain.blocks["time"] < chain.median_time(height) - WINDOW_S
            old_sat.append(sum(each.satoshis for each in held if is_old[each.height]))
    return old_sat[0] if old_sat else 0
