"""What release 0.13.1 has made of the files that today's reader gives other cells.

`cells.tar.xz` has, for each file, a linear model of its column `y` (`-model`), its predictions
(`-out.csv`) and a site's snapshot (`-rows`). `dataset` and `unfinished` are pumps of `labels.sav`.
"""

import re
import shutil

import pytest
import trio

from compute.contributor.data.tables import first_chunks
from compute.contributor.studies.snapshot import open_snapshot
from compute.contributor.studies.used_rows import UsedRows
from compute.privacy.accounts import name_cids, name_place, open_account
from compute.privacy.budget import PrivacyBudget
from compute.sdk.retraining import verify_training
from compute.verify.batch import verify_job
from p2p_aios.pump.journal import JOURNAL
from p2p_aios.pump.reading.casting import fingerprint
from p2p_aios.tables.dataset import read_manifest
from tests.pump.datasets import pump, resume, rows_of
from tests.releases.packing import extract
from tests.releases.trained.stored import DATA, ELSEWHERE, replace_path
from tests.studies.snapshots import snap
from tests.tables.test_distinct_values import TRUST

pytestmark = pytest.mark.xdist_group("earlier cells")

FILES = ("units.csv", "long.jsonl", "labels.sav", "sections.csv")


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    extract(DATA / "381bba5" / "cells.tar.xz", folder := tmp_path_factory.mktemp("cells"))
    journal = folder / "unfinished" / JOURNAL
    for file in (journal, *folder.glob("*.job.json")):
        replace_path(file, ELSEWHERE, folder)
    # The pump must take the unpacked file for the one that it has begun to read.
    state = f'["state", "{fingerprint(folder / "labels.sav")}"'
    journal.write_text(re.sub(r'\["state", "\w+"', state, journal.read_text()))
    return folder


@pytest.mark.parametrize("name", FILES)
def test_its_trainings_and_batches_verify(folder, name):
    assert not verify_training(folder / f"{name}-model", folder / name).differences
    checked = trio.run(verify_job, None, folder / f"{name}-out.csv")
    assert (checked.differences, checked.repeated) == ((), 85 if name == "units.csv" else 84)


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
