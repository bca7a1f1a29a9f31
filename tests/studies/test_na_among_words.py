"""Whoever holds a table is told if `NA`, which may be a region, counts as missing."""

import pytest

from compute.contributor.studies.snapshot import check_table
from compute.studies.cohort import Cohort
from compute.studies.rows import RowNeeds
from p2p_aios.tables.options import TableOptions
from tests.studies.snapshots import cells_of, snap
from tests.studies.test_derived import PRIVACY

READ = ("region", "age")


@pytest.fixture
def path(tmp_path):
    (path := tmp_path / "a.csv").write_text("region,age,unused\nEU,1,a\nNA,2,NA\nAPAC,NA,b\n")
    return path


@pytest.mark.parametrize(
    ("needs", "remedy"),
    [
        (RowNeeds(READ), "--text"),
        (RowNeeds(READ, verbatim=True), "--recode"),
        (RowNeeds(READ, privacy=PRIVACY), "--recode"),
    ],
)
def test_the_holder_is_told_until_it_is_declared(path, caplog, needs, remedy):
    snap(path, needs=needs, missing=("NA",))
    assert not caplog.messages
    snap(path, needs=needs)
    (note,) = caplog.messages
    assert note.startswith(f"in 'region', 'NA' counts as missing; if it is a name, say {remedy}")
    assert check_table(path, TableOptions(), needs, Cohort())[1] == [f"{path}: {note}"]


def test_text_makes_it_a_name(path, caplog):
    cells = cells_of(snap(path, needs=RowNeeds(READ), text=("region",)))
    assert (cells["region"], caplog.messages) == (["EU", "NA", "APAC"], [])


def test_a_site_whose_rows_all_have_it_is_told(path, caplog):
    path.write_text("region,age\nNA,1\nNA,2\n")
    snap(path)
    assert "in 'region', 'NA' counts as missing" in caplog.text
