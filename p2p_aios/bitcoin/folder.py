"""The folder `blocks` of Bitcoin Core, as a source of blocks."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import Final

import numpy as np

from p2p_aios.bitcoin.blockfiles import BlockFile, read_key
from p2p_aios.bitcoin.chain import Blocks
from p2p_aios.bitcoin.integers import Data
from p2p_aios.bitcoin.scripts import Scripts, find_raw
from p2p_aios.bitcoin.transactions import Part, find_parts
from p2p_aios.bitcoin.undo import find_spent, read_undo
from p2p_aios.documents import shown
from p2p_aios.errors import Invalid

OUTPUT_VALUE_BYTES: Final = 8
RETURN: Final = 0x6A
"""First byte of a script that holds only data."""


@dataclass(frozen=True, slots=True)
class BlockFolder:
    """Files `blk*.dat` and `rev*.dat`, and the key that they are XORed with."""

    path: Path
    key: bytes

    @classmethod
    def open(cls, path: Path) -> "BlockFolder":
        """Raises Invalid(`xor_key_malformed`)."""
        return cls(path, read_key(path))

    def numbers(self) -> list[int]:
        """Numbers of all block files. Raises Invalid(`bitcoin_blocks_missing`)."""
        names = sorted(each.stem[3:] for each in self.path.glob("blk*.dat"))
        if not names:
            raise Invalid(
                "bitcoin_blocks_missing",
                f"{shown(self.path)} has no files blk*.dat: name the folder `blocks` in the data "
                "folder of Bitcoin Core",
            )
        return [int(name) for name in names if name.isdecimal()]

    def blocks(self, number: int) -> BlockFile:
        return BlockFile(self.path / f"blk{number:05}.dat", self.key)

    def undo(self, number: int) -> BlockFile:
        return BlockFile(self.path / f"rev{number:05}.dat", self.key)

    def spent(self, blocks: Blocks) -> tuple[Data, Scripts]:
        """Scripts of the coins that some blocks have spent. blocks: sorted by file."""
        records: list[bytes] = []
        for number, part in self._by_file(blocks):
            records += read_undo(self.undo(number), self.blocks(number), part)
        return find_spent(records)

    def created(self, blocks: Blocks) -> tuple[Data, Scripts]:
        """Scripts of the coins that some blocks have created. blocks: sorted by file."""
        whole = [
            self.blocks(number).read(int(each["at"]), int(each["bytes"]))
            for number, part in self._by_file(blocks)
            for each in part
        ]
        return outputs_of(whole)

    @staticmethod
    def _by_file(blocks: Blocks) -> Iterator[tuple[int, Blocks]]:
        for number, part in groupby(blocks, itemgetter("file")):
            yield int(number), np.array(list(part), blocks.dtype)


def outputs_of(blocks: list[bytes]) -> tuple[Data, Scripts]:
    """Scripts of the outputs in whole blocks, without those that hold only data (OP_RETURN).

    Nobody can spend these, so Bitcoin Core does not store them as coins.

    Raises Invalid(`bitcoin_data_damaged`).
    """
    data = Data(*blocks)
    stops = np.cumsum([len(block) for block in blocks])
    outputs = find_parts(data, np.append(0, stops[:-1]), stops, Part.OUTPUT)
    scripts = find_raw(data, outputs + OUTPUT_VALUE_BYTES)
    is_coin = (scripts.length == 0) | (data.octets[scripts.at] != RETURN)
    return data, scripts.select(np.flatnonzero(is_coin))
