"""Which blocks belong to the chain, and which of them are in the window of five years.

A folder of Bitcoin Core also holds blocks that lost against others. The chain of a block is found
by going back from it to the first block.
"""

import hashlib
from bisect import bisect_left
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from p2p_aios.errors import Invalid

HEADER_BYTES: Final = 80
YEAR_S: Final = 31_557_600
"""365.25 days."""
WINDOW_S: Final = 5 * YEAR_S
"""A coin is dormant if its address has spent nothing for this long."""
MEDIAN_BLOCKS: Final = 11
NO_HASH: Final = bytes(32)
FIRST_BLOCKS: Final = {
    "000000000019d6689c085ae165831e934ff763ae46a2a6c172b3f1b60a8ce26f": "main",
    "000000000933ea01ad0ee984209779baaec3ced90fa3f408719526f8d77f4943": "testnet3",
    "00000000da84f2bafbbc53dee25a72ae507ff4914b867c565be350b0da8bf043": "testnet4",
    "00000008819873e925422c1ff0f99f7cc9bbb232af63a077a480a3633bee1ef6": "signet",
    "0f9188f13cb7b2c71f2a335e3a4fc328bf5beb436012afca590b1a11466e2206": "regtest",
}
"""Hash of the first block of each network, and its name."""
BLOCK: Final = np.dtype(
    [
        ("hash", "V32"),
        ("previous", "V32"),
        ("time", "<i8"),
        ("bits", "<i8"),
        ("transactions", "<i8"),
        ("file", "<i8"),
        ("at", "<i8"),
        ("bytes", "<i8"),
    ]
)
"""A block: hashes as in the header, time in seconds, difficulty as in the header, place on disk."""
Blocks: TypeAlias = NDArray[Any]
"""Array of `BLOCK`, shape (n,)."""


@dataclass(frozen=True, slots=True)
class BitcoinChain:
    """The blocks from the first one to a tip, in order of height."""

    blocks: Blocks

    @property
    def height(self) -> int:
        return len(self.blocks) - 1

    @property
    def tip(self) -> bytes:
        return bytes(self.blocks["hash"][-1])

    def median_time(self, height: int) -> int:
        """Median of the times of a block and the ten blocks before it, in seconds."""
        times = sorted(self.blocks["time"][max(0, height - MEDIAN_BLOCKS + 1) : height + 1])
        return int(times[len(times) // 2])

    def in_window(self) -> NDArray[np.bool_]:
        """For each height, whether the block's time is at most five years before the tip."""
        return np.asarray(self.blocks["time"] >= self.median_time(self.height) - WINDOW_S)

    def first_after(self, time: int) -> int | None:
        """Height of the first block whose median time is at least `time`, or None."""
        heights = range(len(self.blocks))
        place = bisect_left(heights, time, key=self.median_time)
        return place if place < len(self.blocks) else None


def row_of(header: bytes, transactions: int = 0, *place: int) -> tuple[Any, ...]:
    """A row of `BLOCK`. place: its last three fields, if they are known."""
    time, bits = (int.from_bytes(header[start : start + 4], "little") for start in (68, 72))
    return hash_twice(header), header[4:36], time, bits, transactions, *(place or (0, 0, 0))


def find_network(blocks: Blocks) -> str | None:
    """Name of the network whose first block is among these, or None."""
    firsts = blocks["hash"][blocks["previous"] == np.void(NO_HASH)].tolist()
    return FIRST_BLOCKS.get(shown_hash(firsts[0])) if firsts else None


def find_tip(blocks: Blocks) -> bytes:
    """Hash of the block whose chain has cost the most work. blocks: in any order.

    Raises Invalid(`bitcoin_blocks_missing`).
    """
    known = {each: number for number, each in enumerate(blocks["hash"].tolist())}
    previous, costs = blocks["previous"].tolist(), [_work(bits) for bits in blocks["bits"].tolist()]
    sums: dict[bytes, int] = {NO_HASH: 0}
    for start in known:
        path, at = [], start
        while at not in sums and at in known:
            path.append(at)
            at = previous[known[at]]
        # The blocks behind a gap belong to no chain.
        work = sums.get(at, -1)
        for each in reversed(path):
            work = work + costs[known[each]] if work >= 0 else -1
            sums[each] = work
    tip = max(sums, key=lambda each: sums[each])
    if tip == NO_HASH:
        raise Invalid(
            "bitcoin_blocks_missing",
            "the first block is missing: the folder is not complete, or Bitcoin Core runs with "
            "-prune",
        )
    return tip


def _work(bits: int) -> int:
    """Expected number of hashes for a block. bits: its target, as in the header."""
    target = (bits & 0xFFFFFF) << 8 * (bits >> 24) >> 24
    return (1 << 256) // (target + 1)


def find_chain(blocks: Blocks, tip: bytes) -> BitcoinChain:
    """The chain that ends with the block `tip`. blocks: in any order, with blocks that lost.

    Raises Invalid: `unknown_bitcoin_block`, `bitcoin_blocks_missing`.
    """
    place = {block: number for number, block in enumerate(blocks["hash"].tolist())}
    previous = blocks["previous"].tolist()
    if tip not in place:
        raise Invalid(
            "unknown_bitcoin_block",
            f"the snapshot was made at block {shown_hash(tip)}, which the block data does not "
            "contain: it belongs to another chain, or is newer than the block data",
        )
    order: list[int] = []
    at = tip
    while at != NO_HASH:
        if at not in place:
            raise Invalid(
                "bitcoin_blocks_missing",
                f"block {shown_hash(at)} is missing, {len(order)} blocks before the tip: the "
                "folder is not complete, or Bitcoin Core runs with -prune",
            )
        order.append(place[at])
        at = previous[order[-1]]
    return BitcoinChain(blocks[order[::-1]])


def hash_twice(data: bytes) -> bytes:
    return hashlib.sha256(hashlib.sha256(data).digest()).digest()


def shown_hash(digest: bytes) -> str:
    """A block hash as people write it: with the last byte first."""
    return digest[::-1].hex()
