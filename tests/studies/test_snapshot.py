"""From files as people save them to the rows of a study."""

import json
import random
import sqlite3
from contextlib import closing
from datetime import date
from functools import partial
from itertools import product

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import trio
from threadpoolctl import threadpool_info, threadpool_limits

from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.own_rows import open_rows
from compute.contributor.data.tables import TableUse
from compute.contributor.studies import chunks
from compute.contributor.studies.snapshot import open_snapshot
from compute.contributor.studies.source import name_data, open_source
from compute.studies.rows import RowNeeds
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.tables import lines
from p2p_aios.tables.reader import read_table
from tests.live.aios_here import AiosHere
from tests.studies.snapshots import KEY, cells_of, snap

CELLS = {
    "dose": [0.1, 1234.5, None, None],
    "ill": [1.0, 0.0, 1.0, None],
    "stage": ["4", "4", "4a", None],
    "town": ["Köln", "Köln", "None", None],
    "seen": ["2024-01-31", "2024-02-01", None, "2023-12-24"],
    "void": [None] * 4,
}
PLAIN = """dose,ill,stage,town,seen,void
0.1,1,4,Köln,2024-01-31,
1234.5,0,4,Köln,2024-02-01,
,1,4a,None,,
,,,,2023-12-24,
"""
GERMAN = """;dose;ill;stage;town;seen;void
1;0,1;TRUE;4,0; Ko\u0308ln ;31.01.2024;NA
2;1.234,5;false;"4";Köln;1.2.2024;?
;;;;;;
3;inf;True;4a;None;NA;
4;?;NA;?;NA;24.12.2023;NA
"""
TYPED = pa.table(
    CELLS
    | {
        "dose": pa.array([0.1, 1234.5, -np.inf, np.nan], pa.float32()),
        "ill": [True, False, True, None],
        "stage": pa.array(["4.0", "4", "4a ", ""]).dictionary_encode(),
        "seen": [day and date.fromisoformat(day) for day in CELLS["seen"]],
    }
)
WRITERS = {
    "plain.csv": lambda path: path.write_text(PLAIN),
    "german.csv": lambda path: path.write_text(GERMAN, "utf-8-sig"),
    "t.parquet": partial(pq.write_table, TYPED),
    "t.xlsx": partial(pd.DataFrame(CELLS).to_excel, index=False),
    "t.json": partial(pd.DataFrame(CELLS).to_json, orient="records"),
    "t.csv.gz": pd.DataFrame(CELLS).to_csv,
}


@pytest.fixture
def path(tmp_path):
    (tmp_path / "site.csv").write_text(PLAIN)
    return tmp_path / "site.csv"


@pytest.mark.parametrize("name", WRITERS)
def test_all_files_give_the_same_rows(path, name):
    WRITERS[name](path.with_name(name))
    snapshot = snap(path.with_name(name))
    assert cells_of(snapshot) == CELLS
    assert " ".join(snapshot.rows().kinds.values()) == "number number text text date empty"
    assert snapshot.use == snap(path).use


def test_a_dataset_comes_through_the_sandbox(tmp_path):
    zoned = pa.array([3600] * 4, pa.timestamp("s", "Europe/Berlin"))
    table = TYPED.append_column("at", zoned).append_column("name", [list("abcd")])
    pq.write_table(table, tmp_path / "t.parquet")
    AiosHere({"AIOS_HOME": str(tmp_path)})("pump", "in", tmp_path / "t.parquet", tmp_path / "set")
    for name in ("set", "t.parquet"):
        cells = cells_of(snap(tmp_path / name, left_out=("Name",)))
        assert cells == CELLS | {"at": ["1970-01-01 01:00:00"] * 4}
    origin = DataOrigin(tmp_path / "set", TableUse(), "", bytes_max=10)
    with pytest.raises(Invalid, match="data_too_large"), open_source(origin, KEY, tmp_path):
        pass


def test_the_owners_options_hold_for_typed_columns_too(tmp_path):
    pq.write_table(pa.table({"age": [-99, 5], "land": ["NA", "4.0"]}), tmp_path / "t.parquet")
    cells = cells_of(snap(tmp_path / "t.parquet", missing=("-99",), text=("LAND",)))
    assert cells == {"age": [None, 5], "land": ["NA", "4.0"]}


@pytest.mark.parametrize("name", ["t.csv", "t.jsonl"])
def test_late_rows_decide_types_and_names_as_in_memory(tmp_path, monkeypatch, name):
    monkeypatch.setattr(lines, "FIRST_BYTES", 1024)
    rows = [{"n": n, "code": n, "late": "NA", "day": "01/01/2024"} for n in range(150)]
    rows[90] = {"n": 0.5, "code": "x", "late": 7, "day": "01/13/2024"}
    (path := tmp_path / name).write_text("\n".join(map(json.dumps, rows)))
    if name == "t.csv":
        frame = pd.DataFrame(rows, dtype=object)
        path.write_text(frame[:20].to_csv(index=False) + frame.iloc[20:, ::-1].to_csv(index=False))
    assert cells_of(snap(path, needs=RowNeeds(None, verbatim=True))) == read_table(path).to_pydict()
    origin = DataOrigin(path, TableUse(left_out=("n",)), "")
    names = name_data(origin, KEY)
    assert (names, len(names)) == (trio.run(open_rows, origin, KEY).names, 18)


