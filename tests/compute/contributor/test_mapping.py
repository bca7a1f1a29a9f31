"""A table with a site's own names and codes serves as a clean one does."""

from dataclasses import replace
from pathlib import Path
from tempfile import mkdtemp

import pandas as pd
import pyarrow as pa
import pytest
import trio

from compute.contributor.data.changes import hash_version
from compute.contributor.data.listed_columns import list_columns
from compute.contributor.data.mapping_file import MappingDraft
from compute.contributor.data.named_tables import arrange_tables
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.own_rows import load_data, open_rows
from compute.contributor.data.tables import TableUse
from compute.contributor.studies.snapshot import take_snapshot
from compute.contributor.studies.source import name_data
from compute.contributor.studies.used_rows import UsedRows
from compute.features.document import CategoryFeature, ClassLabel, FeaturesDocument, NumberFeature
from compute.studies.cohort import parse_where
from p2p_aios.errors import Invalid
from tests.compute.contributor.test_own_rows import check_same
from tests.pump.datasets import pump
from tests.studies.snapshots import ALL, KEY, cells_of

AGES = [*range(21, 80)]
OWN = pd.DataFrame({"Nr": range(60), "Alter": [-99, *AGES], "Geschl": [1, 2, None] * 20})
OWN["Tod"] = ["ja", "Nein "] * 30
CLEAN = pd.DataFrame({"age": [None, *AGES], "sex": ["m", "f", None] * 20, "dead": [2, 1] * 30})
MAPPING = """
columns = { Nr = "id", alter = "age", Geschl = "sex", Tod = "dead" }
codes = { age = { -99 = "" }, Geschl = { 1 = "m", 2 = "f" }, dead = { ja = 2, nein = 1 } }
"""
FEATURES = NumberFeature("age", "40", "10", True), CategoryFeature("sex", ("f", "m"), True)
DOCUMENT = FeaturesDocument(1, ClassLabel("dead", ("1", "2")), FEATURES, (), 5)


def save(frame, path):
    if not path.suffix:
        pump(save(frame, path.with_suffix(".parquet")), path)
    elif path.suffix == ".jsonl":
        frame.to_json(path, orient="records", lines=True)
    else:
        (frame.to_csv if path.suffix == ".csv" else frame.to_parquet)(path, index=False)
    return path


def arrange(path, mapping="", further=(), **use):
    (file := path.with_name("mapping.toml")).write_text(mapping)
    drafts = {"main": MappingDraft().read(file)} if mapping else {}
    places = {"main": path} | dict(further)
    return arrange_tables(DataOrigin(path, TableUse(**use), ""), places, drafts)


def snap(origin, where=""):
    folder = origin.place.parent
    memory = UsedRows(folder / "used")
    return take_snapshot(Path(mkdtemp(dir=folder)), origin, KEY, ALL, parse_where(where), memory)


@pytest.mark.parametrize(
    "name", ["own.csv", "own.parquet", "own.jsonl", pytest.param("own", marks=pytest.mark.slow)]
)
def test_a_mapped_table_gives_the_rows_of_a_clean_one(tmp_path, name):
    (clean,) = arrange(save(CLEAN, tmp_path / "clean.csv"))
    (mapped,) = arrange(save(OWN, tmp_path / name), MAPPING, left_out=("Nr",))
    assert cells_of(snap(mapped, "sex == 'm'")) == cells_of(snap(clean, "sex == 'm'"))
    assert list_columns(mapped, KEY, tmp_path) == ("age", "sex", "dead")
    both = [trio.run(open_rows, origin, KEY) for origin in (mapped, clean)]
    for strict in (False, True) if mapped.place.is_file() else (True,):
        check_same(*(it.for_document(DOCUMENT, is_protected=True, is_strict=strict) for it in both))
    (plain,) = arrange(mapped.place, MAPPING, label="Tod", left_out=("age", "sex"))
    assert trio.run(load_data, plain, KEY).y.tolist() == [2, 1] * 30


