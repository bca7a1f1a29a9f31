"""Typed columns on a network, and work that release 0.14.0 began without their types."""

import re
import shutil
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import patch

import numpy as np
import pandas as pd
import pytest

from compute.batch.api import RequestReader, choose_model
from compute.planning.training_job import plan_training
from p2p_aios import jobs
from p2p_aios.errors import Invalid
from tests.jobs.buying import account, interrupted

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios", "worker")]
HOURS = np.random.default_rng(0).integers(1, 200, 120)
ROWS = pd.DataFrame(
    {
        "wait": pd.to_timedelta(HOURS, unit="h").as_unit("ns"),
        "month": pd.period_range("2024-01", periods=4, freq="M")[HOURS % 4],
        "y": HOURS > 100,
    }
)
NEW = ROWS[:6].assign(wait=ROWS.wait.dt.as_unit("s"), code=["1.10", "2.5", "-"] * 2)
LINEAR = {"label": "y", "model": "linear", "quiet": True}


@pytest.fixture(scope="module")
def partner(net):
    with net.working() as started:
        yield started


@pytest.mark.parametrize("confidential", [False, True])
def test_workers_give_the_typed_results_of_a_local_run(aios, confidential):
    model = jobs.train(ROWS, **LINEAR, local=True)
    NEW.to_parquet(file := f"typed-{confidential}.parquet")
    words = "job", "run", "predict", file, "--model", model.folder, "--keep", "month"
    secrecy = [] if confidential else ["--public"]
    aios(*words, "--keep", "code", *secrecy, "--yes", "-o", f"out-{file}")
    result = pd.read_parquet(f"out-{file}")
    pd.testing.assert_frame_equal(result[["month", "code"]], NEW[["month", "code"]])
    assert result.prediction.tolist() == NEW.y.tolist()
    aios("verify", "job", f"out-{file}", "--all")


def test_an_open_batch_goes_on_as_it_began(net, capsys):
    with patch("compute.sdk.trainings.plan_training", partial(plan_training, reads_types=False)):
        model = jobs.train(ROWS, **LINEAR, local=True, out="ticks")
    NEW.to_parquet("begun.parquet")
    buy = partial(jobs.predict, "begun.parquet", model=model, keep="code", part_rows=2, max_cost=50)
    untyped = replace(choose_model("predict", model.folder), request_reader=RequestReader.SECOND)
    before = account(net)
    with (
        patch("p2p_aios.frames.batches.choose_model", return_value=untyped),
        interrupted(lambda part: part.is_fetched),
        pytest.raises(KeyboardInterrupt),
    ):
        buy(confidential=False)
    result = buy()
    assert account(net).nonce == before.nonce + 3
    assert result["code"].to_pylist() == [1.1, 2.5, None] * 2
    assert {*result["prediction"].to_pylist()} <= {"true", "false"}
    advice = re.search(r"with which it has begun.* delete (.*) when", capsys.readouterr().err)
    Path(advice[1]).unlink()
    with pytest.raises(Invalid, match="'wait' has durations"):
        buy()
    NEW.assign(wait=NEW.wait.dt.as_unit("ns").astype("int64")).to_parquet("begun.parquet")
    assert buy()["code"].to_pylist() == NEW.code.tolist()


@pytest.mark.usefixtures("partner")
@pytest.mark.parametrize("confidential", [False, True])
def test_a_paid_training_goes_on_as_it_began(net, capsys, confidential):
    out = f"begun-{confidential}"
    options = LINEAR | {"quiet": False, "out": out, "max_cost": 500, "confidential": confidential}
    with patch("compute.sdk.trainings.plan_training", partial(plan_training, reads_types=False)):
        first = jobs.train(ROWS, **options)
    before = account(net)
    del options["confidential"]
    assert jobs.train(ROWS, **options, overwrite=True).features == first.features
    shutil.rmtree(out)
    assert jobs.train(ROWS, **options).features == first.features
    assert account(net).nonce == before.nonce
    assert "AIOS 0.14.0 has ordered this training" in capsys.readouterr().err
