"""Files as people save them give the table of a clean file, or a refusal that names its cause."""

import bz2
import gzip
import io
import json
import lzma
import zipfile
from datetime import UTC, date, datetime, time

import numpy as np
import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import xlwt

from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.tables import lines
from p2p_aios.tables.names import column_key, find_columns
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import load_table, read_table
from tests.pump.datasets import pump

CLEAN = (
    "id,name,day,amount\n1,Müller,2024-03-01,1234.5\n2,Ben,2024-03-15,\n3,Zoë,2024-12-02,-0.25\n"
)
TABLE = pa.table(
    {
        "id": [1, 2, 3],
        "name": ["Müller", "Ben", "Zoë"],
        "day": [date(2024, 3, 1), date(2024, 3, 15), date(2024, 12, 2)],
        "amount": [1234.5, None, -0.25],
    }
)
GERMAN = "id;name;day;amount\n1;Müller;1.3.2024;1.234,5\n2;Ben;15.03.2024;\n3;Zoë;2.12.2024;-0,25\n"
HEADER, BODY = CLEAN.split("\n", 1)
RECORDS = "".join(json.dumps(row, default=str) + "\n" for row in TABLE.to_pylist())


def zipped(**members):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, data in members.items():
            archive.writestr(name.replace("_", "."), data)
    return file.getvalue()


def workbook(**sheets):
    book, file = openpyxl.Workbook(), io.BytesIO()
    book.remove(book.active)
    for name, rows in sheets.items():
        sheet = book.create_sheet(name)
        for row in rows:
            sheet.append(row)
    book.save(file)
    return file.getvalue()


def old_workbook(rows):
    book, file = xlwt.Workbook(), io.BytesIO()
    sheet, day = book.add_sheet("Data"), xlwt.easyxf(num_format_str="YYYY-MM-DD")
    for number, row in enumerate(rows):
        for column, cell in enumerate(row):
            sheet.write(number, column, cell, *([day] if isinstance(cell, date) else []))
    book.save(file)
    return file.getvalue()


def parquet(table):
    file = io.BytesIO()
    pq.write_table(table, file)
    return file.getvalue()


SHEET = [TABLE.column_names, *(list(row.values()) for row in TABLE.to_pylist())]
SAVED = {
    "clean.csv": CLEAN,
    "no ending": CLEAN,
    "not-really.xls": CLEAN,
    "tabs.tsv": CLEAN.replace(",", "\t"),
    "commas.tsv": CLEAN,
    "pipes.txt": CLEAN.replace(",", "|"),
    "german.csv": GERMAN,
    "windows.csv": GERMAN.replace("\n", "\r\n"),
    "mac.csv": CLEAN.replace("\n", "\r").replace("ü", "u\u0308"),
    "mark.csv": CLEAN.encode("utf-8-sig"),
    "unicode.txt": CLEAN.replace(",", "\t"),
    "blanks.csv": CLEAN.replace(",", " , "),
    "padded-quotes.csv": CLEAN.replace(",Ben,", ', "Ben" ,').replace("1234.5", ' "1,234.5"'),
    "quoted.csv": '"' + CLEAN.replace(",", '","').replace("\n", '"\n"')[:-1],
    "title.csv": "Sales, all shops\n\n" + CLEAN,
    "padded-title.csv": "Sales,,,\nExported,2024-12-24,,\n,,,\n" + CLEAN,
    "units.csv": f"{HEADER}\n,,,EUR\n{BODY}",
    "empty-rows.csv": CLEAN.replace("\n2", "\n\n  \n,,,\n2") + ",,,\n\n\x1a",
    "empty-columns.csv": CLEAN.replace("\n", ",,\n"),
    "rows-end-with-comma.csv": HEADER + "\n" + BODY.replace("\n", ",\n"),
    "header-ends-with-comma.csv": f"{HEADER},\n{BODY}",
    "missing.csv": CLEAN.replace("15,", "15,N/A"),
    "american.csv": CLEAN.replace("2024-03-", "3/")
    .replace("01,", "1/2024,")
    .replace("15,", "15/2024,")
    .replace("2024-12-02", "12/2/2024"),
    "months.csv": CLEAN.replace("2024-03-01", "1 Mar 2024")
    .replace("2024-03-15", "15-MAR-2024")
    .replace("2024-12-02", '"December 2, 2024"'),
    "appended.csv": CLEAN.replace(
        "\n3,Zoë,2024-12-02,-0.25", "\nName,id,amount,day\nZoë,3,-0.25,2024-12-02"
    ),
    "t.csv.gz": gzip.compress(CLEAN.encode()),
    "packed.csv": gzip.compress(CLEAN.encode()),
    "t.csv.bz2": bz2.compress(GERMAN.encode()),
    "t.jsonl.xz": lzma.compress(RECORDS.encode()),
    "t.csv.zst": pa.compress(CLEAN.encode(), "zstd", asbytes=True),
    "t.zip": zipped(readme_txt="about", t_csv=CLEAN),
    "t.jsonl": RECORDS,
    "loose.jsonl": "\ufeff" + RECORDS.replace("null", '"NA"').replace('"id": 3', '"id": "3"'),
    "t.parquet": parquet(TABLE),
    "pandas.parquet": parquet(
        TABLE.set_column(
            1, " name", TABLE["name"].cast(pa.large_string()).dictionary_encode()
        ).set_column(3, "amount", [[1234.5, np.nan, -0.25]])
    ),
    "t.parquet.gz": gzip.compress(parquet(TABLE)),
    "t.xlsx": workbook(Data=SHEET),
    "t.xls": old_workbook(SHEET),
    "report.xlsx": workbook(
        About=[["Made by hand"]],
        Data=[[], [None, "Sales"], [], *([None, *row] for row in SHEET)],
    ),
}


