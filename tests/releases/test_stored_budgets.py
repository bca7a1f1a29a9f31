"""What the data of a contributor has spent under a release is never forgotten."""

import csv
import shutil
from pathlib import Path

import pytest

from p2p_aios.errors import Invalid
from tests.releases.packing import missing
from tests.releases.trained.budgets import TABLES, count_passes_left, open_budget, show_budget
from tests.releases.trained.stored import ACCOUNTS, RELEASES, unpacked
from tests.releases.trained.tables import people, write_csv


@pytest.fixture(scope="module", params=RELEASES)
def stored(request, tmp_path_factory):
    with unpacked(request.param, tmp_path_factory.mktemp("budgets"), "budgets") as said:
        yield said


@pytest.fixture
def budgets(stored, tmp_path):
    """An account learns each new name of its data, which must not help the next test."""
    folders = (ACCOUNTS.parent, Path("own"))
    for folder in folders:
        shutil.copytree(folder, tmp_path / folder)
    yield stored
    for folder in folders:
        shutil.rmtree(folder)
        shutil.copytree(tmp_path / folder, folder)


def untouched(data: Path) -> Path:
    return data


def copied(data: Path) -> Path:
    """Arrays and datasets have no sketch, so only their content tells."""
    return (shutil.copytree if data.is_dir() else shutil.copy)(data, Path("own", f"2-{data.name}"))


def overwritten(table: Path) -> Path:
    """Only its path tells."""
    return write_csv(table, people(100, 0))


def saved_anew(table: Path) -> Path:
    """Only the sketch of its rows tells."""
    rows = list(csv.DictReader(table.read_text("utf-8").splitlines()))
    turned = [dict(reversed(row.items())) for row in reversed(rows[3:])]
    return write_csv(Path("own", "anew.csv"), turned, "\t", "utf-8-sig")


@pytest.mark.parametrize("change", [untouched, copied, overwritten, saved_anew])
def test_an_account_is_found_and_shows_the_same(budgets, change):
    for data in budgets["shown"] if change in (untouched, copied) else TABLES:
        assert budgets["shown"][data]["data_epsilon"]
        assert missing(budgets["shown"][data], show_budget(change(Path(data)))) == [], data


@pytest.mark.parametrize("change", [untouched, copied, overwritten, saved_anew])
def test_a_contributor_keeps_the_limit_and_refuses_beyond_it(budgets, change):
    assert count_passes_left(change(Path("own/limited.csv"))) == budgets["passes_left"] > 0


def test_after_updates_without_noise_no_budget_can_be_set(budgets):
    assert budgets["shown"]["own/exposed.csv"]["data_epsilon"] == "unbounded"
    with pytest.raises(Invalid, match="privacy_budget_spent"):
        open_budget("own/exposed.csv", epsilon_max=1000)


def test_other_data_begins_at_zero_and_leaves_the_accounts_whole(budgets):
    other = write_csv(Path("own", "other.csv"), people(100, 0))
    open_budget(other, epsilon_max=1)
    assert missing({"data_epsilon": 0, "limit_epsilon": 1}, show_budget(other)) == []
    assert missing(budgets["shown"], {data: show_budget(data) for data in budgets["shown"]}) == []
