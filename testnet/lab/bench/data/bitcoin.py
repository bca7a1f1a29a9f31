"""Generates snapshots and block files as large as needed, in the formats of Bitcoin Core.

The shares of script types, amounts and group sizes are near those of the main network in 2025. The
encoders are written apart from the readers in `p2p_aios.bitcoin`, so tests can compare both.
"""

from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path
from random import Random
from typing import Final

from testnet.bitcoin.packing import pack_amount, pack_compact, pack_varint

SCRIPTS: Final = (
    (0.27, b"\x00", 20),
    (0.10, b"\x01", 20),
    (0.28, b"\x1c\x00\x14", 20),
    (0.02, b"\x28\x00\x20", 32),
    (0.32, b"\x28\x51\x20", 32),
)
"""Share, beginning and random bytes of each compressed script. The rest is bare multisig."""
MULTISIG_BYTES: Final = 105
HEIGHTS: Final = 400_000, 900_000
"""Of the blocks that have created the coins."""
MAGIC: Final = bytes.fromhex("f9beb4d9")
START_S: Final = 1_600_000_000
"""Time of the first generated block."""


def draw_script(chance: Random) -> bytes:
    """A compressed script: its form, and what is stored of it."""
    place = chance.random()
    for share, head, length in SCRIPTS:
        if place < share:
            return head + chance.randbytes(length)
        place -= share
    return pack_varint(MULTISIG_BYTES + 6) + chance.randbytes(MULTISIG_BYTES)


def draw_coin(chance: Random, *, is_undo: bool) -> bytes:
    """A coin of a snapshot, without its index, or of an undo file."""
    code = pack_varint(2 * chance.randrange(*HEIGHTS))
    amount = pack_amount(int(10 ** chance.uniform(2.7, 9)))
    return code + (b"\0" if is_undo else b"") + amount + draw_script(chance)


def snapshot_parts(coins: int, seed: int) -> Iterator[bytes]:
    """A snapshot of version 2 of the main network."""
    chance = Random(seed)
    sizes = []
    while coins > 0:
        sizes.append(min(coins, chance.choices((1, 2, 3, 30), (80, 14, 5, 1))[0]))
        coins -= sizes[-1]
    yield b"utxo\xff\x02\x00" + MAGIC + bytes(32)
    yield sum(sizes).to_bytes(8, "little")
    for id, size in zip(sorted(chance.randbytes(32) for _ in sizes), sizes, strict=True):
        yield id + pack_compact(size)
        for index in range(size):
            yield pack_compact(index) + draw_coin(chance, is_undo=False)


def write_blocks(folder: Path, blocks: int, transactions: int, seed: int) -> None:
    """Write a chain to `blk00000.dat` and `rev00000.dat`."""
    chance, tip = Random(seed), bytes(32)
    with (
        (folder / "blk00000.dat").open("wb") as whole,
        (folder / "rev00000.dat").open("wb") as undo,
    ):
        for height in range(blocks):
            count = transactions if height else 1
            data, spent = draw_transactions(chance, count)
            header = b"\4\0\0\0" + tip + chance.randbytes(32)
            header += (START_S + 600 * height).to_bytes(4, "little") + bytes(8)
            data = header + pack_compact(count) + data
            whole.write(MAGIC + len(data).to_bytes(4, "little") + data)
            if height:
                undo.write(MAGIC + len(spent).to_bytes(4, "little") + spent)
                undo.write(_hash_twice(tip + spent))
            tip = _hash_twice(header)


def draw_transactions(chance: Random, count: int) -> tuple[bytes, bytes]:
    """Transactions of a block, and its undo data."""
    parts, spent = [], [pack_compact(count - 1)]
    for place in range(count):
        inputs = chance.choices((1, 2, 3, 20), (70, 17, 10, 3))[0] if place else 1
        if place:
            spent.append(pack_compact(inputs))
            spent += [draw_coin(chance, is_undo=True) for _ in range(inputs)]
        outputs = chance.choices((1, 2, 3, 15), (25, 60, 10, 5))[0]
        parts += [b"\2\0\0\0\0\1", pack_compact(inputs)]
        parts += [chance.randbytes(36) + b"\0\xfd\xff\xff\xff" for _ in range(inputs)]
        parts.append(pack_compact(outputs))
        parts += [_output(chance) for _ in range(outputs)]
        parts += [b"\2\x47" + chance.randbytes(71) + b"\x21" + chance.randbytes(33)] * inputs
        parts.append(bytes(4))
    return b"".join(parts), b"".join(spent)


def _output(chance: Random) -> bytes:
    kind = chance.choice((b"\x16\x00\x14", b"\x22\x51\x20"))
    amount = int(10 ** chance.uniform(2.7, 9)).to_bytes(8, "little")
    return amount + kind + chance.randbytes(kind[2])


def _hash_twice(data: bytes) -> bytes:
    return sha256(sha256(data).digest()).digest()
