"""Any bytes give a table or a named error, and what is too large is refused before it is read."""

import csv
import gzip
import io
import json
import struct
import zipfile
from decimal import Decimal

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from p2p_aios.errors import Invalid
from p2p_aios.tables import faults, lines, unpacking, workbook
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.parts import open_parts
from p2p_aios.tables.reader import read_table
from tests.tables.test_reader import SAVED, TABLE, save

quick = settings(
    max_examples=120, derandomize=True, deadline=None, suppress_health_check=list(HealthCheck)
)
PIECES = [*',;\t|"\n\r .-{}[]:\\\0aé1', "\r\n", "1,5", "NA", "1/2/2024", '{"a":', "null", "sep="]


def read_in_parts(path, options=TableOptions(), rows=2):  # noqa: B008
    opened = open_parts(path, options)
    try:
        parts, low = [opened.parts.sample()[:0]], None
        while True:
            high = opened.parts.next_bound(low, rows)
            parts.append(opened.parts.read(low, high))
            if (low := high) is None:
                return pa.concat_tables(parts)
    finally:
        opened.file.close()


def check_table_or_refusal(path):
    for read in (read_table, read_in_parts):
        try:
            read(path).validate(full=True)
        except Invalid as refusal:
            assert refusal.code.startswith(("data_file_", "value_unfit"))  # noqa: PT017
            assert path.name in refusal.message  # noqa: PT017


@quick
@given(st.lists(st.sampled_from(PIECES), max_size=25), st.sampled_from(["csv", "tsv", "jsonl"]))
def test_any_text_gives_a_table_or_a_refusal(tmp_path, pieces, ending):
    check_table_or_refusal(save(tmp_path, "".join(pieces), f"t.{ending}"))


@quick
@given(st.sampled_from(list(SAVED)), st.integers(0, 1 << 16), st.binary(max_size=2), st.booleans())
def test_a_damaged_file_gives_a_table_or_a_refusal(tmp_path, name, place, noise, is_cut):
    data = save(tmp_path, SAVED[name], name).read_bytes()
    place %= len(data)
    damaged = data[:place] + noise + (b"" if is_cut else data[place + len(noise) :])
    check_table_or_refusal(save(tmp_path, damaged, name))


@quick
@given(
    st.lists(st.text(st.sampled_from('a ",;\t\n\r'), min_size=1, max_size=5), max_size=9),
    st.sampled_from(",;\t"),
)
def test_parts_keep_every_text(tmp_path, words, separator):
    text = io.StringIO()
    csv.writer(text, delimiter=separator).writerows([("id", "word"), *enumerate(words)])
    table = read_in_parts(save(tmp_path, text.getvalue()), TableOptions(quotes=True))
    assert table["word"].to_pylist() == words


@quick
@given(
    st.lists(
        st.from_regex(r"-?(0|[1-9][0-9]{0,19})(\.[0-9]{1,20})?", fullmatch=True),
        min_size=1,
        max_size=3,
    )
)
def test_parts_keep_every_digit(tmp_path, numbers):
    """A float may stand for a number only if it gives the same digits again."""
    records = "".join(f'{{"a": {number}}}\n' for number in numbers)
    for path in (save(tmp_path, "\n".join(["a", *numbers])), save(tmp_path, records, "t.jsonl")):
        for value, number in zip(read_in_parts(path)["a"].to_pylist(), numbers, strict=True):
            decimals = len(number.partition(".")[2])
            printed = f"{value:.{decimals}f}" if isinstance(value, float) else value
            assert Decimal(number) in (Decimal(str(value)), Decimal(printed))


def far_cell(corner="XFD1000000"):
    book, file = openpyxl.Workbook(), io.BytesIO()
    book.active["A1"] = book.active[corner] = 1
    book.save(file)
    return file.getvalue()


def hidden_far_cell(corner):
    """The sheet does not say how far it reaches."""
    file = io.BytesIO()
    with zipfile.ZipFile(io.BytesIO(far_cell(corner))) as told, zipfile.ZipFile(file, "w") as book:
        for name in told.namelist():
            book.writestr(name, told.read(name).replace(f"A1:{corner}".encode(), b"A1"))
    return file.getvalue()


def many_rows_claimed():
    dimensions = struct.pack("<HHII", 0x200, 14, 0, 4)
    assert SAVED["t.xls"].count(dimensions) == 1
    return SAVED["t.xls"].replace(dimensions, dimensions[:-1] + b"\xff")


