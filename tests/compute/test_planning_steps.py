"""Whichever way a user takes to a task, each step runs once."""

import cProfile
from dataclasses import asdict
from pathlib import Path

import pytest
from pyarrow.csv import write_csv

from compute.features.fit import choose_features
from compute.features.summary import summarize
from compute.planning.protection import format_protection, parse_protection
from compute.planning.request import TaskRequest
from compute.planning.steps import plan_request
from compute.planning.task import make_task
from compute.planning.taskfile import read_task
from compute.planning.wishes import TaskWishes
from compute.sdk.learning import draft_task
from p2p_aios.cli.main import main
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.tasks import check_task
from p2p_aios.params import MAINNET
from p2p_aios.tables.opening import open_file
from testnet.data.census import LABEL, invent_census
from testnet.train import train
from testnet.trials import training
from testnet.trials.preparation import prepare_training

SITES, TEST = ("a.csv", "b.csv", "c.csv"), "test.csv"
STEPS = (plan_request, parse_protection, open_file, summarize, choose_features)


@pytest.fixture(autouse=True)
def tables(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rows = invent_census().given
    for place, name in enumerate((*SITES, TEST)):
        write_csv(rows.slice(60 * place, 60), name)


def calls_in(function, *arguments, **options):
    """How often each of STEPS runs. One summary decides the features, and one finds the persons
    of the test rows. Besides, each table has its own, in which the checks look for identifiers."""
    profile = cProfile.Profile()
    profile.runcall(function, *arguments, **options)
    calls = {entry.code: entry.callcount for entry in profile.getstats()}
    return [calls.get(step.__code__, 0) for step in STEPS]


@pytest.mark.parametrize("options", [{}, {"protection": "clip=2", "epsilon": 1}])
def test_a_training_parses_opens_and_fits_once(monkeypatch, options):
    monkeypatch.setattr(training, "train_blocking", prepare_training)  # all before the network
    flags = [f"--{name}={value}" for name, value in options.items()]
    command = ["testnet", "train", *SITES, "--label", LABEL, "--test", TEST, *flags]
    assert calls_in(main, command) == [1, 1, 4, 2 + 4, 1]
    assert calls_in(train, SITES, LABEL, test=TEST, **options) == [1, 1, 4, 2 + 4, 1]


def test_a_draft_and_a_task_file_parse_open_and_fit_once():
    def draft():
        draft_task(SITES[0], LABEL, TaskWishes(epsilon=1), test=TEST)

    command = ["learn", "new", "--like", SITES[0], "--label", LABEL, "--test", TEST, "--epsilon=1"]
    assert calls_in(draft) == calls_in(main, command) == [1, 1, 2, 2 + 2, 1]
    assert calls_in(read_task, Path("task.toml")) == [0, 1, 1, 0, 0]


def test_a_masked_task_is_planned_and_checked_before_anybody_has_an_address():
    def plan(**more):
        wishes = TaskWishes(masked=True, epsilon=1, **more)
        return plan_request(TaskRequest(SITES, LABEL, wishes, TEST), print)[0]

    planned, addresses = plan(), [bytes([number]) * 20 for number in (3, 1, 2)]
    assert planned.task.contributors == ()
    check_task(MAINNET, task := make_task(planned, addresses))
    assert [(own.address, own.rows) for own in task.contributors] == [(a, 60) for a in addresses]
    with pytest.raises(Invalid, match="has no penalty"):
        plan(groups=["sex"], mitigation="penalty")


@pytest.mark.parametrize(
    "text", ["none", "default", "noise=0", "clip=0.001", "epsilon=1.23456789,delta=1e-18"]
)
def test_a_protection_is_written_as_it_is_read(text):
    wishes = TaskWishes(protection=text)
    assert parse_protection(format_protection(wishes.privacy)) == wishes.privacy
    assert TaskWishes(**asdict(wishes)) == wishes


def test_wishes_state_their_protection_as_released():
    assert TaskWishes(protection="clip=2", epsilon=1).stated_protection == "clip=2,epsilon=1"
    assert [TaskWishes(per=per).stated_protection for per in (None, "user")] == ["default", "none"]


@pytest.mark.parametrize(("is_sample", "seats"), [(False, 1), (True, 16)])
def test_only_unknown_contributors_get_spare_seats(is_sample, seats):
    request = TaskRequest(SITES[:1], LABEL, TaskWishes(epsilon=1), TEST, is_sample=is_sample)
    plan, _ = plan_request(request, print)
    assert plan.task.seats == seats
    assert plan.start_share == (0.5 if is_sample else 0.9)