def test_columns_get_the_studys_spelling_and_gaps_are_counted(path):
    needs = RowNeeds(("DOSE ", "town", "other"), ("DOSE ",))
    snapshot = snap(path, "Ill == true", needs, left_out=("town",))
    rows = snapshot.rows()
    assert rows.kinds == {"DOSE ": "number", "town": "absent", "other": "absent"}
    assert (rows.count, rows.incomplete, cells_of(snapshot)) == (1, 1, {"DOSE ": [0.1]})
    assert rows.add(lambda chunk: 10 * chunk.numbers("Dose")) == [1]
    assert list(snap(path, needs=RowNeeds(("other",))).rows().chunks.map(len)) == [4]
    assert snap(path, needs=RowNeeds(("Do_Se",), verbatim=True)).rows().kinds == {"Do_Se": "number"}


def test_conditions_select_what_sql_selects(path):
    frame = pd.DataFrame(product([1, 2, 3, None], ["f", "m", None]), columns=["a", "b"])
    frame.to_csv(path, index_label="n")
    tests = [
        "a < 2",
        "a >= 2",
        "a != 3",
        "a not in (1, 3)",
        "b = 'f'",
        "b is null",
        "a is not null",
    ]
    choose = random.Random(1).choice

    def condition(depth):
        form = choose(["{} and {}", "{} or {}", "not ({} or {})", "(not {} and {})"])
        return form.format(condition(depth - 1), condition(depth - 1)) if depth else choose(tests)

    with closing(sqlite3.connect(":memory:")) as database:
        frame.to_sql("t", database, index_label="n")
        for where in [*tests, *map(condition, [1, 2, 3] * 8)]:
            expected = [n for (n,) in database.execute(f"select n from t where {where} order by n")]
            assert cells_of(snap(path, where))["n"] == expected, where


@pytest.mark.parametrize(
    ("where", "rows"),
    [
        ("at <= 2024-01-31", [1, 2]),
        ("at == 2024-01-31", [1, 2]),
        ("at > 2024-01-31T00:00", [2, 3]),
        ("at in (2024-01-31 00:00, 2024-02-01)", [1, 3]),
        ("stage == 4.0", [1, 2]),
        ("n in ('2', '4a')", [2]),
        ("void != 'x'", []),
    ],
)
def test_dates_and_codes_in_conditions(path, where, rows):
    path.write_text("n,at,stage,void\n1,2024-01-31,4,\n2,2024-01-31 12:00,4.0,\n3,2024-02-01,4a,\n")
    assert cells_of(snap(path, where))["n"] == rows


@pytest.mark.parametrize(
    ("where", "why"),
    [
        ("dose == 'high'", "study_column_unfit.*has numbers"),
        ("town == 1", "study_column_unfit.*has text"),
        ("stage > 3", "study_column_unfit.*has text"),
        ("seen > 2024", "study_column_unfit.*has dates"),
        ("ill == 1", "unknown_column.*'ill' of --where is not offered$"),
        ("other is missing", "unknown_column.*'other' of --where is not offered$"),
    ],
)
def test_conditions_must_fit_the_offered_columns(path, where, why):
    with pytest.raises(Invalid, match=why):
        snap(path, where, left_out=("ill",))


@pytest.mark.parametrize(
    "text", ["a,b\n1,01/02/2024\n", 'a,b\n1,2\n3,"4\n', "a,b\nx,1\nTotal,1\n", ""]
)
def test_only_the_owner_learns_what_is_wrong_with_a_file(path, text, caplog):
    path.write_text(text)
    with pytest.raises(Invalid) as refusal:
        snap(path)
    assert refusal.value.message == "the site cannot read its data; its log says why"
    assert str(path) in caplog.text


def test_a_file_that_grows_meanwhile_is_tried_again(path, monkeypatch):
    parse = lines.CsvFormat.parse

    def disturbed(form, data):
        path.write_text(path.read_text() + "\n")
        return parse(form, data)

    monkeypatch.setattr(lines.CsvFormat, "parse", disturbed)
    for where in ("", "other > 1"):
        with pytest.raises(Unavailable, match="data_awaited"):
            snap(path, where)


def test_rows_outlast_the_file_and_damage_is_noticed(path):
    first = snap(path)
    (first.folder / "manifest").unlink()  # as after a crash
    assert snap(path, folder=first.folder).digest == first.digest
    path.unlink()
    assert cells_of(snap(path, folder=first.folder)) == CELLS
    first.paths[0].write_bytes(first.paths[0].read_bytes().replace(b"4a", b"4b"))
    for folder in (first.folder, path):
        with pytest.raises(Invalid, match="study_rows_lost"):
            open_snapshot(folder)
    first.paths[0].write_bytes(b"")
    with pytest.raises(Invalid, match="study_rows_lost"):
        cells_of(first)


@pytest.mark.parametrize("times", [1, 3, 10**6])
def test_rows_are_sorted_over_all_chunks(path, monkeypatch, times):
    monkeypatch.setattr(chunks, "CHUNK_ROWS", 100)
    monkeypatch.setattr(chunks, "RUN_BLOCKS", 8)
    time = np.random.default_rng(1).integers(times, size=950).tolist()
    pd.DataFrame({"time": time}).to_csv(path, index_label="n")
    needs = RowNeeds(("n", "time"), ("time",), "time")
    cells = cells_of(snapshot := snap(path, needs=needs))
    assert cells["time"] == sorted(time, reverse=True)
    assert dict(zip(*cells.values(), strict=True)) == dict(enumerate(time))
    assert list(snapshot.rows().chunks.map(len)) == [100] * 9 + [50]
    assert list(snap(path, "n < 0", needs).rows().chunks.map(len)) == [0]


def test_chunks_are_calculated_with_one_thread(path):
    chunks._libraries.cache_clear()
    with threadpool_limits(2):
        (pools,) = snap(path).rows().chunks.map(lambda _: threadpool_info())
    assert all(pool["num_threads"] == 1 for pool in pools)
