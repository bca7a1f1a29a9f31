"""`p2p_aios.jobs` with workers: what it pays, and what becomes of a call that stops."""

import re
import subprocess
from decimal import Decimal
from functools import partial

import nbformat
import pandas as pd
import pytest
from nbclient import NotebookClient

from compute.sdk.buying.core import ordering
from p2p_aios import jobs
from p2p_aios.errors import Invalid
from p2p_aios.system.children import PYTHON
from p2p_aios.units import AIOS
from tests.jobs.buying import account, interrupted
from tests.jobs.python_page import list_examples

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker", "aios")]
BUY = {"model": "encoder", "part_rows": 2, "max_cost": 50, "confidential": False}
CRASH = f"""
import os
from compute.sdk.buying.journal import PartJournal
from p2p_aios import jobs

def store(journal, writes, real=PartJournal.store):
    real(journal, writes)
    if journal.fetched_parts:
        os._exit(9)

PartJournal.store = store
jobs.embed([f"crash {{number % 5}}" for number in range(6)], **{BUY})
"""
INTERRUPT = """
import asyncio, os, signal, trio
from unittest.mock import patch
from compute.sdk.buying.driver import Driver

async def press_stop(*_):
    os.kill(os.getpid(), signal.SIGINT)
    await trio.sleep_forever()

asyncio.get_running_loop()
with patch.object(Driver, "run", press_stop):
    jobs.embed(["stopped"], model=MODEL, max_cost=50)
"""


def texts(word):
    return pd.DataFrame({"text": [f"{word} {number % 5}" for number in range(6)]}, [*"fedcba"])


def check_values(result, frame):
    wanted = jobs.embed(frame, model="encoder", local=True)
    pd.testing.assert_frame_equal(result, wanted, check_exact=True)


def test_nothing_is_sent_without_a_sufficient_bound_and_nothing_is_paid_twice(net, aios, capsys):
    frame, before = texts("bound"), account(net)
    embed = partial(jobs.embed, frame, model="encoder", confidential=False)
    price = embed(quote=True)
    with pytest.raises(Invalid, match=rf"batch_unconfirmed.*{price.cost} AIOS. Everybody can read"):
        embed()
    for bound in 0, price.cost / 2:
        with pytest.raises(Invalid, match=r"max_cost_exceeded.*`max_cost`"):
            embed(max_cost=bound)
    with pytest.raises(Invalid, match="unknown_job"):
        jobs.embed(frame, model="encoder", cancel=True)
    assert account(net).nonce == before.nonce
    result = embed(max_cost=price.cost)
    told, paid = capsys.readouterr().err, Decimal(before.balance - account(net).balance) / AIOS
    assert "Everybody can read" in told
    assert f"The job is done for {paid} AIOS" in told
    check_values(result, frame)
    aios(*re.search("`aios (verify .*)`", told)[1].split(), "--all")
    check_values(jobs.embed(frame.join(result), model="encoder"), frame)
    check_values(jobs.embed(frame, model="encoder", cancel=True), frame)
    assert account(net).nonce == before.nonce + 1


def test_after_a_crash_the_rows_may_come_in_another_order(net):
    before, frame = account(net), texts("crash").sample(frac=1, random_state=1)
    assert subprocess.run([*PYTHON, "-c", CRASH]).returncode == 9
    check_values(jobs.embed(frame, **BUY), frame)
    assert account(net).nonce == before.nonce + 3


def test_a_failure_and_a_cancellation_give_the_finished_rows(net, monkeypatch, capsys):
    def allow_one_part(_bound, spent, *rest, real=ordering.require_within):
        real(spent or None, spent, *rest)

    frame, before = texts("failed"), account(net)
    with monkeypatch.context() as patch:
        patch.setattr(ordering, "require_within", allow_one_part)
        with interrupted(lambda part: part.is_fetched), pytest.raises(KeyboardInterrupt):
            jobs.embed(frame, **BUY)
    assert "Repeat the call" in capsys.readouterr().err
    with pytest.raises(jobs.UnfinishedJob, match="max_cost_exceeded") as raised:
        jobs.embed(frame, **BUY | {"max_cost": 0.01})
    assert raised.value.missing.tolist() == [2, 3, 4, 5]
    for rows in raised.value.rows, jobs.embed(frame, **BUY, cancel=True):
        check_values(rows[:2], frame[:2])
        assert rows["error"][2:].str.startswith("row_missing").all()
    check_values(jobs.embed(frame, **BUY), frame)
    assert account(net).nonce == before.nonce + 3


def test_another_threshold_costs_nothing(net):
    frame = pd.read_csv("texts.csv")
    first = jobs.predict(frame, model="classifier", max_cost=50, confidential=False)
    before = account(net)
    rule = {"positive": first.columns[1].removeprefix("probability_"), "threshold": 0.001}
    second = jobs.predict(frame, model="classifier", **rule)
    assert second.equals(jobs.predict(frame, model="classifier", local=True, **rule))
    assert account(net).nonce == before.nonce


def test_a_training_is_cancelled_goes_on_and_is_paid_once(net):
    houses = pd.read_csv("houses.csv")[:150]
    same = {"label": "price", "model": "linear", "confidential": False}
    with net.working():
        price = jobs.train(houses, quote=True, **same)
        with pytest.raises(Invalid, match=f"batch_unconfirmed.*{price.cost}"):
            jobs.train(houses, **same)
        with interrupted(lambda part: part.signed), pytest.raises(KeyboardInterrupt):
            jobs.train(houses, max_cost=50, **same)
        assert jobs.train(houses, cancel=True, **same) is None
        bought, before = jobs.train(houses, max_cost=50, **same), account(net)
        for options in {}, {"out": "kept"}, {"local": True}:
            assert [*jobs.train(houses, **same, **options).parameters] == [*bought.parameters]
    assert account(net).nonce == before.nonce


def test_the_quote_of_a_training_tells_the_wait_for_the_quota(net, monkeypatch):
    monkeypatch.setattr("compute.sdk.buying.limits.refill_s", lambda *_: 7200)
    with net.working():
        price = jobs.train(
            pd.read_csv("houses.csv")[:140], label="price", quote=True, confidential=False
        )
    assert price.quota_wait_s == 7200


def test_the_page_runs_in_a_notebook_and_an_interrupt_stops_a_call(net):
    shown = [own for own in list_examples() if not re.search("import (ray|trio)", own)]
    check = "assert predicted['error'].isna().all() and answers['error'].null_count == 1"
    cells = [*map(nbformat.v4.new_code_cell, (*shown, INTERRUPT, check))]
    cells[-2].metadata["tags"] = ["raises-exception"]
    with net.working():
        NotebookClient(nbformat.v4.new_notebook(cells=cells), startup_timeout=300).execute()
    assert "Anybody can become a worker" in str(cells[0].outputs)
    assert cells[-2].outputs[-1]["ename"] == "KeyboardInterrupt"
