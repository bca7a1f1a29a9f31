"""Under a budget, a changed row changes its own inputs, and nothing else."""

import csv
import json
from dataclasses import replace
from datetime import datetime
from random import Random

import numpy as np
import pytest

from compute.contributor.agent import Policy
from compute.contributor.data.file_rows import load_strictly
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.loading import load_granted
from compute.features.chats import ChatColumns
from compute.features.document import (
    AmountNotation,
    CategoryFeature,
    ClassLabel,
    DateFeature,
    DateNotation,
    FeaturesDocument,
    NumberFeature,
)
from compute.privacy.consent import Consent
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.types.compute import JobKind
from tests.compute.contributor.test_data_origin import OWNER
from tests.releases.trained import cells
from tests.tables.test_reader import workbook

NAMES = ("age", "fee", "seen", "y")
FEATURES = (
    NumberFeature("age", "40", "20", True),
    NumberFeature("fee", "0", "90", True, AmountNotation(".", "$")),
    DateFeature("seen", "1610000000", "9000000", True, (), DateNotation(day_first=False)),
)
DOCUMENT = FeaturesDocument(2, ClassLabel("y", ("no", "yes")), FEATURES, ("?",), 8)
ROWS = [(20 + n, 3 * n, f"01/{1 + n % 28:02}/2021", ("no", "yes")[n % 2]) for n in range(100)]
TOTAL, AMBIGUOUS = ("Total", 70, "", ""), (40, "1,234", "01/01/2021", "no")
ODD_ROWS = (("unknown", "unknown", "", "yes"), TOTAL, AMBIGUOUS, ("",) * 4, NAMES, NAMES[::-1])
JSON_VALUES = (
    1.234,
    7,
    2**53 + 1,
    10**30,
    True,
    None,
    np.nan,
    np.inf,
    "a",
    "\ud800",
    [1],
    {"a": 1},
)
ODD_CELLS = [c for c in (*cells.NUMBERS, *cells.DATES, *cells.WORDS) if isinstance(c, str)]


def write(path, rows):
    if path.suffix == ".xlsx":
        path.write_bytes(workbook(rows=[NAMES, *rows]))
        return path
    records = [dict(zip(NAMES, row, strict=True)) for row in rows]
    with path.open("w", newline="") as file:
        if path.suffix == ".csv":
            csv.writer(file).writerows([NAMES, *rows])
        elif path.suffix == ".json":
            json.dump(records, file)
        else:
            file.writelines(json.dumps(record) + "\n" for record in records)
    return path


async def start(path, epsilon=1, **reading):
    policy = Policy(bytes(32), 0, (JobKind.TRAIN,), Consent(epsilon_max=epsilon))
    origin = DataOrigin(path, TableUse(label="y"), "", reading=TableOptions(**reading))
    return await load_granted(origin, policy, OWNER)


@pytest.mark.parametrize("name", ["t.csv", "t.jsonl"])
async def test_neighbouring_tables(tmp_path, name):
    async def read(rows, place):
        own = await start(write(tmp_path / name, rows))
        data = own.for_document(DOCUMENT, is_protected=True, is_strict=True)
        return own.count, *(np.delete(part, place, 0).tolist() for part in (data.x, data.y))

    chance = Random(0)
    for place in (0, 30, 99):
        expected = await read(ROWS, place)
        for row in (*ODD_ROWS, *(chance.choices(ODD_CELLS, k=4) for _ in range(8))):
            assert await read([*ROWS[:place], row, *ROWS[place + 1 :]], place) == expected, row


@pytest.mark.parametrize(("name", "decimal"), [("t.jsonl", ""), ("t.json", ",")])
async def test_no_value_of_json_changes_the_type_of_another(tmp_path, name, decimal):
    fee = NumberFeature("fee", "0", "1", True, AmountNotation(","))
    document = replace(DOCUMENT, features=(fee, FEATURES[0], CategoryFeature("seen", ("7",), True)))

    async def read(*values):
        rows = [(value, value, value, "no") for value in values]
        own = await start(write(tmp_path / name, rows), decimal=decimal, missing=("7",))
        return own.for_document(document, is_protected=True, is_strict=True).x[1:].tolist()

    assert (await read("a", *[1.234] * 99))[0][0] == pytest.approx(1.234)
    chance = Random(0)
    for value in JSON_VALUES:
        expected = await read(*[value] * 100)
        for odd in ("a", *chance.sample(JSON_VALUES, 2)):
            assert await read(odd, *[value] * 99) == expected, (value, odd)


def test_no_cell_of_a_workbook_changes_the_type_of_another(tmp_path):
    row = (2.5, True, datetime(2021, 1, 2), 7)
    for last in (row, "abcd"):
        path = write(tmp_path / "t.xlsx", [row, tuple(last)])
        first = load_strictly(path, TableUse(), TableOptions()).select(NAMES).to_pylist()[0]
        assert [*first.values()] == ["2.5", "True", "2021-01-02", "7"]


def test_no_chat_changes_the_form_or_the_spelling_of_another(tmp_path):
    path, chats = tmp_path / "chats.jsonl", ChatColumns("messages")
    for odd in ({"completion": 1}, {"prompt": [], "completion": "a"}, {"messages": [{}]}):
        path.write_text(json.dumps(odd) + '\n{"prompt": 1.234, "completion": 2.50}\n')
        written = load_strictly(path, TableUse(), TableOptions())
        _, row = chats.rows(written.select(written.features))
        assert [turn["content"] for turn in chats.read(row)] == ["1.234", "2.5"]


@pytest.mark.parametrize("row", [TOTAL, AMBIGUOUS])
async def test_an_ambiguous_table_keeps_its_account_and_serves_only_strict_work(tmp_path, row):
    clean = await start(write(tmp_path / "a.csv", ROWS))
    odd = await start(write(tmp_path / "b.csv", [*ROWS[:-1], row]))
    assert clean.names & odd.names
    with pytest.raises(Invalid, match="data_unreadable"):
        odd.for_document(DOCUMENT, is_protected=True)
    with pytest.raises(Invalid, match="data_file_ambiguous"):
        await start(tmp_path / "b.csv", None)
