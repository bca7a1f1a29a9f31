"""The readers find in real data what Bitcoin Core and a plain parser find."""

import bz2
import gzip
import json
from collections import Counter
from pathlib import Path
from random import Random
from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.bitcoin import walking
from p2p_aios.bitcoin.blockfiles import BlockFile, list_blocks
from p2p_aios.bitcoin.chain import find_chain, find_tip, shown_hash
from p2p_aios.bitcoin.integers import Data, expand_amounts, read_compact, read_varint
from p2p_aios.bitcoin.scripts import ScriptType, find_raw, read_owners
from p2p_aios.bitcoin.snapshot import find_boundary, open_snapshot, read_coins
from p2p_aios.bitcoin.transactions import Part, find_parts
from p2p_aios.bitcoin.undo import find_spent, read_undo
from testnet.bitcoin.packing import pack_amount, pack_compact, pack_varint
from testnet.lab.bench.data.bitcoin import snapshot_parts
from tests.bitcoin.plain import PlainBlock, records

ZERO = np.array([0])


@given(st.lists(st.integers(0, 21_000_000 * 10**8), min_size=1))
def test_numbers_are_read_as_they_were_written(numbers: list[int]) -> None:
    for pack, read in (
        (pack_varint, read_varint),
        (pack_amount, lambda data, at: expand_amounts(read_varint(data, at))),
        (lambda each: pack_compact(each % 65_536), lambda data, at: read_compact(data, at)[0]),
    ):
        parts = [pack(each) for each in numbers]
        starts = np.cumsum([0, *map(len, parts)])[:-1]
        expected = [each % 65_536 for each in numbers] if pack(300)[0] == 253 else numbers
        assert read(Data(*parts), starts).tolist() == expected


def test_the_snapshot_has_the_coins_that_core_counts(regtest: Path) -> None:
    snapshot = open_snapshot(regtest / "utxo-snapshot.dat")
    known = json.loads((regtest / "gettxoutsetinfo.json").read_text())["hash_serialized_3"]
    last, data, coins = read_coins(snapshot, snapshot.first, snapshot.size)
    assert (last, snapshot.network) == (snapshot.size, "regtest")
    assert shown_hash(snapshot.block) == known["bestblock"]
    assert len(coins.heights) == snapshot.coins == known["txouts"]
    assert int(coins.satoshis.sum()) == round(known["total_amount"] * 10**8)
    assert coins.heights.max() == known["height"]
    assert set(read_owners(data, coins.scripts).types) == {*ScriptType}


def test_undo_data_and_outputs_are_those_of_core(regtest: Path) -> None:
    """Also beside blocks that lost, which spend other coins after the same previous block."""
    with gzip.open(regtest / "getblock_v3.jsonl.gz") as lines:
        blocks: list[Any] = [json.loads(line) for line in lines]
    source = BlockFile(regtest / "blocks" / "blk00000.dat")
    chain = find_chain(list_blocks(source, 0), bytes.fromhex(blocks[-1]["hash"])[::-1])
    assert [shown_hash(bytes(each)) for each in chain.blocks["hash"]] == [
        each["hash"] for each in blocks
    ]
    assert find_tip(list_blocks(source, 0)) == chain.tip
    heights = range(len(blocks))
    assert [chain.median_time(height) for height in heights] == [
        each["mediantime"] for each in blocks
    ]
    assert chain.first_after(blocks[200]["mediantime"]) == min(
        height for height in heights if blocks[height]["mediantime"] == blocks[200]["mediantime"]
    )
    transactions = [each for block in blocks for each in block["tx"]]
    spent = [
        each["prevout"]["scriptPubKey"]["hex"]
        for transaction in transactions
        for each in transaction["vin"]
        if "prevout" in each
    ]
    undo = read_undo(BlockFile(regtest / "blocks" / "rev00000.dat"), source, chain.blocks)
    data, scripts = find_spent(undo)
    assert Counter(keys(data, scripts)) == Counter(keys(*raw_scripts(spent)))

    created = [each["scriptPubKey"]["hex"] for tx in transactions for each in tx["vout"]]
    order = np.sort(chain.blocks, order="at")
    data = Data(source.read(0, source.path.stat().st_size))
    outputs = find_parts(data, order["at"], order["at"] + order["bytes"], Part.OUTPUT)
    assert Counter(keys(data, find_raw(data, outputs + 8))) == Counter(keys(*raw_scripts(created)))


