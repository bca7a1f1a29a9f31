"""`aios bench train` scores on rows that no training saw, and its baselines really learn."""

import numpy as np
import pytest

from compute.models.local_data import LocalData
from compute.planning.steps import fit_sample
from p2p_aios.progress import ProgressEvent
from testnet.lab.bench import TrainWork
from testnet.lab.bench.learning.train import blamed_percent
from testnet.lab.bench.learning.train_tables import load_work, score_baseline
from testnet.lab.bench.learning.train_update import fedavg_accuracy
from testnet.trials.network import note


def test_penguins_are_scored_on_rows_that_the_training_does_not_get(shared):
    table = load_work(TrainWork.PENGUINS, shared / "data")
    given, unseen = (
        {(row["studyName"], row["Individual ID"]) for row in rows.to_pylist()}
        for rows in (table.given, table.unseen)
    )
    assert (len(given), len(unseen), given & unseen) == (275, 69, set())
    features = fit_sample(table.given, table.label, table.wishes).document
    peers = score_baseline(features, table)
    assert peers["sklearn_accuracy_percent"] > 97
    assert peers["boosting_accuracy_percent"] > 95


def test_plain_fedavg_learns():
    random = np.random.default_rng(0)
    y = np.arange(400) % 10
    x = (random.normal(size=(10, 784))[y] + random.normal(size=(400, 784))).astype(np.float32) / 4
    assert fedavg_accuracy(LocalData(x[:300], y[:300]), LocalData(x[300:], y[300:])) > 0.95


def test_harmful_and_left_out_updates_count_as_blamed():
    rounds = [("earned", "harmful", "no_gain"), ("left_out", "earned", "model_not_better")]
    news = [
        ProgressEvent("round", "", {"seats": [{"reason": reason} for reason in reasons]})
        for reasons in rounds
    ]
    assert blamed_percent([note("starting"), *news]) == pytest.approx(100 / 3)
