"""Undo data does not name its block. It is found also if two blocks compete."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from p2p_aios.bitcoin.blockfiles import list_blocks
from p2p_aios.bitcoin.chain import hash_twice
from p2p_aios.bitcoin.folder import BlockFolder
from p2p_aios.bitcoin.scripts import read_owners
from p2p_aios.errors import Invalid
from testnet.bitcoin.packing import pack_amount, pack_compact, pack_varint

MAGIC = bytes.fromhex("fabfb5da")
PREVIOUS = bytes([5]) * 32
Spent = Sequence[Sequence[int]]
"""For each transaction but the first one, numbers of the addresses whose coins it spends."""


def transaction(inputs: int) -> bytes:
    spent = (bytes(36) + b"\0" + bytes(4)) * inputs
    return b"\1\0\0\0" + pack_compact(inputs) + spent + b"\1" + bytes(8) + b"\1\x51" + bytes(4)


def block_of(spent: Spent) -> bytes:
    header = b"\1\0\0\0" + PREVIOUS + bytes([len(spent)]) * 32 + bytes(12)
    return header + pack_compact(len(spent) + 1) + b"".join(map(transaction, (1, *map(len, spent))))


def undo_of(spent: Spent) -> bytes:
    coin = pack_varint(2 * 7) + b"\0" + pack_amount(10**8) + b"\0"
    coins = [b"".join(coin + bytes([address]) * 20 for address in each) for each in spent]
    return pack_compact(len(spent)) + b"".join(
        pack_compact(len(each)) + held for each, held in zip(spent, coins, strict=True)
    )


def spenders(folder: Path, own: Spent, *records: Spent) -> set[int]:
    """Who has spent coins in a block, with these records in the undo file."""
    block = block_of(own)
    (folder / "blk00000.dat").write_bytes(MAGIC + len(block).to_bytes(4, "little") + block)
    with (folder / "rev00000.dat").open("wb") as file:
        for undo in map(undo_of, records):
            file.write(MAGIC + len(undo).to_bytes(4, "little") + undo + hash_twice(PREVIOUS + undo))
    found = BlockFolder.open(folder)
    owners = read_owners(*found.spent(list_blocks(found.blocks(0), 0)))
    return {int(low) & 0xFF for low in owners.low}


def test_the_number_of_inputs_tells_competing_blocks_apart(tmp_path: Path) -> None:
    assert spenders(tmp_path, [[1], [2, 3]], [[4], [5]], [[1], [2, 3]]) == {1, 2, 3}


def test_the_same_coins_in_another_order_are_no_problem(tmp_path: Path) -> None:
    assert spenders(tmp_path, [[1], [2, 3]], [[2, 3], [1]], [[1], [2, 3]]) == {1, 2, 3}


@pytest.mark.parametrize(
    ("code", "records"),
    [
        ("undo_ambiguous", ([[1], [2, 3]], [[1], [2, 4]])),
        ("undo_missing", ([[1], [2]], [[3], [4]])),
        ("undo_missing", ()),
    ],
)
def test_other_cases_have_an_error(tmp_path: Path, code: str, records: Sequence[Spent]) -> None:
    with pytest.raises(Invalid) as caught:
        spenders(tmp_path, [[1], [2, 3]], *records)
    assert caught.value.code == code
