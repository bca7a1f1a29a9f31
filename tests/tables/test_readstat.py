"""Files of SPSS, Stata and SAS give the values that their programs show."""

import ctypes
import gzip
import sys
from contextlib import contextmanager
from datetime import date, datetime

import numpy as np
import pandas as pd
import pyarrow as pa
import pyreadstat
import pytest

from compute.contributor.data.changes import hash_version
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.studies.written import read_written_file
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import load_table, read_table
from p2p_aios.tables.variables import StoredVariable, read_variable
from tests.pump.datasets import pump
from tests.studies.snapshots import cells_of, snap
from tests.tables.test_reader import CLEAN, TABLE, zipped

WRITERS = {
    ".sav": pyreadstat.write_sav,
    ".zsav": pyreadstat.write_sav,
    ".dta": pyreadstat.write_dta,
    ".xpt": pyreadstat.write_xport,
}
SEX, PAIN = {1: "male", 2: "female"}, {0: "no pain", 10: "worst pain"}


def write(path, columns, **options):
    WRITERS[path.suffix](pd.DataFrame(columns), path, **options)
    return path


def call(function, *arguments):
    """pyreadstat contains ReadStat's writers for SAS, but does not offer them."""
    function = ctypes.CDLL(pyreadstat._readstat_writer.__file__)[f"readstat_{function}"]
    function.restype = ctypes.c_void_p
    return ctypes.c_void_p(function(*arguments))


@contextmanager
def sas_writer(path):
    kind = ctypes.CFUNCTYPE(ctypes.c_ssize_t, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_void_p)
    with path.open("wb") as file:
        store = kind(lambda data, size, _: file.write(ctypes.string_at(data, size)))
        call("set_data_writer", writer := call("writer_init"), store)
        yield writer
        call("end_writing", writer)


@pytest.mark.parametrize(
    ("ending", "options"),
    [("sav", {}), ("zsav", {"compress": True}), ("dta", {}), ("xpt", {"file_format_version": 5})],
)
def test_a_whole_file_is_its_table_and_a_cut_one_is_refused(tmp_path, ending, options):
    data = (path := write(tmp_path / f"t.{ending}", TABLE.to_pydict(), **options)).read_bytes()
    (tmp_path / "unnamed.gz").write_bytes(gzip.compress(data))
    assert read_table(tmp_path / "unnamed.gz") == TABLE
    path.write_bytes(data[: -80 if ending == "xpt" else -9])
    with pytest.raises(Invalid, match=r"data_file_malformed.*(SPSS|Stata|XPT).*damaged"):
        read_table(path)


def test_labels_and_missing_codes_of_spss_reach_studies_and_datasets(tmp_path):
    path = write(
        tmp_path / "t.sav",
        {"dead": [0, 1, 9], "pain": [0, 4, 98], "ward": ["a", "x", "b"]},
        variable_value_labels={
            "dead": {0: "alive", 1: "dead", 9: "lost"},
            "pain": PAIN,
            "ward": {"a": "Süd"},
        },
        missing_ranges={"dead": [9], "pain": [{"lo": 97, "hi": 99}], "ward": ["x"]},
    )
    cells = {"dead": ["alive", "dead", None], "pain": [0, 4, None], "ward": ["Süd", None, "b"]}
    assert cells_of(snap(path)) == cells
    pump(path, tmp_path / "out")
    assert read_table(tmp_path / "out").to_pydict() == cells
    strictly = read_written_file(path, TableUse(), TableOptions())
    assert strictly.to_pylist()[1] == {"dead": "dead", "pain": "4", "ward": ""}


def test_tagged_missing_values_and_short_floats_of_stata(tmp_path):
    tags = {"missing_user_values": {"sex": ["a"]}}
    path = write(tmp_path / "t.dta", {"sex": [2, "a"]}, variable_value_labels={"sex": SEX}, **tags)
    assert read_table(path).to_pydict() == {"sex": ["female", None]}
    old = pd.DataFrame({"x": np.float32([34.4, 123456792]), "town": ["Köln", ""]})
    old.to_stata(path, write_index=False, version=114)
    with pytest.raises(Invalid, match=r"data_file_ambiguous.*Stata 13.*--encoding"):
        read_table(path)
    table = read_table(path, TableOptions(encoding="cp1252"))
    assert table.to_pydict() == {"x": [34.4, 123456792], "town": ["Köln", None]}


def test_sas_takes_its_labels_from_the_catalogue_beside_it(tmp_path):
    double = 5
    with sas_writer(path := tmp_path / "t.sas7bdat") as writer:
        sex = call("add_variable", writer, b"sex", double, ctypes.c_size_t(8))
        call("variable_set_format", sex, b"SEXF")
        call("begin_writing_sas7bdat", writer, None, ctypes.c_long(2))
        for kind, value in ("double", ctypes.c_double(2)), ("tagged_missing", ord("A")):
            call("begin_row", writer)
            call(f"insert_{kind}_value", writer, sex, value)
            call("end_row", writer)
    loaded, version = load_table(path), hash_version(origin := DataOrigin(path, TableUse(), ""))
    assert loaded.table.to_pydict() == {"sex": [2, None]}
    assert "formats.sas7bcat" in loaded.notes[0]
    with sas_writer(catalogue := tmp_path / "formats.sas7bcat") as writer:
        labels = call("add_label_set", writer, double, b"SEXF")
        for code, label in SEX.items():
            call("label_double_value", labels, ctypes.c_double(code), label.encode())
        call("begin_writing_sas7bcat", writer, None)
    assert read_table(path).to_pydict() == {"sex": ["female", None]}
    assert hash_version(origin) != version
    catalogue.write_bytes(catalogue.read_bytes()[:2000])
    with pytest.raises(Invalid, match=r"formats\.sas7bcat.*damaged"):
        read_table(path)


