"""In, then out, gives the same values: for each pair of formats, and when that is read again.

The files are written and read by other code than ours: `csv`, `json` and Arrow.
"""

import csv
import json
import math
import random
import re
import sqlite3
import struct
from contextlib import closing
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from p2p_aios.pump.addresses import parse_place
from p2p_aios.pump.outlet import OutletOrder, write_out
from p2p_aios.tables.options import TableOptions
from tests.pump.datasets import pump, silent

TARGETS = ("csv", "tsv", "jsonl", "parquet")
SEEDS = range(2)
ROWS = 4
LOOKALIKES = (
    *("12E3", "7e2", "1.10", "1.1", "1.9", "007", "+41", "-0", "1", "Nan", "NA", "null"),
    *("true", "1,5", "0x1F", "2024-02-30", "1/2/2024", "2024-03-01T10:00:00+02:00", "1e-400"),
    *("2024-03-01T10:00:00.1234567Z", "0.10000000000000001", "9007199254740993.0", "=1+1"),
)
MOMENT = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d{6})?(Z|\+00:00)?")
PRINTED = re.compile(r"-?(0|[1-9]\d*)(\.0|\.\d*[1-9])?(e[-+]\d+)?")


def digits(chance, most):
    return str(chance.randrange(10 ** chance.randint(1, most)))


def moment(chance):
    return datetime(1, 1, 1) + timedelta(microseconds=chance.randrange(3 * 10**17))


def some_of(chance, values):
    few = chance.sample(values, chance.randint(1, 2))
    return lambda: chance.choice(few)


def columns_of(chance):
    """For each column, what draws a value."""
    return [
        lambda: chance.randrange(-(2**63), 2**63) >> chance.randrange(64),
        lambda: struct.unpack("d", chance.randbytes(8))[0],
        lambda: chance.choice([math.nan, math.inf, -math.inf, 2.0, chance.random()]),
        lambda: Decimal(f"{digits(chance, 20)}.{digits(chance, 18)}1"),
        lambda: Decimal(f"{digits(chance, 9)}.{digits(chance, 9)}1"),
        lambda: f"{digits(chance, 3)}.{chance.randrange(10)}0",
        lambda: f"{digits(chance, 1)}.{digits(chance, 2)}",
        lambda: digits(chance, 25),
        lambda: chance.random() < 0.5,
        lambda: moment(chance).date(),
        lambda: moment(chance),
        lambda: moment(chance).replace(tzinfo=UTC),
        lambda: "x" + "".join(chance.choices(" ,;|\t\n\"'\\{é\u2028😀", k=chance.randrange(5))),
        *(some_of(chance, LOOKALIKES) for _ in range(10)),
    ]


def text_of(value):
    if isinstance(value, float):
        return json.dumps(value)
    if isinstance(value, Decimal):
        return f"{value:f}"
    return str(value).lower() if isinstance(value, bool) else str(value)


def write(path, names, rows):
    texts = [[None if value is None else text_of(value) for value in row] for row in rows]
    if path.suffix == ".parquet":
        pq.write_table(pa.table([list(column) for column in zip(*rows, strict=True)], names), path)
    elif path.suffix == ".xlsx":
        book = openpyxl.Workbook()
        for row in (names, *texts):
            book.active.append(row)
        for cell in (cell for row in book.active.rows for cell in row if cell.value):
            cell.data_type = "s"  # No formula.
        book.save(path)
    elif path.suffix == ".jsonl":
        members = (zip(names, map(json_of, row), strict=True) for row in rows)
        lines = ("{" + ",".join(f'"{key}":{value}' for key, value in row) + "}" for row in members)
        path.write_text("\n".join(lines))
    else:
        with path.open("w", newline="") as file:
            csv.writer(file, delimiter=separator_of(path)).writerows([names, *texts])


def json_of(value):
    if isinstance(value, str | date):
        return json.dumps(str(value))
    return "null" if value is None else text_of(value)


def separator_of(path):
    return "\t" if path.suffix == ".tsv" else ","


