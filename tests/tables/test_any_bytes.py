"""Any bytes give a table that the pump can store and write, or a named error.

`test_limits` has the files that ask for much time or memory.
"""

import io
import json
import random
import zipfile

import numpy as np
import pyarrow as pa
import pytest

from p2p_aios.errors import Invalid
from p2p_aios.pump.parts import encode_rows
from p2p_aios.tables.reader import read_table
from p2p_aios.tables.writer import CsvWriter, write_json_lines
from tests.tables.test_limits import read_in_parts
from tests.tables.test_reader import SAVED, parquet, save

CASES = 25
"""Of each format."""
TABLE_BYTES_MAX = 1 << 20
NESTED = [
    {"a": {"b": [1.5, None], "c": "\u00e9"}, "d": [{"e": 1}], "f": "2024-03-01", "g": 0.25},
    {"a": {"b": [], "c": "x"}, "d": None, "f": None, "g": 1},
]
PIECES = [
    *(bytes([octet]) for octet in b',;\t"\n\r .-+{}[]:\\\0\xff019e'),
    *(b"null", b"{}", b"[]", b'"NaN"', b"NaN", b"\\udc00", b"e999", b"9" * 30, b"\xff\xff\xff\x7f"),
]


def arrays():
    file = io.BytesIO()
    np.savez(file, x=np.eye(2), y=np.arange(2))
    return file.getvalue()


GOOD = {
    **{name: SAVED[name] for name in ("german.csv", "quoted.csv", "tabs.tsv", "unicode.txt")},
    **{name: SAVED[name] for name in ("t.csv.gz", "t.csv.bz2", "t.jsonl.xz", "t.csv.zst", "t.zip")},
    "t.jsonl": "\n".join(map(json.dumps, NESTED)),
    "t.parquet": parquet(pa.Table.from_pylist(NESTED)),
    "t.xlsx": SAVED["t.xlsx"],
    "t.npz": arrays(),
}


def mutated(data, chance):
    for _ in range(chance.randint(1, 3)):
        start = chance.randrange(len(data) + 1)
        other = chance.randrange(len(data) + 1)
        piece = chance.choice([chance.choice(PIECES), chance.randbytes(1), data[other : other + 9]])
        data = data[:start] + piece + data[start + chance.choice([0, 1, len(piece), len(piece)]) :]
    return data


def with_mutated_member(data, chance):
    """The checksums of the archive are right, so the damage reaches the parser behind them."""
    file = io.BytesIO()
    with zipfile.ZipFile(io.BytesIO(data)) as old, zipfile.ZipFile(file, "w") as new:
        chosen = chance.choice([name for name in old.namelist() if "docProps" not in name])
        for name in old.namelist():
            new.writestr(
                name, mutated(old.read(name), chance) if name == chosen else old.read(name)
            )
    return file.getvalue()


def any_bytes(good, chance):
    way = chance.randrange(8)
    if way == 0:
        return good[: chance.choice([0, 4, 10])] + chance.randbytes(chance.randrange(99))
    if way == 1:
        return good[: chance.randrange(len(good))]
    is_inside = way > 3 and good.startswith(b"PK")
    return (with_mutated_member if is_inside else mutated)(good, chance)


def check(path):
    for read in (read_table, read_in_parts):
        try:
            table = read(path)
        except Invalid as refusal:
            assert refusal.code.startswith(("data_file_", "value_unfit"))  # noqa: PT017
            continue
        table.validate(full=True)
        assert table.nbytes < TABLE_BYTES_MAX
        if read is read_in_parts:
            records = io.BytesIO()
            encode_rows(table)
            CsvWriter(io.BytesIO(), table.column_names).write(table)
            write_json_lines(records, [table])
            lines = records.getvalue().splitlines()
            rows = [json.loads(line, parse_constant=pytest.fail) for line in lines]
            assert len(rows) == table.num_rows


@pytest.mark.parametrize("name", GOOD)
def test_any_bytes_give_a_table_or_a_named_error(tmp_path, name):
    good = save(tmp_path, GOOD[name], name).read_bytes()
    for seed in range(CASES):
        print("seed", seed)
        check(save(tmp_path, any_bytes(good, random.Random(f"{name} {seed}")), name))