def raw_scripts(texts: list[str]) -> Any:
    """Scripts as Core prints them, in the form of an output."""
    scripts = [bytes.fromhex(text) for text in texts]
    parts = [pack_compact(len(script)) + script for script in scripts]
    data = Data(*parts)
    return data, find_raw(data, np.cumsum([0, *map(len, parts)])[:-1])


def keys(data: Data, scripts: Any) -> list[tuple[int, int]]:
    owners = read_owners(data, scripts)
    return list(zip(owners.low.tolist(), owners.high.tolist(), strict=True))


def mainnet_blocks(folder: Path) -> list[bytes]:
    """Blocks of the main network, of 2009 to 2017."""
    names = ("block370661.dat", "block413567.raw", "block481829.dat")
    early = bz2.decompress((folder / "blocks1-256.bz2").read_bytes())
    busy = bz2.decompress((folder / "277647.dat.bz2").read_bytes())
    return [*records(early), *records(busy), *((folder / name).read_bytes() for name in names)]


def test_real_blocks_are_read_as_the_specification_says(shared: Path) -> None:
    folder = shared / "data" / "bitcoin-blocks"
    if not folder.is_dir():
        pytest.skip("no blocks of the main network in the shared folder")
    blocks = mainnet_blocks(folder)
    assert len(blocks) > 250
    plain = [PlainBlock(block) for block in blocks]
    stops = np.cumsum([len(block) for block in blocks])
    starts = np.append(0, stops[:-1])
    data = Data(*blocks)
    assert len(find_parts(data, starts, stops, Part.INPUT)) == sum(each.inputs for each in plain)
    scripts = find_raw(data, find_parts(data, starts, stops, Part.OUTPUT) + 8)
    found = [data.cut(*each) for each in zip(scripts.at, scripts.length, strict=True)]
    assert found == [script for each in plain for script in each.scripts]


def test_the_result_does_not_depend_on_guesses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Many lanes find what one lane finds, also if scripts look like coins."""
    header, count, *rest = snapshot_parts(2_000, seed=7)
    decoy = b"".join(rest)[:900]
    coin = b"\1\0" + pack_varint(900_000) + pack_amount(5) + pack_varint(len(decoy) + 6) + decoy
    hostile = [bytes(31) + bytes([place]) + coin for place in range(20)]
    total = int.from_bytes(count, "little") + len(hostile)
    path = tmp_path / "snapshot.dat"
    path.write_bytes(header + total.to_bytes(8, "little") + b"".join(hostile + rest))
    snapshot, found = open_snapshot(path), []
    for lane_bytes in (1 << 30, 700, 48):
        monkeypatch.setattr(walking, "LANE_BYTES", lane_bytes)
        last, _, coins = read_coins(snapshot, snapshot.first, snapshot.size)
        assert (last, len(coins.heights)) == (snapshot.size, total)
        found.append((coins.satoshis.tolist(), coins.scripts.at.tolist()))
    assert found[0] == found[1] == found[2]


def test_ranges_meet(tmp_path: Path) -> None:
    path = tmp_path / "snapshot.dat"
    path.write_bytes(b"".join(snapshot_parts(20_000, seed=8)))
    snapshot = open_snapshot(path)
    marks = Random(1).sample(range(snapshot.first, snapshot.size - 100_000), 5)
    starts = [snapshot.first, *(find_boundary(snapshot, mark) for mark in sorted(marks))]
    assert None not in starts
    ranges = zip(starts, [*starts[1:], snapshot.size], strict=True)
    found = [(*read_coins(snapshot, start, stop), stop) for start, stop in ranges]  # type: ignore[arg-type]
    assert all(last == stop for last, _, _, stop in found)
    assert sum(len(coins.heights) for _, _, coins, _ in found) == snapshot.coins
