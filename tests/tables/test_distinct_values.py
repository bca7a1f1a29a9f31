"""Every reader keeps the number of a column's distinct values, or a note says why it does not."""

import ctypes
import json
import random
import re
import sqlite3
from contextlib import closing
from datetime import date, timedelta

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from compute.batch.table_parts import open_marked
from compute.contributor.data.file_rows import load_strictly, load_usually, name_loaded
from compute.contributor.data.mapping import MappedColumn, TableMapping
from compute.contributor.data.row_names import name_rows
from compute.contributor.data.tables import TableUse
from compute.planning.tables import load_rows
from p2p_aios.tables import lines
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.tables.reader import ANY_PURPOSE, TablePurpose, load_table
from p2p_aios.tables.scanning import ScannedTable, open_untyped
from tests.pump.datasets import pump, rows_of
from tests.tables.test_reader import workbook
from tests.tables.test_readstat import call, sas_writer, write

ROWS = 60
HEADED = TableOptions(header=True)
RELEASED = TablePurpose(keeps_apart=False)
WHY = re.compile(r"read as one|become one")
TRUST = {1: "not at all", **dict.fromkeys(range(2, 7), ".."), 7: "fully"}
IDENTIFIERS = {
    "digits16": lambda n: 2**53 + n,
    "digits18": lambda n: -(10**17) - n,
    "digits20": lambda n: 2**63 + n,
    "digits30": lambda n: 10**29 + n,
    "sentinel": lambda n: 2**63 + n if n else -1,
}
VALUES = IDENTIFIERS | {
    "section": lambda n: f"1.{n + 1}",
    "diagnosis": lambda n: f"{250 + n // 2}.1{'0' * (n % 2)}",
    "mixed": lambda n: f"250.{n}" if n else "V01",
    "comma": lambda n: f"1,{n + 1}",
    "padded": lambda n: "0" * (n % 3) + str(n // 3 + 1),
    "power": lambda n: f"1e{n // 2}" if n % 2 else str(10 ** (n // 2)),
    "fraction": lambda n: f"0.1{n + 1:020}",
    "pointed": lambda n: f"{2**53 + n}.0",
    "beside": lambda n: 2**60 + n if n else 0.5,
    "letter": lambda n: "aAbBcCdDeEfF"[n],
    "region": lambda n: ("NA", "EU", "None", "-")[n % 4],
    "moment": lambda n: f"2024-03-01 10:00:00.{n:09}",
    "day": lambda n: str(date(2024, 1, 1) + timedelta(n)),
    "amount": lambda n: n / 7,
}
"""For each column: its value number n, from 0 to 11."""


def draw_columns(seed):
    chance = random.Random(seed)
    drawn = {name: chance.choices(range(12), k=ROWS) for name in VALUES}
    # In sorted rows, the two values that would merge lie in different parts.
    order = sorted if seed % 2 else list
    return {name: [*map(VALUES[name], order(own))] for name, own in drawn.items()}


def as_rows(columns):
    return [list(columns), *zip(*columns.values(), strict=True)]


def as_texts(columns):
    return {name: [*map(str, cells)] for name, cells in columns.items()}


def write_sas(path, columns, labels):
    """Write texts, and numbers with these labels."""
    text, double, formats = 0, 5, {name: f"{name}F".upper().encode() for name in labels}
    with sas_writer(path) as writer:
        variables = []
        for name in columns:
            kind, size = (double, 8) if name in labels else (text, 40)
            own = call("add_variable", writer, name.encode(), kind, ctypes.c_size_t(size))
            call("variable_set_format", own, formats.get(name, b""))
            variables.append(own)
        call("begin_writing_sas7bdat", writer, None, ctypes.c_long(ROWS))
        for row in as_rows(columns)[1:]:
            call("begin_row", writer)
            for own, cell in zip(variables, row, strict=True):
                if isinstance(cell, str):
                    call("insert_string_value", writer, own, cell.encode())
                else:
                    call("insert_double_value", writer, own, ctypes.c_double(cell))
            call("end_row", writer)
    for name, named in labels.items():
        with sas_writer(path.with_suffix(".sas7bcat")) as writer:
            own = call("add_label_set", writer, double, formats[name])
            for code, label in named.items():
                call("label_double_value", own, ctypes.c_double(code), label.encode())
            call("begin_writing_sas7bcat", writer, None)


def write_table(path, columns):
    """Store the cells with their own types, as far as the format holds them."""
    header, *rows = as_rows(columns)
    records = [dict(zip(header, row, strict=True)) for row in rows]
    match path.suffix:
        case ".csv":
            pd.DataFrame(as_texts(columns)).to_csv(path, index=False)
        case ".jsonl":
            path.write_text("\n".join(map(json.dumps, records)))
        case ".json":
            path.write_text(json.dumps(records))
        case ".xlsx":
            path.write_bytes(workbook(rows=as_rows(as_texts(columns))))
        case ".parquet":
            kinds = pa.int64(), pa.int64(), pa.uint64(), pa.decimal128(38), pa.decimal128(20)
            typed = {n: pa.array(columns[n], k) for n, k in zip(IDENTIFIERS, kinds, strict=True)}
            pq.write_table(pa.table(as_texts(columns) | typed), path)
        case ".sas7bdat":
            write_sas(path, as_texts(columns), {})
        case _:
            write(path, as_texts(columns))
    return path


def scan(opening):
    with opening as untyped:
        table = ScannedTable(untyped, lambda _: False)
        return pa.concat_tables(table.parts(list(table.types))), table.notes


def check_counts(columns, table, notes):
    for name, cells in columns.items():
        is_told = any(f"'{name}'" in note and WHY.search(note) for note in notes)
        is_kept = len(table[name].unique().drop_null()) == len({*cells})
        assert is_kept or (is_told and name not in IDENTIFIERS), name
        assert not (is_told and name in ("amount", "day", *IDENTIFIERS)), name


def check_pump(columns, source, folder):
    pumped = zip(*rows_of(folder, pump(source, folder)), strict=True)
    assert [len({*cells}) for cells in pumped] == [len({*cells}) for cells in columns.values()]
    loaded = load_table(folder)
    check_counts(columns, loaded.table, loaded.notes)


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("ending", ["csv", "jsonl", "json", "parquet"])
def test_whole_files_and_parts(tmp_path, monkeypatch, ending, seed):
    path = write_table(tmp_path / f"t.{ending}", columns := draw_columns(seed))
    check_pump(columns, path, tmp_path / "dataset")
    monkeypatch.setattr(lines, "FIRST_BYTES", 4096)
    for loaded in load_table(path), load_strictly(path, TableUse(), HEADED).loaded:
        check_counts(columns, loaded.table, loaded.notes)
    check_counts(columns, *scan(open_untyped(path, HEADED)))
    check_counts(columns, *scan(open_marked(path, HEADED, [], ANY_PURPOSE)))


@pytest.mark.parametrize(
    ("seed", "ending"), [*enumerate(["xlsx", "sav", "dta", "xpt", "sas7bdat"])]
)
def test_workbooks_and_files_of_statistics(tmp_path, seed, ending):
    path = write_table(tmp_path / f"t.{ending}", columns := draw_columns(seed))
    loaded = load_table(path)
    check_counts(columns, loaded.table, loaded.notes)
    check_pump(columns, path, tmp_path / "dataset")


@pytest.mark.parametrize("seed", range(4))
def test_data_frames_and_dicts(seed):
    columns = draw_columns(seed)
    for rows in columns, pd.DataFrame(columns), pd.DataFrame(as_texts(columns), dtype="category"):
        loaded = load_rows(rows, DEFAULT_OPTIONS)
        check_counts(columns, loaded.table, loaded.notes)


def test_sqlite_and_numpy(tmp_path):
    drawn = draw_columns(0)
    columns = as_texts(drawn) | {name: drawn[name] for name in ("digits16", "digits18", "beside")}
    with closing(sqlite3.connect(path := tmp_path / "t.sqlite")) as database, database:
        database.execute(f"create table t ({', '.join(columns)})")
        marks = ", ".join("?" * len(columns))
        database.executemany(f"insert into t values ({marks})", as_rows(columns)[1:])
    check_pump(columns, path, tmp_path / "dataset")
    np.savez(tmp_path / "t.npz", x=np.array([drawn["digits20"]], np.uint64).T)
    assert load_table(tmp_path / "t.npz").table[0].to_pylist() == drawn["digits20"]


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("ending", ["sav", "dta", "sas7bdat"])
def test_labelled_codes_stay_apart_and_in_order(tmp_path, ending, seed):
    chance, path = random.Random(f"{ending} {seed}"), tmp_path / f"t.{ending}"
    labels = {code: chance.choice(["..", ".. (2)", "Other", "other ", "12"]) for code in range(12)}
    codes = chance.choices(range(13), k=ROWS)
    if ending == "sas7bdat":
        write_sas(path, {"answer": codes}, {"answer": labels})
    else:
        write(path, {"answer": codes}, variable_value_labels={"answer": labels})
    loaded = load_strictly(path, TableUse(), HEADED).loaded if seed else load_table(path)
    book = loaded.codebooks["answer"].codes
    assert [book[text] for text in loaded.table["answer"].to_pylist()] == codes
    assert [*book.values()] == sorted({*labels, *codes})


def test_a_scale_has_seven_levels_and_three_for_earlier_work(tmp_path):
    columns = {"trust": [*TRUST] * 9, "age": range(63)}
    path = write(tmp_path / "t.sav", columns, variable_value_labels={"trust": TRUST})
    loaded, old = load_table(path), load_table(path, purpose=RELEASED)
    inner = [f".. ({code})" for code in range(2, 7)]
    assert loaded.table["trust"][:7].to_pylist() == ["not at all", *inner, "fully"]
    assert old.table["trust"][:7].to_pylist() == [*TRUST.values()]
    assert WHY.search(old.notes[-1])
    assert frozenset() < name_rows(old.table) < name_loaded(loaded, TableUse(), DEFAULT_OPTIONS)
    mapping = TableMapping((MappedColumn("trust", "trust", ("..", ".. (2)"), ("some", "little")),))
    mapped, _ = load_usually(path, TableUse(mapping=mapping), TableOptions(missing=(".. (4)",)))
    assert mapped.table["trust"][1:4].to_pylist() == ["little", "some", None]


def test_long_identifiers_of_json_find_their_earlier_budget(tmp_path):
    path = write_table(tmp_path / "t.jsonl", {"id": range(2**64, 2**64 + 40), "age": range(40)})
    old = load_table(path, purpose=RELEASED).table
    assert old["id"].type == pa.float64()
    assert frozenset() < name_rows(old) < name_loaded(load_table(path), TableUse(), DEFAULT_OPTIONS)


def test_identifiers_that_a_program_has_rounded_get_a_note(tmp_path):
    columns = {"id": [float(10**17 + n) for n in range(3)], "age": [30, 40, 50]}
    (book := tmp_path / "t.xlsx").write_bytes(workbook(rows=as_rows(columns)))
    for rows in book, write(tmp_path / "t.sav", columns), pd.DataFrame(columns):
        (note,) = load_rows(rows, DEFAULT_OPTIONS).notes
        assert "column 'id': these numbers are floats" in note


@pytest.mark.parametrize("twin", ["1.10", "1.1000000000000000001"])
def test_fractions_of_json_that_are_one_float_get_a_note(tmp_path, monkeypatch, twin):
    monkeypatch.setattr(lines, "FIRST_BYTES", 256)
    path, cells = tmp_path / "t.jsonl", ["1.1", *["1.2"] * ROWS, twin]
    path.write_text("".join(f'{{"price": 2.50, "section": {cell}}}\n' for cell in cells))
    scan(open_marked(path, DEFAULT_OPTIONS, of_batch := [], ANY_PURPOSE))
    for (note,) in load_table(path).notes, scan(open_untyped(path, DEFAULT_OPTIONS))[1], of_batch:
        assert "in 'section', different numbers are read as one value" in note
    assert not load_strictly(path, TableUse(), DEFAULT_OPTIONS).loaded.notes


def test_usual_spellings_of_one_number_get_no_note(tmp_path):
    columns = {"x": ["1", "1.0", " 1", "-0.0", "0", "NA", "?", "2.5"], "y": ["1.50", "1.25"] * 4}
    assert not load_table(write_table(tmp_path / "t.csv", columns)).notes


def test_a_row_of_units_may_have_gaps_above_dates(tmp_path):
    (path := tmp_path / "t.csv").write_text("city,area,sold\n,-,\n" + "Bern,90,2024-01-31\n" * 2)
    loaded = load_table(path)
    assert loaded.lines.tolist() == [3, 4]
    assert "row of units is left out" in loaded.notes[0]
    assert len(load_table(path, purpose=RELEASED).table) == 3
