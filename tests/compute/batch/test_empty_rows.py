"""Each way to predict gives the result of a row in that row's place."""

import csv
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from compute.batch.api import RequestReader, choose_model, read_record, read_rows
from compute.export.odd_values import OddValueWarning
from compute.sdk.batches import open_batch
from p2p_aios import jobs
from p2p_aios.tables.reader import TablePurpose, load_table
from tests.cli.conftest import home as home
from tests.cli.conftest import run as run
from tests.compute.batch.local_runs import PLAIN
from tests.onnx_models.applying import aios as aios
from tests.onnx_models.applying import here as here
from tests.onnx_models.applying import save, table
from tests.tables.test_reader import workbook

SUM = "(float[N] a, float[N] b) => (float[N] y) {y = Add(a, b)}"
LINES = ("id,a,b", ",,", "p,1,1", "", " , ,", ",", "q,3,3", "id,b,a", '"","",""', "r,4,5", ",,", "")
IDS = ["", "p", "", "", "q", "", "", "r"]
SUMS = [None, 2, None, None, 6, None, None, 9]


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    rows = pd.DataFrame({"a": [n % 9 for n in range(300)], "b": [n % 7 for n in range(300)]})
    rows["y"] = rows.a + rows.b + 0.01
    folder = tmp_path_factory.mktemp("sum") / "model"
    return jobs.train(rows, label="y", model="linear", local=True, quiet=True, out=folder)


def read_output(name="out.csv"):
    with Path(name).open(newline="") as file:
        rows = list(csv.DictReader(file))
    sums = [round(float(row["prediction"])) if row["prediction"] else None for row in rows]
    assert [row["error"].startswith("row_empty: ") for row in rows] == [n is None for n in sums]
    return [row.get("id") for row in rows], sums


def write_input(name):
    if name == "rows.xlsx":
        cells = [[cell.strip(' "') or None for cell in line.split(",")] for line in LINES if line]
        Path(name).write_bytes(workbook(Data=cells))
    elif name == "shards":
        Path(name).mkdir()
        table(*LINES[:6], name="shards/0.csv")
        table(LINES[0], *LINES[6:8], name="shards/1.csv")
        table("id,b,a", *LINES[8:], name="shards/2.csv")
    else:
        table(*LINES, name=name)


@pytest.mark.parametrize("source", ["rows.csv", "rows.xlsx", "shards"])
@pytest.mark.parametrize("is_onnx", [False, True])
def test_a_job_gives_an_empty_row_an_error_in_its_place(aios, trained, source, is_onnx):
    save(SUM)
    write_input(source)
    model = "model.onnx" if is_onnx else trained.folder
    aios(f"job run predict {source} --model {model} --keep id --local -o out.csv")
    assert read_output() == (IDS, SUMS)
    aios("verify job out.csv")


@pytest.mark.parametrize("source", ["rows.csv", "rows.xlsx"])
def test_model_predict_does_so_too(aios, trained, source, monkeypatch):
    monkeypatch.setattr("compute.export.model.BATCH_CELLS_MAX", 4)
    monkeypatch.setattr("compute.export.model.CODED_ROWS", 2)
    write_input(source)
    told = aios(f"model predict {trained.folder} {source} --keep id -o out.csv").err
    assert read_output() == (IDS, SUMS)
    assert "rows without a result: 5" in told
    assert "missing" not in told


def test_messages_name_the_rows_of_the_file(aios, trained):
    table("a,b", ",", "1,1", ",", "900,1")
    assert "(first in row 4)" in aios(f"model predict {trained.folder} rows.csv").err
    table("a,b", ",", ",,,", "1,1", "much,1")
    assert "line 5, column 'a'" in aios(f"model predict {trained.folder} rows.csv", 1).err


def test_an_empty_row_counts_only_if_a_value_follows_in_a_later_part(monkeypatch):
    monkeypatch.setattr("p2p_aios.tables.lines.FIRST_BYTES", 16)
    monkeypatch.setattr("compute.batch.table_parts.GAP_ROWS_MAX", 7)
    save(SUM)
    table("a,b", "1,1", *[","] * 40, "broken", *[","] * 3, "2,2", *[","] * 40)
    result = jobs.predict("rows.csv", model="model.onnx", local=True, quiet=True)
    codes = [error and error.partition(":")[0] for error in result["error"].to_pylist()]
    assert codes == [None, *["row_empty"] * 40, "row_malformed", *["row_empty"] * 3, None]
    assert result["prediction"][-1].as_py() == 4


def test_in_python_and_in_typed_files_it_is_a_row_of_missing_values(trained):
    frame = pd.read_csv(table("a,b", "1,1", ",", "3,3"))
    frame.to_parquet("rows.parquet")
    table('{"a": 1, "b": 1}', "{}", '{"a": 3, "b": 3}', name="rows.jsonl")
    for rows in frame, "rows.parquet", "rows.jsonl":
        result = jobs.predict(rows, model=trained, local=True, quiet=True)
        assert pd.Series(result["prediction"]).round().tolist() == [2, 7, 6]
    for rows in frame, "rows.csv":
        with pytest.warns(OddValueWarning, match="missing.*first in row 2"):
            assert trained.predict(rows).round().tolist() == [2, 7, 6]


def test_an_only_column_of_texts_keeps_its_empty_lines():
    purpose = TablePurpose(texts=frozenset({"text"}), keeps_rows=True)
    loaded = load_table(Path(table("text", "one", "", "two", "")), purpose=purpose)
    assert loaded.table["text"].to_pylist() == ["one", None, "two"]


def test_an_output_of_the_third_reader_verifies_as_it_was_read(aios):
    save(SUM)
    source = Path(table(*LINES))
    newest = choose_model("predict", "model.onnx")
    third = replace(newest, request_reader=RequestReader.THIRD)
    with open_batch("predict", source, "model.onnx", "out.csv", chosen=third) as batch:
        batch.run_here()
    assert read_output()[1] == [2, 6, 9]
    assert read_record("out.csv").request_reader is RequestReader.THIRD
    aios("verify job out.csv")
    # With the same questions, the parts that were bought then also give today's output.
    old, new = (
        [
            row.question
            for row in read_rows(source, task.fitted_to(source, PLAIN), PLAIN)
            if row.question
        ]
        for task in (third, newest)
    )
    assert old == new
