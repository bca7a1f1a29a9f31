"""The pump reads what the reader of tables reads, but changes no value."""

import gzip
import json
import pickle
from dataclasses import replace
from datetime import UTC, date, datetime

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.pump import intake
from p2p_aios.pump.journal import JOURNAL, PumpPlan
from p2p_aios.pump.places import parse_source
from p2p_aios.pump.source import PumpOrder, open_source
from p2p_aios.tables import lines
from p2p_aios.tables.options import TableOptions
from tests.pump.datasets import pump, resume, rows_of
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
        ("t.csv", "a\n1e5\n2\n", [(1e5,), (2,)]),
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


def test_old_times_of_spark_keep_their_year(tmp_path):
    far = pa.table({"until": pa.array([datetime(9999, 12, 31)], pa.timestamp("us"))})
    pq.write_table(far, tmp_path / "t.parquet", use_deprecated_int96_timestamps=True)
    made = pump(tmp_path / "t.parquet", tmp_path / "out")
    assert rows_of(tmp_path / "out", made) == [(datetime(9999, 12, 31),)]


@pytest.mark.parametrize(
    ("name", "later", "told"),
    [
        ("t.csv", b"1.5,x\n", "value_unfit.*line 32, column 'id'.*--text id"),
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


def test_a_packed_file_goes_on_with_its_options(tmp_path, monkeypatch):
    path = save(tmp_path, gzip.compress(GERMAN.encode("cp1252")), "sales.csv.gz")
    take = intake._take_part

    def stop(*given):
        if given[-1].number:
            raise Unavailable("disk_full", "no space")
        return take(*given)

    with monkeypatch.context() as patched, pytest.raises(Unavailable, match="disk_full"):  # noqa: PT012
        patched.setattr(intake, "_take_part", stop)
        pump(path, tmp_path / "out", part_rows=1, reading=GERMAN_WAY)
    made = resume(tmp_path / "out")
    assert (made.tables[0].name, rows_of(tmp_path / "out", made)) == ("sales", ROWS)


def test_a_journal_from_before_these_options_goes_on(tmp_path):
    path = save(tmp_path, "id\n1\n2\n")
    made = pump(path, tmp_path / "first")
    plan = PumpPlan(PumpOrder(str(path)), "csv", True, (replace(made.tables[0], chunks=()),))
    line = json.dumps(schema.to_json(plan, version=1))
    assert "reading" not in line
    (tmp_path / "out" / intake.CHUNKS).mkdir(parents=True)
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
