"""Data cards, Croissant documents and lineages of real datasets."""

import json
import sqlite3
from pathlib import Path

import mlcroissant
import pytest

from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import Invalid
from p2p_aios.ledger.datasets.records import DatasetRecord
from p2p_aios.provenance.card import GROUP_MIN, DataCard, make_card
from p2p_aios.provenance.commitment import commit_dataset
from p2p_aios.provenance.croissant import Description, read_cards, write_croissant
from p2p_aios.provenance.lineage import draw_lineage, write_lineage
from p2p_aios.pump.dataset import Dataset
from p2p_aios.pump.intake import CHUNKS
from p2p_aios.pump.shelf import ShelfFolder
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.types.datasets import Use, UseTerms
from p2p_aios.units import ZERO_HASH, Address, Hash, Height, Millis
from tests.pump.datasets import pump

ROWS = [
    (i, "ab"[i % 2], None if i % 4 == 0 else i, "rare" if i < 3 else "usual") for i in range(40)
]
TERMS = UseTerms((Use.HEALTH_RESEARCH, Use.NON_COMMERCIAL))


def make(folder: Path, rows: list[tuple[object, ...]] = ROWS) -> tuple[Dataset, DataCard]:
    folder.mkdir()
    database = sqlite3.connect(folder / "people.db")
    database.execute(
        "CREATE TABLE people (id INTEGER PRIMARY KEY, sex TEXT, age INTEGER, kind TEXT)"
    )
    database.executemany("INSERT INTO people VALUES (?, ?, ?, ?)", rows)
    database.commit()
    dataset = pump(folder / "people.db", folder / "data")
    shelf = ShelfFolder(folder / "data" / CHUNKS)
    return dataset, make_card(dataset.tables[0], shelf.fetch, ("sex", "kind"))


def test_a_card_counts_rows_but_hides_small_groups(tmp_path: Path) -> None:
    _, card = make(tmp_path / "a")
    assert {column.name: column.present for column in card.columns} == {
        "id": 40, "sex": 40, "age": 30, "kind": 40,
    }  # fmt: skip
    kind, sex = card.balances
    assert [(each.value, each.rows) for each in sex.counts] == [("a", 20), ("b", 20)]
    assert ([(each.value, each.rows) for each in kind.counts], kind.hidden) == ([("usual", 37)], 3)
    assert GROUP_MIN > 3
    shelf = ShelfFolder(tmp_path)
    dataset, _ = make(tmp_path / "b")
    with pytest.raises(Invalid, match="unknown_column"):
        make_card(dataset.tables[0], shelf.fetch, ("nothing",))


def test_a_commitment_fixes_the_rows_and_hides_them(tmp_path: Path) -> None:
    first, _ = make(tmp_path / "a")
    again, _ = make(tmp_path / "b")
    other, _ = make(tmp_path / "c", ROWS[:-1])
    owner, stranger = OwnerKeys(generate_key()), OwnerKeys(generate_key())
    assert commit_dataset(first, owner) == commit_dataset(again, owner)
    assert commit_dataset(first, owner) != commit_dataset(other, owner)
    assert commit_dataset(first, owner)[1] != commit_dataset(first, stranger)[1]


@pytest.mark.parametrize("is_stored", [False, True])
def test_other_tools_read_the_document(tmp_path: Path, is_stored: bool) -> None:
    dataset, card = make(tmp_path / "a")
    stored = cid_of(b"object") if is_stored else None
    said = Description("people", "Some people.", "https://example.org/licence", TERMS, stored)
    document = write_croissant(dataset, said, sha256(b"content"), [card])
    (tmp_path / "croissant.json").write_bytes(document)
    found = mlcroissant.Dataset(jsonld=str(tmp_path / "croissant.json"))
    assert not found.metadata.issues.errors
    (table,) = found.metadata.record_sets
    kinds = {field.name: str(field.data_types[0]) for field in table.fields}
    assert kinds["age"] == "https://schema.org/Integer"
    assert kinds["sex"] == "https://schema.org/Text"
    assert json.loads(document)["usageInfo"] == [
        "http://purl.obolibrary.org/obo/DUO_0000006",
        "http://purl.obolibrary.org/obo/DUO_0000046",
    ]
    assert read_cards(document) == (card,)
    assert b"usual" in document
    assert b"rare" not in document


def test_strange_documents_have_no_cards() -> None:
    for document in (b"", b"[]", b'{"aios:card": 1}', b'{"aios:card": [{"rows": -1}]}', b"\xff"):
        assert read_cards(document) == ()


def record(name: str, previous: str = "", *sources: str) -> DatasetRecord:
    return DatasetRecord(
        sha256(name.encode()),
        Address(bytes(20)),
        ZERO_HASH,
        sha256(previous.encode()) if previous else None,
        tuple(sha256(source.encode()) for source in sources),
        ZERO_HASH,
        TERMS,
        Millis(0),
        Height(1),
        ZERO_HASH,
        next=None,
        is_bound=False,
        uses=0,
        earlier=None,
    )


def test_a_lineage_names_each_record_once() -> None:
    records = [record("new", "old", "raw"), record("old", "", "raw"), record("raw")]
    names = {Hash(each.id): name for each, name in zip(records, ("new", "old", "raw"), strict=True)}
    lines = [line.rpartition("  ")[0] for line in write_lineage(records, names)]
    assert lines == ["new", "  replaces old", "    made from raw", "  made from raw"]
    picture = draw_lineage(records, names, "svg")
    assert all(name.encode() in picture for name in ("new", "old", "raw"))
    assert picture == draw_lineage(records, names, "svg")