def save(folder, content, name="t.csv"):
    (folder / name).write_bytes(content.encode() if isinstance(content, str) else content)
    return folder / name


@pytest.mark.parametrize("name", SAVED)
def test_every_way_to_save_gives_the_same_table(tmp_path, name):
    assert read_table(save(tmp_path, SAVED[name], name)) == TABLE


@pytest.mark.parametrize(
    ("content", "told", "options"),
    [
        ("a,b\n1,2\n" + CLEAN, None, {"skip_rows": 2}),
        (BODY, None, {"names": tuple(TABLE.column_names)}),
        ("A,B,C,D\n" + BODY, None, {"names": tuple(TABLE.column_names)}),
        (CLEAN, None, {"names": ("amount", "day", "name", "id")}),
        (CLEAN.replace("15,", "15,-999"), None, {"missing": ("-999",)}),
        (CLEAN.encode("mac_roman"), None, {"encoding": "mac_roman"}),
        (CLEAN.replace(",", ":"), None, {"separator": ":"}),
        (CLEAN + "Total,,,1234.25\n", "line 5, column 'id'.*--skip-footer 1", {"skip_footer": 1}),
        (CLEAN + "\n3 rows\n\n", "line 6: it has 1 values.*--skip-footer", {"skip_footer": 1}),
        (zipped(a_csv="x\n1\n", b_csv=CLEAN), "--sheet: 'a.csv', 'b.csv'", {"sheet": "b.csv"}),
        (workbook(Old=[["a", "b"]], New=SHEET), "--sheet: 'Old', 'New'", {"sheet": "new"}),
    ],
    ids=range(11),
)
def test_an_option_settles_it(tmp_path, content, told, options):
    path = save(tmp_path, content)
    if told:
        with pytest.raises(Invalid, match=f"data_file_.*t.csv.*{told}"):
            read_table(path)
    assert read_table(path, TableOptions(**options)) == TABLE


@pytest.mark.parametrize(
    ("content", "told", "options", "values"),
    [
        ("a;b\n7;1\n1.234;2\n", "line 3, column 'a'.*--decimal", {"decimal": ","}, [7, 1234]),
        ('a,b\n"1,234",1\n', "line 2, column 'a'.*--decimal", {"decimal": ","}, [1.234]),
        (
            "a\n1/1/2024\n1/2/2024\n",
            "line 3, column 'a'.*--day-first",
            {"day_first": True},
            [date(2024, 1, 1), date(2024, 2, 1)],
        ),
        ("a\n1/2/2024\n", "line 2, column 'a'.*--text a", {"text": ("A",)}, ["1/2/2024"]),
        ("2020,2021\n5,3\n", "line 1.*--header or --no-header", {"header": False}, [2020, 5]),
        ("a\nМосква\n".encode("cp1251"), "line 2.*--encoding", {"encoding": "cp1251"}, ["Москва"]),
        (
            "a\nx\nMałgosia\n".encode("cp1250"),
            "line 3.*--encoding",
            {"encoding": "cp1250"},
            ["x", "Małgosia"],
        ),
        ("a;b, c\nx;1,5\n", "line 1.*--separator", {"separator": ";"}, ["x"]),
        ('a,b\n"x" y,1\n', "line 2.*--no-quotes", {"quotes": False}, ['"x" y']),
    ],
    ids=range(9),
)
def test_what_is_ambiguous_is_refused_with_its_place(tmp_path, content, told, options, values):
    path = save(tmp_path, content)
    with pytest.raises(Invalid, match=f"data_file_.*t.csv, {told}"):
        read_table(path)
    assert read_table(path, TableOptions(**options)).column(0).to_pylist() == values


