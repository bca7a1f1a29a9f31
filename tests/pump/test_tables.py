"""The pump reads what the reader of tables reads, but changes no value."""

import gzip
import json
import pickle
import re
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, date, datetime
from decimal import Decimal
from unittest.mock import patch

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from compute.contributor.data.tables import TableUse, read_rows
from compute.models.local_data import LocalData
from p2p_aios.cli.pump.options import open_place
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.pump import copying
from p2p_aios.pump.addresses import parse_source
from p2p_aios.pump.chunk_store import FolderStore
from p2p_aios.pump.intake import resume_intake
from p2p_aios.pump.journal import JOURNAL, PumpPlan
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.source import open_source
from p2p_aios.tables import lines
from p2p_aios.tables.dataset import CHUNKS
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import read_table
from tests.pump.datasets import pump, resume, rows_of, silent
from tests.tables.test_reader import GERMAN, SAVED, TABLE, save

ROWS = [tuple(row.values()) for row in TABLE.to_pylist()]
GERMAN_WAY = TableOptions(decimal=",", day_first=True)


@pytest.mark.parametrize(
    "name",
    [
        *("no ending", "pipes.txt", "unicode.txt", "title.csv", "padded-title.csv", "t.csv.gz"),
        *("t.jsonl.xz", "t.csv.zst", "t.zip", "t.parquet.gz", "t.xlsx"),
    ],
)
def test_all_formats_give_the_same_rows(tmp_path, name):
    made = pump(save(tmp_path, SAVED[name], name), tmp_path / "out", part_rows=1)
    assert [column.name for column in made.tables[0].columns] == TABLE.column_names
    assert rows_of(tmp_path / "out", made) == ROWS


@pytest.mark.parametrize(
    ("name", "content", "rows"),
    [
        ("t.csv", "a,b\n x ,NA\n,\ny,1\n", [(" x ", "NA"), (None, None), ("y", "1")]),
        (
            "t.csv",
            "a,b,c\n12E3,Nan,1/2/2024\n7e2,Inf,\n",
            [("12E3", "Nan", "1/2/2024"), ("7e2", "Inf", None)],
        ),
        ("t.csv", "a\n2024-03-01T10:00+02:00\n", [("2024-03-01T10:00+02:00",)]),
        ("t.csv", "a\n2024-03-01T10:00:00.1234567Z\n", [("2024-03-01T10:00:00.1234567Z",)]),
        ("t.csv", "a\n99999999999999.99\n", [("99999999999999.99",)]),
        ("t.csv", "1,Ada\n2,Ben\n", [(1, "Ada"), (2, "Ben")]),
        ("t.csv", "land,2020,2021\nx,5,3\n", [("x", 5, 3)]),
        ("t.csv", "land,2020\nx,5\n", [("x", 5)]),
        ("t.csv", "a,b\n1e5,1e-3\n2,2\n", [("1e5", 0.001), ("2", 2)]),
        (
            "t.csv",
            "a,b,c\n1.9,1.10,1.0\n1.10,2.25,1.25\n",
            [("1.9", Decimal("1.10"), 1), ("1.10", Decimal("2.25"), 1.25)],
        ),
        ("t.csv", "a,b\nInf,true\nnan,1\n", [("Inf", "true"), ("nan", "1")]),
        ("t.csv", "a,b\n0.10000000000000001,999e+307\n", [("0.10000000000000001", "999e+307")]),
        ("t.tsv", 'a\tb\n1\t"so\n\n3\t5"\n', [(1, '"so'), (3, '5"')]),
        ("t.jsonl", '{"a": 1e-400, "b": {}}', [("1e-400", "{}")]),
        ("t.csv", ",a,\n0,1,\n", [(0, 1, None)]),
        ("t.tsv", 'a\tb\n1\t"so\n2\tit\n3\t5"\n', [(1, '"so'), (2, "it"), (3, '5"')]),
        ("t.jsonl", '{"a": 1234567890123456.78, "b": "1"}', [("1234567890123456.78", "1")]),
        ("t.jsonl", '{"a": {"b": "2024-03-01"}}', [({"b": "2024-03-01"},)]),
        (
            "t.jsonl",
            '{"a": "2024-03-01", "b": "2024-03-01T10:00:00Z"}',
            [(date(2024, 3, 1), datetime(2024, 3, 1, 10, tzinfo=UTC))],
        ),
    ],
)
def test_a_type_is_guessed_only_if_nothing_is_lost(tmp_path, name, content, rows):
    made = pump(save(tmp_path, content, name), tmp_path / "out")
    assert rows_of(tmp_path / "out", made) == rows


