"""Snapshots of all unspent coins, as the command `dumptxoutset` of Bitcoin Core writes them.

The coins are in the order of their transaction ids. In version 2, the coins of a transaction
follow its id and their number. Version 1 (Bitcoin Core 27 and older) repeats the id for each coin.

A snapshot of the main network has about 10 GB, so it is read in ranges.
"""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import numpy as np

from p2p_aios.bitcoin.blockfiles import NETWORKS
from p2p_aios.bitcoin.groups import SNAPSHOT_1, SNAPSHOT_2, Groups
from p2p_aios.bitcoin.integers import Data, Ints, expand_amounts, read_varint
from p2p_aios.bitcoin.scripts import Scripts, find_compressed
from p2p_aios.bitcoin.walking import walk_stretches
from p2p_aios.documents import shown
from p2p_aios.errors import Invalid

MAGIC: Final = b"utxo\xff"
VERSION: Final = 2
OVERLAP_BYTES: Final = 4_000_000
"""More than the coins of one transaction need."""
SETTLING_BYTES: Final = 16_000
_HEADER_BYTES: Final = {1: 40, 2: 51}


@dataclass(frozen=True, slots=True)
class CoinSnapshot:
    """A snapshot, and what its header says."""

    path: Path
    version: int
    block: bytes
    """Hash of the block after which it was made."""
    coins: int
    network: str | None
    """Name of the network. Version 1 does not tell it."""
    size: int

    @property
    def first(self) -> int:
        """Position of the first coin."""
        return _HEADER_BYTES[self.version]

    @property
    def grammar(self) -> Groups:
        return SNAPSHOT_1 if self.version == 1 else SNAPSHOT_2


def open_snapshot(path: Path) -> CoinSnapshot:
    """Read the header of a snapshot. Raises Invalid(`snapshot_foreign`) and OSError."""
    with open(path, "rb") as file:
        head, size = file.read(_HEADER_BYTES[VERSION]), os.fstat(file.fileno()).st_size
    if size < _HEADER_BYTES[VERSION if head.startswith(MAGIC) else 1]:
        raise Invalid("snapshot_foreign", f"{shown(path)} is too short to be a snapshot")
    if not head.startswith(MAGIC):
        return CoinSnapshot(path, 1, head[:32], int.from_bytes(head[32:40], "little"), None, size)
    version, network = int.from_bytes(head[5:7], "little"), NETWORKS.get(head[7:11])
    if version != VERSION or network is None:
        what = f"version {version}" if version != VERSION else "a custom signet or other network"
        raise Invalid(
            "snapshot_foreign",
            f"{shown(path)} is a snapshot of {what}: this program reads versions 1 "
            f"and {VERSION}, of the networks {', '.join(NETWORKS.values())}",
        )
    coins = int.from_bytes(head[43:51], "little")
    return CoinSnapshot(path, version, head[11:43], coins, network, size)


@dataclass(frozen=True, slots=True)
class Coins:
    """Coins of a snapshot. All arrays have the shape (n,)."""

    heights: Ints
    """Of the blocks that created them."""
    satoshis: Ints
    scripts: Scripts


def find_boundary(snapshot: CoinSnapshot, mark: int) -> int | None:
    """Where a transaction begins, soon after a mark. None if there is none within 4 MB.

    What looks like a transaction may be none. But who walks on from there meets the real ones
    after a few steps, and stays with them.
    """
    with open(snapshot.path, "rb") as file:
        file.seek(mark)
        data = Data(file.read(OVERLAP_BYTES))
    for match in snapshot.grammar.likely.finditer(data.octets.data, 0, data.size):
        stop = match.start() + SETTLING_BYTES
        ends, _ = walk_stretches(
            data, snapshot.grammar, np.array([match.start()]), np.array([stop])
        )
        if ends[0] <= data.size:
            return mark + int(ends[0])
    return None


def read_coins(snapshot: CoinSnapshot, start: int, stop: int) -> tuple[int, Data, Coins]:
    """The coins of all transactions that begin in a range of the file.

    start: where a transaction begins. Returns also the position behind the last one, which is
    `FAR` if the data is impossible, for example if nothing begins at `start`.
    """
    with open(snapshot.path, "rb") as file:
        file.seek(start)
        data = Data(file.read(stop - start + OVERLAP_BYTES))
    bounds = np.array([0]), np.array([min(stop - start, data.size)])
    ends, found = walk_stretches(data, snapshot.grammar, *bounds)
    heights, amounts, scripts = snapshot.grammar.layout(data, found)
    coins = Coins(
        read_varint(data, heights) >> 1,
        expand_amounts(read_varint(data, amounts)),
        find_compressed(data, scripts),
    )
    return start + int(ends[0]), data, coins
