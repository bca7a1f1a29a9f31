"""Data cards, Croissant documents and lineages of real datasets."""

import json
import sqlite3
from dataclasses import replace
from datetime import date
from pathlib import Path

import mlcroissant
import pytest

from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import Invalid
from p2p_aios.ledger.datasets.records import DatasetRecord
from p2p_aios.provenance.card import GROUP_MIN, DataCard, make_card
from p2p_aios.provenance.commitment import commit_dataset
from p2p_aios.provenance.croissant import Description, read_cards, read_licence, write_croissant
from p2p_aios.provenance.licences import find_contradiction
from p2p_aios.provenance.lineage import draw_lineage, write_lineage
from p2p_aios.pump.chunk_store import FolderStore
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.tables.dataset import CHUNKS, Dataset
from p2p_aios.types.datasets import Use, UseTerms
from p2p_aios.units import ZERO_HASH, Address, Epoch, Hash, Height, Millis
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
    chunk_store = FolderStore(folder / "data" / CHUNKS)
    return dataset, make_card(dataset.tables[0], chunk_store.fetch, ("sex", "kind"))


def test_a_card_counts_rows_but_hides_small_groups(tmp_path: Path) -> None:
    _, card = make(tmp_path / "a")
    assert {column.name: column.present for column in card.columns} == {
        "id": 40, "sex": 40, "age": 30, "kind": 40,
    }  # fmt: skip
    kind, sex = card.balances
    assert [(each.value, each.rows) for each in sex.counts] == [("a", 20), ("b", 20)]
    assert ([(each.value, each.rows) for each in kind.counts], kind.hidden) == ([("usual", 37)], 3)
    assert GROUP_MIN > 3
    chunk_store = FolderStore(tmp_path)
    dataset, _ = make(tmp_path / "b")
    with pytest.raises(Invalid, match="unknown_column"):
        make_card(dataset.tables[0], chunk_store.fetch, ("nothing",))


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
    assert [term["url"] for term in json.loads(document)["usageInfo"]] == [
        "http://purl.obolibrary.org/obo/DUO_0000006",
        "http://purl.obolibrary.org/obo/DUO_0000046",
    ]
    assert read_cards(document) == (card,)
    assert b"usual" in document
    assert b"rare" not in document


def test_any_names_give_a_valid_document_that_says_what_the_chain_enforces(tmp_path: Path) -> None:
    dataset, _ = make(tmp_path / "a")
    names = ("first name", "first_name", "content", "..", "a/b", "x:y", "@id", "größe\u202e\n")
    columns = tuple(replace(dataset.tables[0].columns[0], name=name) for name in names)
    table = replace(dataset.tables[0], schema="", columns=columns, key=names[:1])
    dataset = replace(dataset, tables=tuple(replace(table, name=name) for name in names))
    owner, user = generate_key().address, generate_key().address
    terms = UseTerms((Use.RESEARCH,), (user,), Epoch(5))
    said = Description("people", "", "", terms, None, owner, date(2026, 1, 31))
    document = write_croissant(dataset, said, sha256(b"content"), [])
    metadata = mlcroissant.Dataset(jsonld=json.loads(document)).metadata
    assert [table.name for table in metadata.record_sets] == list(names)
    assert {tuple(field.name for field in table.fields) for table in metadata.record_sets} == {
        names
    }
    assert [licence.name for licence in metadata.license] == ["No licence is given"]
    assert read_licence(document) == ""
    assert [creator.name for creator in metadata.creators] == [format_address(owner)]
    assert (metadata.date_published.day, metadata.url) == (31, f"aios:{sha256(b'content').hex()}")
    usage = {term["termCode"]: term["name"] for term in json.loads(document)["usageInfo"]}
    assert list(usage) == ["DUO_0000042", "DUO_0000046", "DUO_0000026", "DUO_0000025"]
    assert format_address(user) in usage["DUO_0000026"]
    assert "epoch 5" in usage["DUO_0000025"]
    assert document.decode().isprintable()


FREE = UseTerms((Use.NO_RESTRICTION,))
RESEARCH = UseTerms((Use.RESEARCH,))


@pytest.mark.parametrize(
    ("licence", "terms", "why"),
    [
        ("https://creativecommons.org/licenses/by/4.0/", TERMS, "health only, no commercial use"),
        ("https://creativecommons.org/licenses/by/4.0/", FREE, None),
        ("CC BY 4.0", RESEARCH, "no commercial use"),
        ("https://spdx.org/licenses/CC0-1.0.html", replace(FREE, until=0), "a time limit"),
        ("ODbL-1.0", replace(FREE, users=()), "some accounts only"),
        ("MIT", UseTerms((Use.NO_RESTRICTION, Use.RETURN_TO_OWNER)), "promises of each user"),
        ("https://creativecommons.org/licenses/by-nc-sa/4.0/", RESEARCH, None),
        ("CC-BY-NC-4.0", TERMS, "research about health only"),
        ("CC-BY-NC-4.0", FREE, "but the terms allow it"),
        ("https://example.org/permit", TERMS, None),
        ("", TERMS, None),
    ],
)
def test_an_open_licence_must_agree_with_the_terms(licence, terms, why) -> None:
    said = find_contradiction(licence, terms)
    assert said is None if why is None else said.endswith(why)


def test_strange_documents_have_no_cards() -> None:
    for document in (
        b"",
        b"[]",
        b'{"aios:card": 1}',
        b'{"aios:card": [{"rows": -1}]}',
        b"\xff",
        b"[" * 40_000,
    ):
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
