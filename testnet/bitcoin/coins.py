"""Finds all coins of a small bitcoin chain, and writes snapshots like those of Bitcoin Core.

`bitcoin-cli dumptxoutset` does the same for a chain of any size, but it needs a running Bitcoin
Core. Here, each block is read from the first one on, one transaction after the other.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from operator import attrgetter
from typing import Final

from p2p_aios.bitcoin.chain import HEADER_BYTES, hash_twice
from p2p_aios.errors import Invalid
from testnet.bitcoin.packing import pack_amount, pack_compact, pack_script, pack_varint

SCRIPT_BYTES_MAX: Final = 10_000
"""Nobody can spend a coin with a longer script, so Bitcoin Core does not store it."""
RETURN: Final = b"\x6a"
"""First byte of a script that holds only data."""
NO_TRANSACTION: Final = bytes(32)
"""What the first transaction of a block spends."""


@dataclass(frozen=True, slots=True)
class HeldCoin:
    """An unspent coin."""

    id: bytes
    """Of the transaction, as bitcoin stores it."""
    index: int
    height: int
    is_coinbase: bool
    satoshis: int
    script: bytes


class CoinSet:
    """The coins that are unspent after some blocks."""

    def __init__(self) -> None:
        self.height = 0
        """Nobody can spend the coin of the first block, so the second one is read first."""
        self._coins: dict[tuple[bytes, int], HeldCoin] = {}

    def sorted(self) -> list[HeldCoin]:
        """In the order of a snapshot."""
        return [self._coins[place] for place in sorted(self._coins)]

    def add_block(self, block: bytes) -> None:
        """Spend and create the coins of the next block.

        Raises Invalid(`bitcoin_data_damaged`).
        """
        self.height += 1
        try:
            for id, spent, created in read_transactions(block):
                is_coinbase = spent[0][0] == NO_TRANSACTION
                for place in spent[is_coinbase:]:
                    del self._coins[place]
                for index, (satoshis, script) in enumerate(created):
                    if script[:1] != RETURN and len(script) <= SCRIPT_BYTES_MAX:
                        coin = HeldCoin(id, index, self.height, is_coinbase, satoshis, script)
                        self._coins[id, index] = coin
        except KeyError, IndexError:
            raise Invalid(
                "bitcoin_data_damaged",
                f"bitcoin block {self.height} is damaged, or spends a coin that does not exist",
            ) from None


Spent = list[tuple[bytes, int]]
Created = list[tuple[int, bytes]]


def read_transactions(block: bytes) -> Iterator[tuple[bytes, Spent, Created]]:
    """The id of each transaction, the coins that it spends, and the amounts and scripts of those
    that it creates. Raises IndexError if the block ends too early.
    """
    reader = _Reader(block, HEADER_BYTES)
    for _ in range(reader.compact()):
        version = reader.take(4)
        has_witness = block[reader.at] == 0
        if has_witness:
            reader.take(2)
        start = reader.at
        spent, created = [], []
        for _ in range(reader.compact()):
            spent.append((reader.take(32), reader.number(4)))
            reader.take(reader.compact() + 4)
        for _ in range(reader.compact()):
            created.append((reader.number(8), reader.take(reader.compact())))
        body = block[start : reader.at]
        if has_witness:
            for _ in spent:
                for _ in range(reader.compact()):
                    reader.take(reader.compact())
        yield hash_twice(version + body + reader.take(4)), spent, created


class _Reader:
    def __init__(self, data: bytes, at: int) -> None:
        self.data, self.at = data, at

    def take(self, length: int) -> bytes:
        self.at += length
        if self.at > len(self.data):
            raise IndexError
        return self.data[self.at - length : self.at]

    def number(self, length: int) -> int:
        return int.from_bytes(self.take(length), "little")

    def compact(self) -> int:
        """CompactSize of `serialize.h`."""
        first = self.number(1)
        return first if first < 253 else self.number(1 << first - 252)


def pack_snapshot(coins: Iterable[HeldCoin], block: bytes, network: bytes) -> bytes:
    """A snapshot of version 2. coins: in the order of `CoinSet.sorted`.

    block: hash of the last block, as bitcoin stores it. network: its magic number.
    """
    parts, count = [], 0
    for id, group in groupby(coins, attrgetter("id")):
        held = list(group)
        count += len(held)
        parts += [id, pack_compact(len(held))]
        for coin in held:
            parts += [pack_compact(coin.index), pack_varint(2 * coin.height + coin.is_coinbase)]
            parts += [pack_amount(coin.satoshis), pack_script(coin.script)]
    return b"".join([b"utxo\xff\x02\x00", network, block, count.to_bytes(8, "little"), *parts])