def read(path):
    """Header and rows as texts."""
    if path.suffix in (".csv", ".tsv"):
        with path.open(newline="") as file:
            rows = csv.reader(file, delimiter=separator_of(path), strict=True)
            return [[cell or None for cell in row] for row in rows]
    is_parquet = path.suffix == ".parquet"
    records = pq.ParquetFile(path).read().to_pylist() if is_parquet else records_of(path, str)
    rows = ([None if cell is None else text_of(cell) for cell in row.values()] for row in records)
    return [list(records[0]), *rows]


def records_of(path, number):
    lines = path.read_bytes().splitlines()
    return [json.loads(line, parse_float=number, parse_constant=pytest.fail) for line in lines]


def is_same(value, text):
    """Only a time, and a number as a program prints it, may be spelled in another way."""
    if value is None or text is None or text_of(value) == text:
        return (value is None) == (text is None)
    written = text_of(value)
    if MOMENT.fullmatch(written):
        return datetime.fromisoformat(written) == datetime.fromisoformat(text)
    return bool(PRINTED.fullmatch(written)) and Decimal(written) == Decimal(text)


def through_pump(source, target):
    folder = target.with_name(f"set-{source.name}")
    if not folder.exists():
        # Without the option, a cell of TSV that looks like whole rows is taken for them.
        options = TableOptions(quotes=True) if source.suffix == ".tsv" else TableOptions()
        pump(source, folder, reading=options)
    write_out(folder, parse_place(str(target)), OutletOrder(), silent, is_own=True)
    return target


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("source", [*TARGETS, "xlsx"])
def test_in_then_out_gives_the_same_values(tmp_path, source, seed):
    chance = random.Random(f"{source} {seed}")
    columns = columns_of(chance)
    names = ["id", *(f"c{number}" for number in range(len(columns)))]
    rows = [
        [number, *(None if chance.random() < 0.15 else draw() for draw in columns)]
        for number in range(ROWS)
    ]
    write(tmp_path / f"in.{source}", names, rows)
    for target in TARGETS:
        out = through_pump(tmp_path / f"in.{source}", tmp_path / f"out.{target}")
        again = through_pump(out, tmp_path / f"again.{target}")
        if target == "jsonl":
            # The number 1.10 is 1.1 there. A text is a text.
            assert records_of(again, Decimal) == records_of(out, Decimal)
        for path in (out,) if target == "jsonl" else (out, again):
            header, *texts = read(path)
            pairs = zip(sum(rows, []), sum(texts, []), strict=True)  # noqa: RUF017
            assert (header, [pair for pair in pairs if not is_same(*pair)]) == (names, [])


@pytest.mark.parametrize("part_rows", [1, 9])
def test_what_json_has_not_is_read_back_as_floats(tmp_path, part_rows):
    table = pa.table(
        {
            "x": [1.5, math.inf, math.nan],
            "deep": [{"x": [2.0], "word": "NaN"}, {"x": [-math.inf], "word": "a"}, None],
        }
    )
    pq.write_table(table, tmp_path / "t.parquet")
    pump(
        through_pump(tmp_path / "t.parquet", tmp_path / "t.jsonl"),
        tmp_path / "set",
        part_rows=part_rows,
    )
    write_out(tmp_path / "set", parse_place(str(tmp_path / "back.parquet")), OutletOrder(), silent)
    assert repr(pq.read_table(tmp_path / "back.parquet").to_pylist()) == repr(table.to_pylist())


def test_prices_keep_their_zeros_and_stay_numbers(tmp_path):
    (tmp_path / "t.csv").write_text("price\n12.50\n")
    out = through_pump(tmp_path / "t.csv", tmp_path / "o.jsonl")
    assert out.read_text() == '{"price": 12.50}\n'
    with closing(sqlite3.connect(through_pump(tmp_path / "t.csv", tmp_path / "o.db"))) as database:
        assert database.execute("SELECT price FROM t WHERE price > 9").fetchall() == [(12.5,)]