def test_xpt_in_another_encoding_or_with_two_tables(tmp_path):
    data = (path := write(tmp_path / "t.xpt", {"town": ["Omsk"]})).read_bytes()
    path.write_bytes(data.replace(b"Omsk", "Омск".encode("cp1251")))
    with pytest.raises(Invalid, match=r"data_file_ambiguous.*XPT.*--encoding"):
        read_table(path)
    assert read_table(path, TableOptions(encoding="cp1251")).to_pydict() == {"town": ["Омск"]}
    path.write_bytes(data + data[240:])
    with pytest.raises(Invalid, match="several tables"):
        read_table(path)


def test_without_the_extra(tmp_path, monkeypatch):
    path = write(tmp_path / "t.dta", {"x": [1]})
    monkeypatch.setitem(sys.modules, "pyreadstat", None)
    with pytest.raises(Invalid, match=r"readstat_not_installed.*Stata.*extra.*export delimited"):
        read_table(path)
    (tmp_path / "both.zip").write_bytes(zipped(t_csv=CLEAN, t_dta=path.read_bytes()))
    path.write_text(CLEAN)
    assert read_table(path) == read_table(tmp_path / "both.zip") == TABLE


def read(values, labels, form="spss", display="F8.2", is_strict=False, **options):
    variable = StoredVariable("x", form, "double", 8, display, pa.array(values, "f8"), labels)
    column, remarks, _ = read_variable(variable, TableOptions(**options), is_strict=is_strict)
    return column.to_pylist(), " ".join(remarks)


@pytest.mark.parametrize(
    ("values", "labels", "options", "cells", "words"),
    [
        ([1, 2, 3], SEX, {}, ["male", "female", "3"], "no label"),
        ([1, 9], SEX | {9: "unknown"}, {}, ["male", "unknown"], "labels are read"),
        ([1, 9], SEX | {9: "unknown"}, {"missing": ("9",)}, ["male", None], "labels are read"),
        ([10, 20], {10: "north", 20: "south"}, {}, ["north", "south"], "labels are read"),
        ([0, 4, 10], PAIN, {}, [0, 4, 10], "numbers are read"),
        ([0, 4], PAIN, {"text": ("X",)}, ["no pain", "4"], "no label"),
        ([1, 2, 3], {1: "never", 2: "2", 3: "always"}, {}, [1, 2, 3], "numbers are read"),
        ([0, 1, 2, 3], {0: "newborn", 1: "one year"}, {}, [0, 1, 2, 3], "numbers are read"),
        ([61.5, 999], {999: "Not measured"}, {}, [61.5, None], "as missing"),
        ([61, 999], {999: "scale broke"}, {}, [61, 999], "--missing"),
        ([61, 999], {999: "scale broke"}, {"missing": ("scale broke",)}, [61, None], ""),
    ],
)
def test_categories_and_partly_labelled_numbers(values, labels, options, cells, words):
    column, remarks = read(values, labels, **options)
    assert column == cells
    assert words in remarks


@pytest.mark.parametrize("labels", [SEX, PAIN])
def test_with_a_privacy_budget_no_row_changes_another(labels):
    values = [*labels, 4, 5, 6.5]
    alone = [read([value], labels, is_strict=True)[0][0] for value in values]
    assert read(values, labels, is_strict=True)[0] == alone


@pytest.mark.parametrize(
    ("form", "display", "number", "value"),
    [
        ("spss", "MOYR8", 13_797_216_000, date(2020, 1, 1)),
        ("spss", "DATETIME22.1", 13_797_216_001.1, datetime(2020, 1, 1, 0, 0, 1, 100_000)),
        ("spss", "TIME8", 90_000, 90_000),
        ("stata", "%tdDD/NN/CCYY", 21_915, date(2020, 1, 1)),
        ("stata", "%tc", -1000, datetime(1959, 12, 31, 23, 59, 59)),
        ("stata", "%tw", 3121, date(2020, 1, 8)),
        ("stata", "%tm", -1, date(1959, 12, 1)),
        ("stata", "%tq", 241, date(2020, 4, 1)),
        ("stata", "%ty", 2020, 2020),
        ("sas", "WORDDATE18.", 21_915, date(2020, 1, 1)),
        ("sas", "DTDATE9.", 86_400, datetime(1960, 1, 2)),
        ("xpt", "DATE9.", 1e300, None),
    ],
)
def test_dates(form, display, number, value):
    assert read([number, None], {}, form, display)[0] == [value, None]


def test_a_text_file_beside_one_of_stata_is_the_table_unless_it_describes_it(tmp_path):
    stata = write(tmp_path / "t.dta", {"x": [1, 2]}).read_bytes()
    (path := tmp_path / "both.zip").write_bytes(zipped(data_txt=CLEAN, t_dta=stata))
    assert read_table(path) == TABLE
    path.write_bytes(zipped(README_txt="A survey", t_dta=stata))
    assert read_table(path).column_names == ["x"]
