"""What is written is valid, has all digits, and is no formula unless the user is told."""

import csv
import io
import json
from datetime import UTC, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

import pyarrow as pa
import pytest

from p2p_aios.errors import Invalid
from p2p_aios.pump.addresses import parse_place
from p2p_aios.pump.outlet import OutletOrder, write_out
from p2p_aios.tables.writer import CsvWriter, write_json_lines
from tests.pump.datasets import pump, silent
from tests.tables.test_reader import save

FORMULAS = ["=1+1", "+41 31", "-2+3", "@SUM(A1)", "\t=A1", " =A1", "＝A1"]
HARMLESS = ["-7", "+1.5e3", "-", "a=b", "<=50K"]
NOON = datetime(2024, 3, 1, 12)


def strict_json(line):
    return json.loads(line, parse_constant=pytest.fail)


@pytest.mark.parametrize(
    ("column", "cell", "value"),
    [
        (pa.array([2.0]), "2.0", 2.0),
        (pa.array([0.1], pa.float32()), "0.1", 0.1),
        (pa.array([float("nan")]), "NaN", "NaN"),
        (pa.array([-float("inf")], pa.float16()), "-Infinity", "-Infinity"),
        (pa.array([[{"x": float("inf")}]]), '[{"x": "Infinity"}]', [{"x": "Infinity"}]),
        (pa.array([Decimal("0.000000010")]), "0.000000010", "0.000000010"),
        (pa.array([2**64 - 1], pa.uint64()), str(2**64 - 1), 2**64 - 1),
        (pa.array([NOON]), "2024-03-01 12:00:00", None),
        (pa.array([NOON.replace(tzinfo=UTC)]), "2024-03-01 12:00:00Z", "2024-03-01 12:00:00+00:00"),
        (
            pa.array([0], pa.timestamp("s", "+05:30")),
            "1970-01-01 05:30:00+0530",
            "1970-01-01 05:30:00+05:30",
        ),
        (pa.array([1], pa.timestamp("ns")), "1970-01-01 00:00:00.000000001", None),
        (pa.array([[1]], pa.list_(pa.time64("ns"))), '["00:00:00.000000001"]', ...),
        (pa.array([time(12, 30)]), "12:30:00", None),
        (pa.array([timedelta(seconds=1)]), "1000000", "0:00:01"),
        (pa.array([b"\xff\0"], pa.binary(2)), "/wA=", None),
        (pa.array([bytes(16)], pa.uuid()), str(UUID(int=0)), None),
        (pa.array(['a"\n']).dictionary_encode(), 'a"\n', None),
        (pa.array([[("k", b"\xff")]], pa.map_(pa.string(), pa.binary())), '[["k", "/w=="]]', ...),
    ],
)
def test_each_type_keeps_its_value(column, cell, value):
    """value: in JSON. None: the cell as a text. `...`: what the cell says as JSON."""
    table = pa.table({"a": pa.concat_arrays([column, pa.nulls(1, column.type)]), "b": [1, 2]})
    lines, records = io.BytesIO(), io.BytesIO()
    CsvWriter(lines, table.column_names).write(table)
    write_json_lines(records, [table])
    rows = list(csv.reader(io.StringIO(lines.getvalue().decode(), newline="")))
    assert rows == [["a", "b"], [cell, "1"], ["", "2"]]
    value = json.loads(cell) if value is ... else cell if value is None else value
    assert [strict_json(line)["a"] for line in records.getvalue().splitlines()] == [value, None]


def test_a_time_without_a_calendar_is_refused():
    with pytest.raises(Invalid, match="value_unfit"):
        write_json_lines(io.BytesIO(), [pa.table({"a": pa.array([2**62], pa.timestamp("s"))})])


@pytest.mark.parametrize(("name", "separator"), [("o.csv", ","), ("o.tsv", "\t")])
@pytest.mark.parametrize("mark", ["", "'"])
def test_formulas_are_told_or_escaped(tmp_path, caplog, name, separator, mark):
    records = (json.dumps({"=n": -1, "text": text}) for text in FORMULAS + HARMLESS)
    pump(save(tmp_path, "\n".join(records), "t.jsonl"), tmp_path / "set")
    order = OutletOrder(escapes_formulas=bool(mark))
    write_out(tmp_path / "set", parse_place(str(tmp_path / name)), order, silent)
    with (tmp_path / name).open(newline="") as file:
        header, *rows = csv.reader(file, delimiter=separator)
    assert header == [mark + "=n", "text"]
    assert rows == [["-1", text] for text in [mark + text for text in FORMULAS] + HARMLESS]
    (note,) = caplog.messages
    assert "cells in '=n', 'text' (8)" in note
    assert ("--keep-formulas" if mark else "--escape-formulas") in note


def test_tsv_has_tabs_and_any_name_is_written(tmp_path, caplog):
    pump(save(tmp_path, "id,__filename\n1,a\n"), tmp_path / "set")
    write_out(tmp_path / "set", parse_place(str(tmp_path / "o.tsv")), OutletOrder(), silent)
    assert (tmp_path / "o.tsv").read_text() == "id\t__filename\n1\ta\n"
    assert not caplog.messages
