"""Which tasks get short rounds, and what stays the same in them."""

import pyarrow as pa
import pytest

from compute.planning.steps import plan_task
from compute.planning.wishes import TaskWishes
from compute.privacy.consent import Consent
from tests.compute.features.samples import customers

TABLE = customers(300)
SITES = [11_000] * 3


def plan(rows=SITES, table=TABLE, **wishes):
    return plan_task(table, table, "plan", rows, TaskWishes(**wishes)).task


@pytest.mark.parametrize(
    ("rows", "rounds"),
    [([700] * 3, 30), ([3000, 7000], 30), (SITES, 30), ([25_000] * 2, 20), ([10**6] * 2, 10)],
)
def test_sites_do_no_more_work_for_the_same_budget(rows, rounds):
    short, long = plan(rows), plan(rows, rounds=10)
    assert short.rounds == rounds
    assert short.rounds * short.plan.epochs <= long.rounds * long.plan.epochs
    assert (short.budget, short.protection) == (long.budget, long.protection)
    Consent().check_steps(short.plan, min(rows), is_protected=True)


@pytest.mark.parametrize(
    "wishes",
    [
        {"epochs": 4},
        {"rate": 0.01},
        {"patience": 3},
        {"protection": "none"},
        {"protection": "clip=4,noise=1", "model": "mlp"},
        {"epsilon": 1, "model": "mlp"},
        {"masked": True},
        {"model": "linear"},
        {"hidden": (1000,)},
    ],
)
def test_other_tasks_keep_their_rounds(wishes):
    task = plan(**wishes)
    assert (task.rounds, task.patience, task.plan.weight_decay) == (10, 3, 0)


def test_a_task_that_is_open_to_all_keeps_its_rounds():
    assert plan([11_000]).rounds == 10


def test_texts_keep_their_rounds():
    notes = pa.array(["a short note", "another note"] * 150)
    table = TABLE.select(["plan"]).append_column("note", notes)
    assert plan(table=table, kinds={"note": "text"}).rounds == 10
