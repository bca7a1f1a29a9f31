"""What release 0.13.1 has made of the files that today's reader gives other cells."""

import shutil

import numpy as np
import pytest
import trio

from compute.contributor.data.tables import first_chunks
from compute.contributor.studies.snapshot import open_snapshot
from compute.contributor.studies.used_rows import UsedRows
from compute.privacy.accounts import name_cids, name_place, open_account
from compute.privacy.budget import PrivacyBudget
from compute.sdk.retraining import verify_training
from compute.studies.rows import RowNeeds
from compute.verify.batch import verify_job
from p2p_aios.tables.dataset import read_manifest
from tests.pump.datasets import pump, resume, rows_of
from tests.releases.old_program import share_release
from tests.studies.snapshots import cells_of, snap
from tests.tables.test_distinct_values import TRUST, write_table
from tests.tables.test_readstat import write

pytestmark = pytest.mark.xdist_group("earlier cells")

FILES = ("units.csv", "long.jsonl", "labels.sav", "sections.csv")
RELEASE = """
import os, sys
from contextlib import suppress
from pathlib import Path
from unittest.mock import patch
from compute.contributor.data.origin import DataOrigin, TableUse
from compute.contributor.studies.snapshot import RowNeeds, UsedRows, take_snapshot
from compute.studies.cohort import Cohort
from compute.sdk.batches import ReadingOptions, open_batch
from compute.sdk.trainings import FitOptions, open_training
from p2p_aios.cli.pump.options import open_place
from p2p_aios.pump.intake import PumpOrder, start_intake
from p2p_aios.types.batches import BatchTask

os.chdir(sys.argv[1])
for name in sys.argv[2:]:
    with open_training(name, f"{name}-model", FitOptions("y", model="linear")) as training:
        training.run_here()
    out, kept = f"{name}-out.csv", ReadingOptions(keep=("store_id",))
    with open_batch(BatchTask.PREDICT, name, f"{name}-model", out, kept) as batch:
        batch.run_here()
    origin, used = DataOrigin(Path(name), TableUse(), ""), UsedRows(Path("used"))
    os.mkdir(f"{name}-rows")
    take_snapshot(Path(f"{name}-rows"), origin, None, RowNeeds(None), Cohort(()), used)

def pump(folder, source=os.path.abspath("labels.sav")):
    place = open_place(source, None, False, is_source=True)
    start_intake(place, PumpOrder(source), Path(folder), 1, lambda *_: None)

pump("dataset")
with suppress(OSError), patch("p2p_aios.pump.copying.write_manifest", side_effect=OSError):
    pump("unfinished")
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder, codes = tmp_path_factory.mktemp("cells"), [*TRUST] * 12
    noise = np.random.default_rng(0).normal(size=len(codes)).round(2).tolist()
    table = {"store_id": codes, "x": noise, "y": ["ab"[code > 3] for code in codes]}
    units = {name: ["-" if name == "x" else "", *cells] for name, cells in table.items()}
    write_table(folder / "units.csv", units)
    long = [2**64 * (1 + code // 2) + code for code in codes]
    write_table(folder / "long.jsonl", table | {"store_id": long})
    write(folder / "labels.sav", table, variable_value_labels={"store_id": TRUST})
    sections = {"y": ["1.1", "1.10", "1.2"] * 28, "patient_id": [*range(21)] * 4}
    write_table(folder / "sections.csv", table | sections)
    share_release("381bba5", tmp_path_factory).run("-c", RELEASE, folder, *FILES)
    return folder


@pytest.mark.parametrize("name", FILES)
def test_its_trainings_and_batches_verify(folder, name):
    assert not verify_training(folder / f"{name}-model", folder / name).differences
    checked = trio.run(verify_job, None, folder / f"{name}-out.csv")
    assert (checked.differences, checked.repeated) == ((), 85 if name == "units.csv" else 84)


@pytest.mark.parametrize("name", FILES)
def test_a_site_of_today_gives_its_studies_the_same_rows(folder, name):
    old = open_snapshot(folder / f"{name}-rows")
    new = snap(folder / name, needs=RowNeeds(None, keeps_apart=False))
    assert (cells_of(new), new.manifest) == (cells_of(old), old.manifest)


@pytest.mark.parametrize("name", FILES)
def test_its_memory_of_used_rows_still_sees_a_small_difference(folder, tmp_path, name):
    (memory := UsedRows(tmp_path)).remember("old", open_snapshot(folder / f"{name}-rows").use, ())
    (concern,) = memory.concerns(snap(folder / name, "x > -2").use, (), 10)
    assert "by fewer than 10" in concern


def test_its_unfinished_pump_keeps_no_merged_labels(folder):
    rows = rows_of(folder / "unfinished", resume(folder / "unfinished"))
    assert (len(rows), len({row[0] for row in rows})) == (84, len(TRUST))


def test_a_dataset_that_is_pumped_again_keeps_its_account_or_says_how(folder, caplog):
    old, new, accounts = folder / "dataset", folder / "again", folder / "accounts.json"

    def names_of(place):
        return name_place(place) | name_cids(first_chunks(read_manifest(place).tables[0]))

    def offer(place):
        caplog.clear()
        (budget := PrivacyBudget(accounts, 8)).belong_to(names_of(place), folder / "none")
        return budget.statement.spent, "under the old path" in caplog.text

    assert offer(old) == (0, False)
    with open_account(accounts, names_of(old)) as account:
        account.cost = 1000
    pump(folder / "labels.sav", new)
    assert "keeps it only under the same path" in caplog.text
    assert offer(new) == (0, True)
    shutil.rmtree(old)
    shutil.copytree(new, old)
    assert offer(old) == offer(new) == (1000, False)
