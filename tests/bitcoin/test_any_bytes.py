"""Any bytes give a value or a named error, in time and memory that their size bounds.

The inputs are real files with seeded damage, because random bytes fail at the first check. Work is
counted in reads and steps, not in seconds.
"""

import os
import tracemalloc
from collections import Counter
from random import Random

import pytest

from p2p_aios.bitcoin.blockfiles import SEARCH_BYTES, BlockFile, list_blocks
from p2p_aios.bitcoin.chain import find_chain, find_tip
from p2p_aios.bitcoin.folder import BlockFolder, outputs_of
from p2p_aios.bitcoin.groups import Groups
from p2p_aios.bitcoin.integers import SATOSHIS_MAX
from p2p_aios.bitcoin.scripts import read_owners
from p2p_aios.bitcoin.snapshot import OVERLAP_BYTES, find_boundary, open_snapshot, read_coins
from p2p_aios.bitcoin.transactions import TransactionParts
from p2p_aios.bitcoin.undo import find_spent
from p2p_aios.errors import Invalid
from testnet.bitcoin.coins import pack_snapshot
from tests.bitcoin.history import REGTEST, coins_after, told_blocks
from tests.bitcoin.plain import as_version_1

CASES = 60
MEMORY_BYTES_MAX = OVERLAP_BYTES + (1 << 20)
EDGES = (b"\0" * 9, b"\xff" * 9, b"\xfe\xff\xff\xff\x7f", b"\xfd\xff\xff", b"\x80" * 7, REGTEST)


def damage(data: bytes, random: Random) -> bytes:
    for _ in range(random.randint(1, 3)):
        at = random.randint(0, random.choice([min(100, len(data)), len(data)]))
        piece = random.choice([random.randbytes(1), random.randbytes(40), random.choice(EDGES)])
        rest = random.choice([data[at + len(piece) :]] * 4 + [data[at:], b""])
        data = data[:at] + random.choice([piece] * 4 + [b""]) + rest
    return data


def read_block(data, _folder):
    read_owners(*outputs_of([data]))


def read_undo(data, _folder):
    read_owners(*find_spent([data]))


def read_block_file(data, folder):
    (folder / "blk00000.dat").write_bytes(data)
    blocks = list_blocks(BlockFile(folder / "blk00000.dat"), 0)
    read_owners(*BlockFolder.open(folder).created(find_chain(blocks, find_tip(blocks)).blocks))


def read_undo_file(data, folder):
    (folder / "rev00000.dat").write_bytes(data)
    source = BlockFolder.open(folder)
    read_owners(*source.spent(list_blocks(source.blocks(0), 0)))


def read_snapshot(data, folder):
    (folder / "utxo.dat").write_bytes(data)
    snapshot = open_snapshot(folder / "utxo.dat")
    find_boundary(snapshot, snapshot.size - 200 if snapshot.size > 200 else 0)
    last, content, coins = read_coins(snapshot, snapshot.first, snapshot.size)
    if last == snapshot.size:  # otherwise the scan says `snapshot_damaged`
        read_owners(content, coins.scripts)
        assert ((coins.satoshis >= 0) & (coins.satoshis <= SATOSHIS_MAX)).all()


@pytest.fixture(scope="module")
def samples(regtest):
    """Small real inputs for each reader, and the blocks of the undo file."""
    source = BlockFolder.open(regtest / "blocks")
    blocks = list_blocks(source.blocks(0), 0)
    busy = blocks[blocks["transactions"] == 3][:3]
    stored = [source.blocks(0).read(int(row["at"]), int(row["bytes"])) for row in busy]
    undo = source.undo(0)
    places = [(at, length) for at, length, head in undo.records(32) if head[0] == 2][:3]
    snapshot = pack_snapshot(coins_after(told_blocks(regtest), 480)[:12], bytes(32), REGTEST)
    return {
        read_block: stored,
        read_undo: [undo.read(*place) for place in places],
        read_block_file: [source.blocks(0).read(0, int(blocks["at"][3]) - 8)],
        read_undo_file: [b"".join(undo.read(at - 8, length + 40) for at, length in places)],
        read_snapshot: [snapshot, as_version_1(snapshot)],
    }, b"".join(REGTEST + len(block).to_bytes(4, "little") + block for block in stored)


@pytest.mark.parametrize(
    "read", [read_block, read_undo, read_block_file, read_undo_file, read_snapshot]
)
def test_any_bytes_give_a_value_or_a_named_error(read, samples, tmp_path, monkeypatch) -> None:
    inputs, blocks = samples
    (tmp_path / "blk00000.dat").write_bytes(blocks)
    steps, outcomes = Counter(), Counter()
    for grammar in (Groups, TransactionParts):

        def counted(*arguments, advance=grammar.advance):
            steps[seed] += 1
            return advance(*arguments)

        monkeypatch.setattr(grammar, "advance", counted)
    seed = None
    for whole in inputs[read]:
        read(whole, tmp_path)
    tracemalloc.start()
    try:
        for seed in range(CASES):
            random = Random(seed)
            data = damage(random.choice(inputs[read]), random)
            try:
                read(data, tmp_path)
            except Invalid as fault:
                outcomes[fault.code] += 1
            assert steps[seed] <= len(data) + len(blocks), f"seed {seed}"
            assert tracemalloc.get_traced_memory()[1] < MEMORY_BYTES_MAX, f"seed {seed}"
    finally:
        tracemalloc.stop()
    assert outcomes
    # Only undo files have checksums. Elsewhere, some damage must reach the last reader.
    assert read is read_undo_file or outcomes.total() < CASES


def test_many_gaps_do_not_read_the_file_again_and_again(tmp_path, monkeypatch) -> None:
    path, pread, sizes = tmp_path / "blk00000.dat", os.pread, []
    path.write_bytes((REGTEST + b"\1\0\0\0\7" + bytes(50_000)) * 100)
    monkeypatch.setattr(os, "pread", lambda *asked: sizes.append(asked[1]) or pread(*asked))
    assert len(list(BlockFile(path).records())) == 100
    assert max(sizes) < 2 * SEARCH_BYTES
    assert sum(sizes) < 2 * path.stat().st_size