@pytest.mark.parametrize(
    ("cells", "codes", "expected"),
    [
        (["1", " 1.0", "1,0", "01", "1.000"], {"1": "a"}, ["a", "a", "a", "01", "1.000"]),
        ([1, 2, 3, None], {"1.0": "2", "2": "1"}, [2, 1, 3, None]),
        ([1.234, -99.0], {"-99": ""}, [1.234, None]),
        ([True, False], {"true": "yes", "false": "no"}, ["yes", "no"]),
        (["W", "x", "", None], {"w": "f", "*": "other"}, ["f", "other", "", None]),
        ([1.0, float("nan")], {"1": "a"}, ["a", None]),
        ([None], {"w": "f"}, [None]),
    ],
)
def test_codes(cells, codes, expected):
    mapping = MappingDraft(codes=[("c", *pair) for pair in codes.items()]).finish()
    assert mapping.apply(pa.table({"c": cells}))["c"].to_pylist() == expected


@pytest.mark.parametrize(
    ("mapping", "why"),
    [
        ('columns.Altr = "age"', "no column 'altr'"),
        ('codes.sx.w = "f"', "no column 'sx'"),
        ('columns.Alter = "tod"', "two columns"),
        ('columns.Alter = ""', "needs a name"),
        ('colums.Alter = "age"', "its sections"),
        ('codes.Tod = { 1 = "a", "1.0" = "b" }', "two meanings"),
        ('codes.Tod.1.5 = "a"', "needs quotes"),
        ('codes.Tod."" = "a"', "empty cell"),
        ('codes.w = "f"', "must be a section"),
        ('reading.decimals = ","', "decimals"),
        ("Alter;age", "line 1"),
    ],
)
def test_mistakes_are_found_at_the_start(tmp_path, mapping, why):
    with pytest.raises(Invalid, match=why):
        arrange(save(OWN, tmp_path / "own.csv"), mapping)


@pytest.mark.parametrize("name", ["nr", "ID"])
def test_a_column_is_left_out_of_all_tables_under_either_name(tmp_path, name):
    own, labs = save(OWN, tmp_path / "own.csv"), save(CLEAN, tmp_path / "labs.csv")
    origins = arrange(own, MAPPING, {"raw": own, "labs": labs}, left_out=(name,))
    save(CLEAN.assign(id=1, Nr=2), labs)
    for origin in origins:
        assert len(cells_of(snap(origin))) == len(list_columns(origin, KEY, tmp_path)) == 3
        assert len(trio.run(open_rows, origin, KEY).list_columns(None)) == 3
    with pytest.raises(Invalid, match="no table has a column"):
        arrange(own, MAPPING, left_out=("number",))
    save(OWN.rename(columns={"Nr": "Fall"}), own)
    with pytest.raises(Invalid, match="cannot read its data; its log says why"):
        snap(origins[0])


def test_a_mapping_escapes_neither_the_account_nor_the_memory(tmp_path):
    copy = save(OWN[::-1], tmp_path / "copy.csv")
    mapped, raw = arrange(copy, MAPPING, {"raw": save(OWN, tmp_path / "own.csv")})
    assert trio.run(open_rows, mapped, KEY).names & name_data(mapped, KEY) & name_data(raw, KEY)
    assert hash_version(mapped) != hash_version(replace(raw, place=copy))
    memory = UsedRows(tmp_path / "used")
    for where in ("Nr < 15", "Nr >= 30"):
        memory.remember(where, snap(raw, where).use, "ab")
    for where, why in {"id < 16": "fewer than 10", "id < 16 or id >= 30": "union"}.items():
        assert why in memory.concerns(snap(mapped, where).use, "ab", 10)[0]


@pytest.mark.parametrize(
    "text",
    [
        "case A,flu\ncase B,gout\ncase C,cold\n",
        "case A,unknown\ncase B,44\ncase C,51\n",
        "case A,unknown,f\n" + "case B,44,f\n" * 20,
        "case A,unknown,170\ncase B,44,181\ncase C,51,165\n",
    ],
)
def test_a_row_that_passes_for_a_header_is_not_published(tmp_path, text):
    (path := tmp_path / "rows.csv").write_text(text)
    assert not list_columns(*arrange(path), KEY, tmp_path)
    assert list_columns(*arrange(path, "reading.header = false"), KEY, tmp_path)[0] == "column_1"


def test_a_header_above_numbers_and_categories_is_published(tmp_path):
    path = save(CLEAN[["age", "sex"]], tmp_path / "rows.csv")
    assert list_columns(*arrange(path), KEY, tmp_path) == ("age", "sex")