def test_a_workbook_that_asks_for_all_memory_ends_no_process(tmp_path, capfd):
    with pytest.raises(Invalid, match=r"data_file_too_large.*more than 20,000,000 cells"):
        read_table(save(tmp_path, hidden_far_cell("XFD1000000"), "t.xlsx"))
    overstated = read_table(save(tmp_path, many_rows_claimed(), "overstated.xls"))
    assert overstated == read_table(save(tmp_path, SAVED["t.xls"], "t.xls"))
    assert capfd.readouterr() == ("", "")


@pytest.mark.parametrize(
    ("name", "make", "told"),
    [
        ("t.csv", lambda: "c," * 100_000, "line 1: it has 100001 columns, and the limit is 65536"),
        ("t.csv", lambda: '"c";' * 600_000, "line 1: it has more than the limit of 65536 columns"),
        ("t.csv", lambda: "a,b\n" + '"c",' * (2 << 20), "line 2: it has more than the limit"),
        ("t.csv", lambda: "a,b\n1,2\n" + "," * (5 << 20), "line 3: it has more than the limit"),
        ("t.csv", lambda: "a,b\n1," + "x" * (5 << 20), "line 2: this record is longer"),
        ("t.csv", lambda: 'a,b\n1,"' + "x\n" * (3 << 20), "line 2: .* a quote in it is not closed"),
        ("t.jsonl", lambda: "{}\n" + '{"a":' * 100_000, "line 2: values are nested more than 48"),
        ("t.jsonl", lambda: "".join(f'{{"k{n}":1}}\n' for n in range(8000)), "8000 different keys"),
        (
            "t.jsonl",
            lambda: '{"a":[' + ",".join(f'{{"k{n}":1}}' for n in range(4000)) + "]}",
            "4001 d",
        ),
        (
            "t.jsonl",
            lambda: "".join(f'{{"a{n // 60}":{{"b{n % 60}":1}}}}\n' for n in range(3600)),
            "3660 d",
        ),
        ("t.csv.gz", lambda: gzip.compress(b"1\n" * (2 << 20)), "grows more than 500 times"),
        ("t.xlsx", far_cell, "reaches to XFD1000000"),
        ("t.xlsx", lambda: hidden_far_cell("Z1000"), "more than 25,000 cells"),
    ],
)
@pytest.mark.parametrize("read", [read_table, read_in_parts])
def test_limits_are_named(tmp_path, monkeypatch, read, name, make, told):
    monkeypatch.setattr(lines, "RECORD_BYTES_MAX", 1 << 20)
    monkeypatch.setattr(workbook, "SHEET_CELLS_MAX", 25_000)
    monkeypatch.setattr(unpacking, "RATIO_FREE_BYTES", 1 << 20)
    with pytest.raises(Invalid, match=f"data_file_too_large.*{told}"):
        read(save(tmp_path, make(), name))


def test_separators_inside_a_long_cell_are_no_columns(tmp_path):
    cell = "x," * (3 << 20)
    assert read_in_parts(save(tmp_path, f'a,b\n1,y\n2,"{cell}"\n'))["b"].to_pylist() == ["y", cell]


def test_later_records_cannot_ask_for_more_cells_than_the_first(tmp_path, monkeypatch):
    wide = json.dumps(dict.fromkeys(map(str, range(300)), 1)) + "\n"
    monkeypatch.setattr(lines, "FIRST_BYTES", len(wide))
    with pytest.raises(Invalid, match=r"data_file_too_large.*300 different keys"):
        read_in_parts(save(tmp_path, wide + "{}\n" * 30_000, "t.jsonl"), rows=1000)


@pytest.mark.parametrize("name", ["clean.csv", "t.jsonl", "t.parquet"])
def test_only_parts_can_have_more_rows_than_memory_may_hold(tmp_path, monkeypatch, name):
    monkeypatch.setattr(faults, "LOADED_ROWS_MAX", 2)
    path = save(tmp_path, SAVED[name], name)
    if name == "t.parquet":
        with pytest.raises(Invalid, match="data_file_too_large"):
            read_in_parts(path)  # A row group is read as a whole.
        pq.write_table(TABLE, path, row_group_size=2)
    with pytest.raises(Invalid, match=r"data_file_too_large.*can have 2 rows"):
        read_table(path)
    assert read_in_parts(path).num_rows == 3
