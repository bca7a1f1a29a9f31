"""What a validator finds when it counts the rows of a dataset again."""

import itertools
import json
import shutil
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.provenance.card import BalanceCard, make_card
from p2p_aios.provenance.commitment import commit_dataset
from p2p_aios.provenance.counting import CountingOrder, count_again
from p2p_aios.provenance.order import CheckingOrder
from p2p_aios.provenance.recount import compare_cards
from p2p_aios.sdk import Client
from p2p_aios.sdk.datasets.checker import check_card
from p2p_aios.sdk.storage.node_store import NodeStore
from p2p_aios.storage.objects.decoding import read_label
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.tables.dataset import (
    CHUNKS,
    Consistency,
    DataChunk,
    DataColumn,
    Dataset,
    DataTable,
    read_manifest,
    write_manifest,
)
from p2p_aios.types.cardchecks import CardFinding
from p2p_aios.types.datasets import DatasetId
from p2p_aios.units import ZERO_HASH, Cid, Hash
from tests.compute.contributor.test_data_origin import make_dataset
from tests.provenance.registering import card_of, register, store
from tests.rpc.serving import serving
from tests.rpc.world import ALICE

OWNER = OwnerKeys(ALICE)


def damage(folder: Path) -> Path:
    """A copy whose manifest names a file that is not Parquet."""
    copy = shutil.copytree(folder, folder.with_name("damaged"))
    dataset = read_manifest(copy)
    table = dataset.tables[0]
    junk = replace(table.chunks[0], cid=cid_of(b"junk"))
    (copy / CHUNKS / f"{format_cid(junk.cid)}.parquet").write_bytes(b"junk")
    changed = replace(table, chunks=(junk, *table.chunks[1:]))
    write_manifest(copy, replace(dataset, tables=(changed,)))
    return copy


def test_a_card_with_a_column_that_does_not_exist_is_wrong(tmp_path: Path) -> None:
    folder = make_dataset(tmp_path)
    strange = replace(card_of(folder, "c"), balances=(BalanceCard("nothing", (), 0),))
    order = CountingOrder(read_manifest(folder).tables, (strange,))
    assert count_again(lambda: json.dumps(schema.to_json(order)).encode()) == "wrong_card"


@pytest.mark.parametrize(
    "table",
    [
        pa.table([[1], [2]], names=["c", "c"]),
        pa.table({"c": [[1], [2]]}),
        pa.table({"other": [1]}),
    ],
)
def test_strange_files_do_not_silence_a_checker(tmp_path: Path, table: pa.Table) -> None:
    """Otherwise the owner of a false card would let its checkers crash, and they seem lazy."""
    folder, file = make_dataset(tmp_path), tmp_path / "strange.parquet"
    pq.write_table(table, file)
    order = CountingOrder(read_manifest(folder).tables, (card_of(folder, "c"),))
    pieces = itertools.chain(
        [json.dumps(schema.to_json(order))], itertools.repeat(file.read_bytes())
    )
    assert count_again(lambda: next(pieces)) in ("other_data", "wrong_card")


async def test_the_sandbox_lacks_nothing_that_honest_data_needs(tmp_path: Path) -> None:
    """Some libraries load time zones or modules only when a column of their kind comes."""
    kinds = (
        *(pa.timestamp("us", "Europe/Berlin"), pa.timestamp("ns"), pa.duration("ns"), pa.date64()),
        *(pa.time64("us"), pa.float32(), pa.bool_(), pa.decimal128(22, 2), pa.string(), pa.uint8()),
    )
    numbers = pa.array([1] * 20, pa.int64())
    rows = pa.table({str(kind): numbers.cast(kind) for kind in kinds})
    rows = rows.append_column("word", pa.array(["a"] * 20).dictionary_encode())
    file = tmp_path / "kinds.parquet"
    pq.write_table(rows, file, compression="zstd")
    chunk = DataChunk(cid_of(file.read_bytes()), 20, file.stat().st_size)
    columns = tuple(DataColumn(name, "", "", False, "") for name in rows.schema.names)
    table = DataTable("", "kinds", "", columns, (), (), (chunk,))
    card = make_card(table, lambda _: file, rows.schema.names)
    assert [each.counts[0].rows for each in card.balances] == [20] * rows.num_columns

    async def read(_: Cid) -> bytes:
        return file.read_bytes()

    dataset = Dataset(1, "parquet", Consistency.ONE_STATE, (), (table,))
    assert await compare_cards(dataset, (card,), read) is CardFinding.RIGHT


def test_a_card_counts_the_rows_that_are_there(tmp_path: Path) -> None:
    """The manifest comes from the owner, who would like to have more."""
    folder = make_dataset(tmp_path)
    honest, dataset = card_of(folder, "c"), read_manifest(folder)
    table = dataset.tables[0]
    more = replace(table.chunks[0], rows=10**6)
    write_manifest(
        folder, replace(dataset, tables=(replace(table, chunks=(more, *table.chunks[1:])),))
    )
    assert card_of(folder, "c") == honest
    assert honest.rows == 3


async def test_a_checker_tells_false_cards_from_other_data(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = make_dataset(tmp_path)
    card, damaged = card_of(folder, "c"), damage(folder)
    more = replace(card.columns[0], present=card.columns[0].present + 1)
    false = replace(card, columns=(more, *card.columns[1:]))
    async with serving() as served, Client(served.url) as client:
        seed, trails = ZERO_HASH, list[Hash]()

        async def check(dataset: DatasetId, registered: Path, stored: Path) -> CardFinding:
            held = await store(client, stored)
            key = read_label(OWNER, held.map.label).key
            salt, _ = commit_dataset(read_manifest(registered), OWNER)
            order = CheckingOrder(dataset, held.cid, key, salt, seed, served.url)
            found = await check_card(order)
            trails.append(found.trail)
            return found.finding

        right, wrong = [await register(served.backend, folder, (each,)) for each in (card, false)]
        assert await check(right, folder, folder) is CardFinding.RIGHT
        assert await check(wrong, folder, folder) is CardFinding.WRONG_CARD
        assert len(set(trails)) == 1, "validators with the same rows have the same trail"
        seed = Hash(b"1" * 32)
        assert await check(right, folder, folder) is CardFinding.RIGHT
        assert trails[-1] not in (trails[0], ZERO_HASH), "nobody can use that of another check"
        assert await check(right, folder, damaged) is CardFinding.OTHER_DATA
        broken = await register(served.backend, damaged, (card,))
        assert await check(broken, damaged, damaged) is CardFinding.OTHER_DATA

        async def refuse(*_: object) -> None:
            raise Invalid("unauthorized", "the token has expired")

        for method in ("get_into", "get"):
            monkeypatch.setattr(NodeStore, method, refuse)
        with pytest.raises(Unavailable, match="unauthorized"):
            await check(right, folder, folder)
