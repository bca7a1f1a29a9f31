"""Under a budget, a changed row changes its own inputs, and nothing else."""

import csv
import json
from random import Random

import numpy as np
import pytest

from compute.contributor.agent import Policy
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.loading import load_granted
from compute.features.document import (
    AmountNotation,
    ClassLabel,
    DateFeature,
    DateNotation,
    FeaturesDocument,
    NumberFeature,
)
from compute.privacy.consent import Consent
from p2p_aios.errors import Invalid
from p2p_aios.types.compute import JobKind
from tests.compute.contributor.test_data_origin import OWNER
from tests.releases.trained import cells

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
ODD_CELLS = [c for c in (*cells.NUMBERS, *cells.DATES, *cells.WORDS) if isinstance(c, str)]


def write(path, rows):
    with path.open("w", newline="") as file:
        if path.suffix == ".csv":
            csv.writer(file).writerows([NAMES, *rows])
        else:
            file.writelines(json.dumps(dict(zip(NAMES, row, strict=True))) + "\n" for row in rows)
    return path


async def start(path, epsilon=1):
    policy = Policy(bytes(32), 0, (JobKind.TRAIN,), Consent(epsilon_max=epsilon))
    return await load_granted(DataOrigin(path, TableUse(label="y"), ""), policy, OWNER)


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


@pytest.mark.parametrize("row", [TOTAL, AMBIGUOUS])
async def test_an_ambiguous_table_keeps_its_account_and_serves_only_strict_work(tmp_path, row):
    clean = await start(write(tmp_path / "a.csv", ROWS))
    odd = await start(write(tmp_path / "b.csv", [*ROWS[:-1], row]))
    assert clean.names & odd.names
    with pytest.raises(Invalid, match="data_unreadable"):
        odd.for_document(DOCUMENT, is_protected=True)
    with pytest.raises(Invalid, match="data_file_ambiguous"):
        await start(tmp_path / "b.csv", None)