@pytest.mark.parametrize(
    ("content", "values"),
    [
        ("a;b\n1.234;0.5\n", [1.234]),
        ("a;b\n1.234;0,5\n", [1234]),
        ("a,b\n1.234,1\n", [1.234]),
        ("a,b\n1/2/2024,13/2/2024\n", [date(2024, 2, 1)]),
        ("a,b\n1/2/2024 1:05 PM,2/13/2024\n", [datetime(2024, 1, 2, 13, 5)]),
        ("a\n2024-03-01T10:00:00.1234567+02:00\n", [datetime(2024, 3, 1, 8, 0, 0, 123456, UTC)]),
        ("a\n12:30\n", [time(12, 30)]),
        ("a\n+1\n-1\n?\n", [1, -1, None]),
        ("a\nNA\nDE\n", ["NA", "DE"]),
        ("a\n00123\n45\n", ["00123", "45"]),
        ("a\n+41311234567\n", ["+41311234567"]),
        ("a\n12E3\n5\n", ["12E3", "5"]),
        ("version\n1.9\n1.10\n", ["1.9", "1.10"]),
        ("a\n31/02/2024\n", ["31/02/2024"]),
        ("a,b\n", []),
        ('a;"b,c"\n1;"x,y"\n', [1]),
        ("ham\thi\nspam\twin\nham\tok\nham\tyes\n", ["ham", "spam", "ham", "ham"]),
        ("|a remark\n25, x, 7\n38, y, 8\n", [25, 38]),
        ('a\tb\n"so\t1\nit\t2\n5"\t3\n', ['"so', "it", '5"']),
        ('a\tb\n"two\nlines"\t1\n', ["two\nlines"]),
    ],
)
def test_the_first_column_is(tmp_path, content, values):
    assert read_table(save(tmp_path, content)).column(0).to_pylist() == values


@pytest.mark.parametrize(
    ("name", "content", "where"),
    [
        ("t.csv", 'Title\n\nn,a\n"x\ny",1\n\n,\nz,two\n', "line 8"),
        ("t.csv.gz", gzip.compress(b"n,a\r\nx,1\r\n\r\nz,two"), "line 4"),
        ("t.jsonl", '{"a": 1}\n\n{"n": "z", "a": "two"}\n', "line 3"),
        ("t.xlsx", workbook(S=[[], ["n", "a"], ["x", 1], [], ["z", "two"]]), "row 5"),
        ("t.parquet", parquet(pa.table({"a": ["1", "two"]})), "row 2"),
    ],
    ids=range(5),
)
@pytest.mark.parametrize("part_bytes", [8, 1 << 20])
def test_a_row_knows_its_line(tmp_path, monkeypatch, name, content, where, part_bytes):
    monkeypatch.setattr(lines, "FIRST_BYTES", part_bytes)
    loaded = load_table(save(tmp_path, content, name))
    with pytest.raises(Invalid, match=f"value_unfit.*{name}, {where}, column 'a'") as caught:
        loaded.numbers(" A")
    assert "two" not in caught.value.message.removeprefix(str(tmp_path))


def test_parts_of_json_are_joined_by_name(tmp_path, monkeypatch):
    monkeypatch.setattr(lines, "FIRST_BYTES", 8)
    records = '{"a": 1, "b": 2}\n{"b": "x", "a": 0.5}\n{"c": true, "a": null}\n'
    expected = {"a": [1, 0.5, None], "b": ["2", "x", None], "c": [None, None, True]}
    assert read_table(save(tmp_path, records, "t.jsonl")).to_pydict() == expected