def test_old_times_of_spark_keep_their_year(tmp_path, caplog):
    far = pa.table({"until": pa.array([datetime(9999, 12, 31)], pa.timestamp("us"))})
    pq.write_table(far, tmp_path / "t.parquet", use_deprecated_int96_timestamps=True)
    made = pump(tmp_path / "t.parquet", tmp_path / "out")
    assert rows_of(tmp_path / "out", made) == [(datetime(9999, 12, 31),)]
    assert not caplog.messages
    fine = far.append_column("at", pa.array([1], pa.timestamp("ns")))
    pq.write_table(fine, tmp_path / "t.parquet", use_deprecated_int96_timestamps=True)
    pump(tmp_path / "t.parquet", tmp_path / "fine")
    assert "without their nanoseconds" in caplog.text


@pytest.mark.parametrize(
    ("name", "later", "told"),
    [
        ("t.csv", b"1.5,x\n", "value_unfit.*line 32, column 'id'.*--text id"),
        ("t.jsonl", b'{"id": "x"}\n', "value_unfit.*line 31, column 'id'"),
        ("t.csv", b"1,\xfc\n", "malformed.*line 32.*--encoding"),
        ("t.csv", b"word,id\nx,1\n", "malformed.*line 32.*another order"),
        ("t.tsv", b'1\t"so\n2\t5"\n', "ambiguous.*line 32.*--no-quotes"),
        ("t.jsonl", b'{"id": 0.1000000000000000055}\n', "value_unfit.*line 31, column 'id'"),
        ("t.jsonl", b'{"other": 1}\n', "malformed.*line 31: the key 'other'"),
    ],
)
def test_a_later_row_is_refused_with_its_line(tmp_path, monkeypatch, name, later, told):
    monkeypatch.setattr(lines, "FIRST_BYTES", 64)
    monkeypatch.setattr(lines, "HEAD_BYTES", 32)
    first = b'{"id": 0.5}\n' * 30 if name == "t.jsonl" else b"id,word\n" + b"1,x\n" * 30
    path = save(tmp_path, first.replace(b",", b"\t" if name == "t.tsv" else b",") + later, name)
    with pytest.raises(Invalid, match=told):
        pump(path, tmp_path / "out")


@pytest.mark.parametrize(
    ("name", "first", "long"),
    [("t.csv", "a\n", "{}\n"), ("t.jsonl", "", '{{"a": {}}}\n')],
)
def test_each_long_number_is_compared_with_its_float(tmp_path, name, first, long):
    numbers = [*(repr(n / 7) for n in range(1, 1300)), "8.2000000000000001"]
    made = pump(save(tmp_path, first + "".join(map(long.format, numbers)), name), tmp_path / "out")
    assert rows_of(tmp_path / "out", made) == [(number,) for number in numbers]


@pytest.mark.parametrize(
    ("name", "content", "told"),
    [
        ("t.csv", "Ada,London\nBen,Paris\n", "line 1: this is taken for the header"),
        ("t.csv", "A1,5\n7,6\n8,2\n", "line 1: this is taken for the header"),
        ("t.csv", "a,b\na,b\n1,2\n3,4\n", "line 2, column 'a': the header comes again"),
        ("t.csv", "a\n1.9\n1.10\n", "line 3, column 'a'.*1.10 becomes 1.1, say --decimal"),
        ("t.csv", "a\n12.50\n3.1\n", "keeps this and the other values as they are written"),
        ("t.csv", "a\n0.12345678901234567891\n", "more digits than a float holds"),
        ("t.csv", "a\n03.04.2024\n", "looks like a date.*--day-first"),
        ("t.tsv", 'text\n"so\nit\n5"\n', "quotes join several lines"),
    ],
)
def test_a_doubt_is_told(tmp_path, caplog, name, content, told):
    pump(save(tmp_path, content, name), tmp_path / "out")
    assert re.search(told, caplog.text)


