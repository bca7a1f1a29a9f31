"""When a study needs the owner's agreement, because of the studies before it."""

import numpy as np
import pandas as pd
import pytest

from compute.contributor.studies.used_rows import UsedRows
from compute.studies.rows import RowNeeds
from tests.studies.snapshots import snap

AGES = np.arange(100)
FRAME = pd.DataFrame(
    {"age": AGES, "sex": ["f", "m"] * 50, "chol": np.where(AGES < 2, np.nan, AGES / 7)}
)


@pytest.fixture
def study(tmp_path):
    """Runs a study with the owner's agreement, and gives the concerns that it had."""

    def run(where="", frame=FRAME, partners="abc", complete=("age",), **saving):
        frame.to_csv(tmp_path / "t.csv", index=False, **saving)
        snapshot = snap(tmp_path / "t.csv", where, RowNeeds(complete, complete))
        memory = UsedRows(tmp_path / "used")
        concerns = memory.concerns(snapshot.use, partners, 10)
        memory.remember(snapshot.folder.name, snapshot.use, partners)
        return "; ".join(concerns)

    return run


@pytest.mark.parametrize(
    ("second", "why"),
    [
        ({"where": "age != 50"}, "by fewer than 10"),
        ({"where": "age >= 9"}, "by fewer than 10"),
        ({"complete": ("chol",)}, "by fewer than 10"),
        ({"frame": FRAME[1:]}, "has changed"),
        ({"frame": pd.concat([FRAME, FRAME[:1]])}, "has changed"),
        ({"frame": FRAME.replace({"age": {50: 51}})}, "has changed"),
        ({"frame": FRAME.assign(chol=1)[1:]}, "has changed"),
        ({"frame": FRAME.drop(columns="sex")[1:]}, "has changed"),
        ({"frame": FRAME.assign(new=1), "where": "age > 0"}, "by fewer than 10"),
        ({"partners": "abd"}, "other partners"),
        ({"partners": "abcd", "where": "age > 50"}, "other partners"),
        ({"where": "age > 200"}, "rows in only one"),
    ],
)
def test_the_owner_is_asked_once(study, second, why):
    assert not study()
    assert why in study(**second)
    assert not study(**second)


@pytest.mark.parametrize(
    "second",
    [
        {"complete": ("sex",), "partners": "cba"},
        {"where": "age >= 0"},
        {"where": "age >= 10"},
        {"frame": FRAME.iloc[::-1, ::-1].rename(columns=str.upper)},
        {"sep": ";", "decimal": ",", "float_format": "%.15g", "na_rep": "NA"},
        {"frame": FRAME.assign(new=AGES), "complete": ("new",)},
        {"frame": FRAME[20:]},
    ],
)
def test_the_same_rows_or_many_others_need_no_agreement(study, second):
    assert [study(), study(**second), study()] == [""] * 3


@pytest.mark.parametrize(
    ("cohorts", "why"),
    [
        (["age < 50", "age > 50", ""], "union"),
        (["", "age < 50", "age > 50"], "difference"),
        (["age < 50", "", "age > 50"], "difference"),
    ],
)
def test_three_studies_can_show_a_row(study, cohorts, why):
    assert not study(cohorts[0])
    assert not study(cohorts[1], FRAME.assign(new=1))
    assert f"from the {why} of" in study(cohorts[2], FRAME.assign(new=1))


def test_halves_that_leave_nobody_out_need_no_agreement(study):
    assert not any(map(study, ["sex = 'f'", "sex = 'm'", ""]))


def test_other_rows_may_have_other_partners(study):
    assert not study("age < 50")
    assert not study("age >= 50", partners="ade")


def test_each_cohort_without_rows_needs_its_own_agreement(study):
    assert not study("age > 200")
    assert "only one" in study()
    assert "only one" in study("sex = 'x'")
    assert not study()


def test_an_edit_in_a_later_column_is_noticed(study):
    assert [study(), study(frame=FRAME.assign(new=0))] == ["", ""]
    assert "has changed" in study(frame=FRAME.assign(new=AGES == 5))


def test_a_large_study_needs_little_room_and_a_damaged_memory_asks(study, tmp_path):
    frame = pd.DataFrame({"age": range(50_000)})
    study(frame=frame)
    (file,) = (tmp_path / "used").iterdir()
    assert file.stat().st_size < 4096
    assert "fewer than 10" in study("age != 7", frame)
    file.write_bytes(file.read_bytes()[:-1])
    assert "damaged" in study("age < 100", frame)
