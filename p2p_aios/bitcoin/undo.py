"""Finds the coins that blocks have spent, in the undo files of Bitcoin Core.

Bitcoin Core writes the coins that a block spends to an undo file, so that it can put them back. The
record does not name its block. It has a checksum over the hash of the previous block and the data.
So each record is compared with the blocks that have as many transactions. If another block with
the same previous block has as many transactions too, the number of inputs tells them apart. If it
does not, and different addresses have spent something, only a running Bitcoin Core can help.
"""

from collections import defaultdict
from collections.abc import Sequence

import numpy as np

from p2p_aios.bitcoin.blockfiles import CHECKSUM_BYTES, BlockFile
from p2p_aios.bitcoin.chain import Blocks, hash_twice, shown_hash
from p2p_aios.bitcoin.groups import UNDO, find_coins, undo_coin
from p2p_aios.bitcoin.integers import Data, compact_at, read_compact
from p2p_aios.bitcoin.scripts import Scripts, find_compressed, read_owners
from p2p_aios.bitcoin.transactions import Part, find_parts
from p2p_aios.documents import shown
from p2p_aios.errors import Invalid


def read_undo(undo: BlockFile, source: BlockFile, blocks: Blocks) -> list[bytes]:
    """The undo data of each block. Blocks that spend nothing are left out.

    undo, source: the files with undo data and blocks that have the same number.
    blocks: those blocks of the file that are wanted.

    Raises Invalid: `undo_missing`, `undo_ambiguous`, and as `BlockFile.records`.
    """
    if not undo.path.exists():
        raise Invalid(
            "undo_missing",
            f"{shown(undo.path)} is missing: the folder is not complete, or Bitcoin Core runs with "
            "-prune",
        )
    content = undo.read(0, undo.path.stat().st_size)
    sized: dict[int, list[int]] = defaultdict(list)
    for row, count in enumerate(blocks["transactions"].tolist()):
        sized[count - 1].append(row)
    found: dict[int, list[bytes]] = {row: [] for rows in sized.values() for row in rows}
    previous = blocks["previous"].tolist()
    for at, length, head in undo.records(CHECKSUM_BYTES):
        candidates = sized.get(compact_at(head, 0)[0], [])
        if length <= 1 or not candidates:
            continue
        data = content[at : at + length]
        checksum = content[at + length : at + length + CHECKSUM_BYTES]
        for place, row in enumerate(candidates):
            if hash_twice(previous[row] + data) == checksum:
                found[row].append(data)
                # Most records are in the order of their blocks: try this one last.
                candidates.append(candidates.pop(place))
                break
    return [
        _choose(found[row], source, blocks[row])
        for row in sorted(found)
        if blocks["transactions"][row] > 1
    ]


def _choose(records: Sequence[bytes], source: BlockFile, block: Blocks) -> bytes:
    """The record that belongs to the block. All have its previous block and its length."""
    name = f"block {shown_hash(bytes(block['hash']))}"
    if len(set(records)) > 1:
        data = Data(source.read(int(block["at"]), int(block["bytes"])))
        inputs = find_parts(data, np.array([0]), np.array([data.size]), Part.INPUT)
        records = [each for each in records if len(find_spent([each])[1].at) == len(inputs) - 1]
    if not records:
        raise Invalid(
            "undo_missing",
            f"the undo data of {name} is missing or damaged: start Bitcoin Core once, so that "
            "it repairs its files, or use a folder that was copied while it did not run",
        )
    if len(set(records)) > 1 and len(set(map(_spenders, records))) > 1:
        raise Invalid(
            "undo_ambiguous",
            f"two blocks with the same previous block have undo data that may belong to {name}: "
            "read the blocks from a running Bitcoin Core, with --core instead of --blocks",
        )
    return records[0]


def _spenders(record: bytes) -> bytes:
    """The addresses that have spent something, in any order: competing blocks often have the same
    transactions."""
    owners = read_owners(*find_spent([record]))
    return np.unique(np.stack([owners.low, owners.high]), axis=1).tobytes()


def find_spent(records: Sequence[bytes]) -> tuple[Data, Scripts]:
    """The scripts of all coins in some undo data. Raises Invalid(`bitcoin_data_damaged`)."""
    records = records or [b"\0"]  # as that of a block that spends nothing
    data = Data(*records)
    stops = np.cumsum([len(each) for each in records])
    starts = np.append(0, stops[:-1])
    coins = find_coins(data, UNDO, starts + read_compact(data, starts)[1], stops)
    return data, find_compressed(data, undo_coin(data, coins)[2])
