"""A text that the pump writes for a duration or a period means the same without its type."""

import csv
import json
from datetime import timedelta

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from p2p_aios.cli.main import main
from tests.pump.sources import execute


def copy(folder, column, name):
    cells = pa.concat_arrays([pa.nulls(1, column.type), column])
    pq.write_table(pa.table({"id": [1, 2], "wait": cells}), folder / "in.parquet")
    assert main(["pump", "copy", str(folder / "in.parquet"), str(folder / name)]) == 0
    return folder / name


@pytest.mark.parametrize(
    ("column", "value"),
    [
        (pa.array([120], pa.duration("s")), "PT120S"),
        (pa.array([120 * 10**9], pa.duration("ns")), "PT120S"),
        (pa.array([-1500], pa.duration("ms")), "PT-1.5S"),
        (pa.array([timedelta(minutes=2)]).dictionary_encode(), "PT120S"),
        (pa.array([[{"d": timedelta(0)}, None]]), [{"d": "PT0S"}, None]),
        (
            pa.array([[("k", 1)]], pa.map_(pa.string(), pa.duration("ns"))),
            [["k", "PT0.000000001S"]],
        ),
        (pa.array(pd.period_range("2024Q1", periods=1, freq="Q")), "2024Q1"),
    ],
    ids=str,
)
def test_files_and_databases_get_the_same_text(tmp_path, column, value):
    text = value if isinstance(value, str) else json.dumps(value)
    with copy(tmp_path, column, "out.csv").open(newline="") as file:
        assert [row["wait"] for row in csv.DictReader(file)] == ["", text]
    lines = copy(tmp_path, column, "out.jsonl").read_text().splitlines()
    assert [json.loads(line)["wait"] for line in lines] == [None, value]
    database = str(copy(tmp_path, column, "out.db"))
    assert execute(database, 'SELECT wait FROM "in" ORDER BY id') == [(None,), (text,)]