@pytest.mark.parametrize("name", ["t.csv", "t.csv.gz", "t.jsonl", "t.json"])
@pytest.mark.parametrize(
    ("town", "encoding"),
    [
        *(("Plzeň", "cp1250"), ("Köln", "cp1252"), ("東京", "shift_jis"), ("Plzeň", "utf-32")),
        *((town, f"utf-16{order}") for town in ("Oslo", "Омск") for order in ("", "-le", "-be")),
    ],
)
def test_text_is_utf8_unless_its_encoding_is_named(tmp_path, name, town, encoding):
    record = f'{{"town": "{town}"}}'
    text = {"t.jsonl": record, "t.json": f"[{record}]"}.get(name, f"town\r\n{town}\r\n")
    pack = gzip.compress if name.endswith(".gz") else bytes
    path = save(tmp_path, pack(text.encode(encoding)), name)
    with pytest.raises(Invalid, match=r"data_file_malformed.*not UTF-8.*--encoding"):
        read_table(path)
    assert read_table(path, TableOptions(encoding=encoding)).to_pydict() == {"town": [town]}


def test_text_that_is_not_in_the_named_encoding_is_refused(tmp_path):
    path = save(tmp_path, "town\nBrno\nŤuhýk\n".encode("cp1250"))
    for encoding in ("cp1252", "utf-8"):
        with pytest.raises(Invalid, match=r"data_file_malformed.*line 3: it is not"):
            read_table(path, TableOptions(encoding=encoding))


def test_a_zero_byte_in_a_cell_is_no_sign_of_utf16(tmp_path):
    assert read_table(save(tmp_path, "town\nBr\0no\n")).to_pydict() == {"town": ["Br\0no"]}
    with pytest.raises(Invalid, match="--encoding"):
        read_table(save(tmp_path, "город\nОмск".encode("utf-16-le")))


def test_what_was_assumed_is_told(tmp_path):
    content = "Report\n\n1,é,3.5\n2,b,4\n3,c,$5\n"
    title, header, text = load_table(save(tmp_path, content)).notes
    assert "line 3: the table begins here" in title
    assert "--names" in header
    assert "line 5, column 'column_3'" in text
    assert load_table(save(tmp_path, CLEAN)).notes == ()
    twice = load_table(save(tmp_path, f"{HEADER}\n{CLEAN}"))
    assert (twice.table, twice.notes) == (TABLE, ())


def test_arrays_are_columns_without_names(tmp_path):
    np.savez(tmp_path / "t.npz", x=np.array([[1, 2], [3, 4]], ">f2"), y=np.array([0, 1]))
    expected = {"column_1": [1, 3], "column_2": [2, 4], "y": [0, 1]}
    assert read_table(tmp_path / "t.npz").to_pydict() == expected


def test_a_dataset_is_a_table(tmp_path):
    made = pump(save(tmp_path, CLEAN), tmp_path / "set", part_rows=1)
    assert len(made.tables[0].chunks) > 1
    assert read_table(tmp_path / "set") == TABLE
    next((tmp_path / "set" / "chunks").iterdir()).write_bytes(parquet(TABLE))
    with pytest.raises(Corrupt, match="dataset_damaged"):
        read_table(tmp_path / "set")


def test_the_row_index_of_pandas_is_a_key(tmp_path):
    assert load_table(save(tmp_path, ",a\n0,5\n1,5\n")).key == ("column_1",)
    assert load_table(save(tmp_path, "7,5\n1,5\n")).key == ()


def test_names_are_the_same_in_any_case_and_form():
    assert column_key(" Gro\u0308ße\u00a0 CM") == column_key("GRÖSSE cm")
    assert find_columns(["x", "X", "Age"], ["X", "age "], "t") == ["X", "Age"]
    with pytest.raises(Invalid, match=r"unknown_column.*'x', 'X'$"):
        find_columns(["x", "X", "Age"], ["x "], "t")


@pytest.mark.parametrize(
    "options", [{"separator": ";;"}, {"decimal": "'"}, {"encoding": "hex"}, {"names": ("a",)}]
)
def test_impossible_options_are_refused(tmp_path, options):
    with pytest.raises(Invalid, match="table_option_wrong"):
        read_table(save(tmp_path, CLEAN), TableOptions(**options))


@pytest.mark.parametrize(
    ("name", "shape", "column", "kind"),
    [
        ("adult/adult.data", (32561, 15), "column_13", "int64"),
        ("adult/adult.test", (16281, 15), "age", "int64"),
        ("wine-quality/winequality-white.csv", (4898, 12), "density", "double"),
        ("penguins/penguins_raw.csv", (344, 17), "Body Mass (g)", "int64"),
        ("sms-spam/SMSSpamCollection", (5574, 2), "SMS", "string"),
        ("banking77/train.csv", (10003, 2), "category", "string"),
    ],
)
def test_public_data_is_read_as_published(shared, name, shape, column, kind):
    table = read_table(shared / "data" / name)
    assert (table.shape, str(table[column].type)) == (shape, kind)