def test_training_sees_the_same_floats_in_a_file_and_in_its_dataset(tmp_path):
    path = save(tmp_path, "a,b,c,y\n1.50,1.50,1e-3,0\n0.07,2,7e2,1\n")
    floats = pa.table({"a": [1.5, 0.07], "b": [1.5, 2.0], "c": [0.001, 700.0]})
    (table,) = pump(path, tmp_path / "set").tables
    assert read_table(path) == read_table(tmp_path / "set") == floats.append_column("y", [[0, 1]])
    data, chunk_store = (
        LocalData(np.zeros((2, 3), "f4"), np.zeros(2, "i8")),
        FolderStore(tmp_path / "set" / CHUNKS),
    )
    read_rows(table, TableUse(label="y"), lambda chunk: chunk_store.fetch(chunk.cid), data)
    assert data.x.T.tolist() == np.array(floats.columns, "f4").tolist()
    made = pump(path, tmp_path / "floats", reading=TableOptions(decimal="."))
    assert {column.kind for column in made.tables[0].columns} == {"double", "int64"}


def test_a_pump_that_began_with_floats_goes_on_with_them(tmp_path):
    path = save(tmp_path, "a,b\n1.50,1.50\n2.25,2\n")
    made = pump(path, tmp_path / "first", reading=TableOptions(decimal="."))
    plan = PumpPlan(PumpOrder(str(path)), "csv", True, (replace(made.tables[0], chunks=()),))
    (tmp_path / "out" / CHUNKS).mkdir(parents=True)
    (tmp_path / "out" / JOURNAL).write_text(json.dumps(schema.to_json(plan, version=1)) + "\n")
    assert rows_of(tmp_path / "out", resume(tmp_path / "out")) == [(1.5, 1.5), (2.25, 2.0)]


def test_a_packed_file_goes_on_with_its_options(tmp_path, monkeypatch):
    path = save(tmp_path, gzip.compress(GERMAN.encode("cp1252")), "sales.csv.gz")
    take = copying._take_part

    def stop(*given):
        if given[-1].number:
            raise Unavailable("disk_full", "no space")
        return take(*given)

    with monkeypatch.context() as patched, pytest.raises(Unavailable, match="disk_full"):  # noqa: PT012
        patched.setattr(copying, "_take_part", stop)
        pump(path, tmp_path / "out", part_rows=1, reading=replace(GERMAN_WAY, encoding="cp1252"))
    made = resume(tmp_path / "out")
    assert (made.tables[0].name, rows_of(tmp_path / "out", made)) == ("sales", ROWS)


def test_a_pump_that_goes_on_in_another_encoding_begins_again(tmp_path):
    """The bounds of its parts are places in the bytes, which the encoding moves."""
    path, out = save(tmp_path, "town\nKöln\nBonn\n"), tmp_path / "out"
    with patch.object(copying, "write_manifest", side_effect=OSError), suppress(OSError):
        pump(path, out, part_rows=1)
    order = PumpOrder(str(path), reading=TableOptions(encoding="cp1252"))
    made = resume_intake(open_place(str(path), None, False, is_source=True), order, out, 2, silent)
    assert rows_of(out, made) == [("KÃ¶ln",), ("Bonn",)]


def test_a_journal_from_before_these_options_goes_on(tmp_path):
    path = save(tmp_path, "id\n1\n2\n")
    made = pump(path, tmp_path / "first")
    plan = PumpPlan(PumpOrder(str(path)), "csv", True, (replace(made.tables[0], chunks=()),))
    line = json.dumps(schema.to_json(plan, version=1))
    assert "reading" not in line
    (tmp_path / "out" / CHUNKS).mkdir(parents=True)
    (tmp_path / "out" / JOURNAL).write_text(line + "\n")
    assert resume(tmp_path / "out").tables == made.tables


def test_other_machines_get_no_packed_file(tmp_path):
    path = str(save(tmp_path, SAVED["t.csv.gz"], "t.csv.gz"))
    source = open_source(parse_source(path), PumpOrder(path), 1)
    with pytest.raises(Invalid, match=r"pump_option_unfit.*without --ray"):
        pickle.dumps(source)
    source.close()


@pytest.mark.parametrize(
    ("name", "options", "code"),
    [
        ("clean.csv", {"text": ("nosuch",)}, "unknown_column"),
        ("t.jsonl", {"text": ("nosuch",)}, "unknown_column"),
        ("t.parquet", {"reading": GERMAN_WAY}, "pump_option_unfit"),
        ("shop.db", {"reading": GERMAN_WAY}, "pump_option_unfit"),
    ],
)
def test_no_option_is_ignored(tmp_path, name, options, code):
    with pytest.raises(Invalid, match=code):
        pump(save(tmp_path, SAVED.get(name, ""), name), tmp_path / "out", **options)
