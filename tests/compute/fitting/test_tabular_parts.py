"""Trees and linear models in parts, and all trials of a plan on one machine."""

import subprocess
import sys
from dataclasses import replace

import numpy as np
import pytest
from pyarrow import csv

from compute.exact.quantize import quantize
from compute.exact.shard import Shard
from compute.features.api import code_table, transform_labelled
from compute.fitting import local
from compute.fitting.api import (
    FailureCause,
    FitState,
    StateStore,
    finish_training,
    read_state,
    run_locally,
)
from compute.fitting.tabular.rows import read_table
from compute.models.metrics import score_model
from compute.models.permission import allowing
from compute.planning.training_job.examples import prepare_examples
from compute.studies.training import histograms
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid
from p2p_aios.types.trainings import trail_of
from tests.compute.fitting.small_tables import houses, plan_houses, run_parts

GOLDEN = {
    ("trees", "price", 300): "7c0517a94db8c87a",
    ("trees", "grade", 300): "e5a2cc65596c14a0",
    ("trees", "sold", 6000): "5b92f9fcbfed44bc",
    ("linear", "price", 300): "23afcf4a4233eaa0",
    ("linear", "sold", 300): "33428f2b5e4be4d3",
    ("linear", "grade", 6000): "ccca8ce2c566d002",
}
"""Of all states. Workers of different releases must agree, so a change needs a new version."""


@pytest.mark.parametrize(("model", "label", "rows"), GOLDEN)
def test_states_are_pinned_and_parts_change_no_weight(model, label, rows, monkeypatch):
    whole = plan_houses(label, rows, model=model)
    (last,) = map(read_state, run_parts(whole.trials[0].work, whole.blobs))
    monkeypatch.setattr(histograms, "BLOCK_ROWS", 2000)
    divided = plan_houses(label, rows, 70 if model == "trees" else 20, model=model)
    states = run_parts(divided.trials[0].work, divided.blobs)
    assert len(states) > 2
    assert replace(read_state(states[-1]), recipe=last.recipe) == last
    assert last.result.test.score.loss < 0.9 * last.result.baseline.score.loss
    assert trail_of(map(cid_of, states)).hex()[:16] == GOLDEN[model, label, rows]


def test_a_learner_never_gets_the_test_rows():
    plan = plan_houses()
    (trial,) = plan.trials
    _, rows = read_table([plan.blobs[cid] for cid in trial.work.inputs]).for_learning(trial.recipe)
    assert rows.codes.shape[1] == len(rows.labels) == 270
    assert np.bincount(rows.folds).tolist() == [54] * 5


def test_the_scores_are_those_of_the_family(tmp_path):
    finished = run_locally(plan_houses("grade", model="linear"), StateStore(tmp_path))
    table, model, result = houses("grade"), finished.model, finished.result
    rows = prepare_examples(table, finished.plan.options, print).rows
    coded = code_table(model.features, table).T.tolist()
    test = table.take([coded.index(row) for row in rows.x[-rows.split.test :].tolist()])
    labelled = transform_labelled(model.features, test)
    with allowing((), result.documents):
        scores = score_model(
            result.spec, model.parameters, [Shard(quantize(labelled.x), labelled.y)]
        )
    assert scores == (result.test.score, result.test.metrics)
    assert result.baseline.score.correct == np.bincount(labelled.y).max()


def test_a_search_goes_on_after_an_interruption(tmp_path, monkeypatch):
    plan, store, steps = plan_houses("sold", 120, 100, search=2), StateStore(tmp_path / "a"), []
    part_steps = plan.trials[0].recipe.part_steps

    def interrupt(event):
        if event.figures["trial"] == 1 and event.figures["step"] > part_steps:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        run_locally(plan, store, interrupt)
    finished = run_locally(plan, store, lambda event: steps.append(event.figures))
    assert min(own["step"] for own in steps if own["trial"] == 1) == part_steps + 1
    losses = [trial.validation_loss for trial in finished.trials]
    assert losses[finished.best] == min(losses) < max(losses)

    monkeypatch.setattr(local, "_count_at_once", lambda _: 1)
    assert run_locally(plan, StateStore(tmp_path / "b")) == finished
    (store.folder / format_cid(finished.trials[0].states[0])).write_bytes(b"damaged")
    assert run_locally(plan, store) == finished


def test_a_diverged_trial_only_drops_out(tmp_path):
    plan, store = plan_houses("sold", 60, search=2), StateStore(tmp_path)
    ends = (FitState(own.work.recipe, 0, (), failure=FailureCause.DIVERGED) for own in plan.trials)
    diverged = [[store.save(schema.encode(state))] for state in ends]
    passed = [*map(store.save, run_parts(plan.trials[1].work, plan.blobs))]
    finished = finish_training(plan, [diverged[0], passed], store.load)
    assert (finished.best, finished.trials[0].failure) == (1, FailureCause.DIVERGED)
    with pytest.raises(Invalid, match="training_diverged"):
        finish_training(plan, diverged, store.load)
    finished = finish_training(plan, [passed, passed], store.load)
    assert (finished.best, finished.trials[0].failure) == (1, FailureCause.STATE)
    with pytest.raises(Invalid, match="training_malformed"):
        finish_training(plan, [passed, diverged[0]], store.load)


def test_a_training_never_imports_torch(tmp_path):
    csv.write_csv(houses(rows=60), tmp_path / "houses.csv")
    program = """
import pathlib, sys
from compute.fitting.api import FitOptions, StateStore, run_locally
from compute.planning.training_job import plan_training
for model in ("trees", "linear", "mlp"):
    plan = plan_training("houses.csv", FitOptions("price", model=model))
    run_locally(plan, StateStore(pathlib.Path("states"))).model.predict("houses.csv")
print({"torch", "transformers", "peft", "ray"} & sys.modules.keys())
"""
    assert subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path) == b"set()\n"
