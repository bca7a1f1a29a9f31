"""Boosted trees from histograms: as good as pooled ones, and the same for every division."""

from dataclasses import astuple, replace
from hashlib import sha256

import numpy as np
import pandas as pd
import pytest
from scipy.special import expit, softmax, xlogy
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from threadpoolctl import threadpool_limits

from compute.exact import compiling
from compute.exact.margins import margins_of
from compute.exact.quantize import ONE
from compute.exact.tabular import InputColumn, TableGoal
from compute.studies.ring import (
    add_vectors,
    layout_bytes,
    layout_values,
    pack_vector,
    unpack_vector,
)
from compute.studies.training import boosting, histograms
from compute.studies.training.boosting import fit_trees
from compute.studies.training.losses import expected_labels, row_losses
from compute.studies.training.settings import TreeSettings
from compute.studies.training.summing import at_home, pack_array, packed_layout, unpack_array
from compute.studies.training.table import LABEL_MAX, WEIGHT_MAX, CodedRows, PooledTable
from p2p_aios.errors import Invalid
from tests.studies.training.coded import code_frame, take

SHORT = TreeSettings(rounds=6)
GOALS = pytest.mark.parametrize("goal", TableGoal, ids=lambda goal: goal.name)


def invent(goal, count=1500):
    chance = np.random.default_rng(7)
    a, b, c = chance.normal(size=(3, count))
    ward, is_gap = chance.integers(80, size=count), chance.random(count) < 0.2
    signal = np.sin(2 * a) + (a > 0) * (b > 0) + (ward % 3 == 0) - is_gap
    noisy = signal + chance.logistic(size=count) / 3
    y = [noisy > 0.5, np.digitize(noisy, (0, 1)), noisy, chance.poisson(np.exp(signal))][goal - 1]
    wards = [f"w{n}" for n in ward]
    return pd.DataFrame({"a": a, "b": b, "c": np.where(is_gap, np.nan, c), "w": wards, "y": y * 1})


def coded(goal, count=1500, **options):
    return code_frame(invent(goal, count), "y", goal, **options)[1:]


def digest(fitted):
    return sha256(b"".join(part.tobytes() for part in astuple(fitted.final)[2:])).hexdigest()


def drive(learner, answer):
    total = None
    while True:
        try:
            total = answer(learner.send(total))
        except StopIteration as end:
            return end.value


@GOALS
def test_trees_are_as_good_as_pooled_ones_and_their_loss_is_that_of_the_model(goal):
    table, rows = coded(goal, 4000)
    fitted, is_held = at_home(fit_trees(table, TreeSettings()), rows), rows.folds == 0
    held, x = take(rows, is_held), invent(goal, 4000).drop(columns="y").astype({"w": "category"})
    losses = row_losses(goal, margins_of(fitted.held[0], held.codes), held.labels)
    assert fitted.loss == pytest.approx(losses.mean(), abs=1e-6)
    assert fitted.loss == min(loss for _, loss in fitted.curve)
    with threadpool_limits(1):
        if goal < TableGoal.REGRESSION:
            peer = HistGradientBoostingClassifier(max_iter=40, max_depth=5)
        else:
            loss = "poisson" if goal is TableGoal.POISSON else "squared_error"
            peer = HistGradientBoostingRegressor(loss, max_iter=40, max_depth=5)
        raw = peer.fit(x[~is_held], rows.labels[~is_held])._raw_predict(x[is_held])
    assert fitted.loss < 1.05 * row_losses(goal, (raw.T * ONE).astype(int), held.labels).mean()


@GOALS
def test_sites_blocks_threads_and_restarts_change_no_bit(goal, monkeypatch):
    table, rows = coded(goal)
    rows = replace(rows, weights=np.where(rows.labels > 0, 1.7, 0.3))
    table = replace(table, weight_max=1.7)
    pooled = at_home(fit_trees(table, SHORT), rows)
    assert len(pooled.final.leaves)
    monkeypatch.setattr(histograms, "BLOCK_ROWS", 400)
    monkeypatch.setattr(compiling, "THREAD_WORK_MIN", 1)
    sites = [take(rows, part) for part in np.split(np.argsort(rows.labels), [0, 1, 600])]

    def answer(question):
        sites[2].memo.clear()
        ring = packed_layout(layout := question.layout)
        vectors = (pack_vector(ring, pack_array(layout, question.add(site))) for site in sites)
        total = add_vectors(layout_bytes(ring), [(vector, True) for vector in vectors])
        return unpack_array(layout, unpack_vector(ring, total))

    assert digest(drive(fit_trees(table, SHORT), answer)) == digest(pooled)


def test_the_labels_of_a_fold_reach_only_the_other_fits():
    table, rows = coded(TableGoal.REGRESSION)
    other = replace(rows, labels=rows.labels * np.where(rows.folds == 0, 1.5, 1))
    first, second = (at_home(fit_trees(table, SHORT), each) for each in (rows, other))
    assert np.array_equal(first.held[0].leaves, second.held[0].leaves)
    assert digest(first) != digest(second)


@GOALS
def test_no_leaf_has_fewer_rows_than_the_limit(goal):
    table, rows = coded(goal, held=(), cell_min=11)
    rows = replace(rows, weights=np.where(rows.labels > 0, 2, 0.5))
    forest = at_home(fit_trees(replace(table, weight_max=2), SHORT), rows).final
    assert (forest.covers > 0).sum() > 3 * len(forest.covers)
    for tree, covers in enumerate(forest.covers[:30]):
        numbers = np.zeros_like(forest.leaves)
        numbers[tree] = np.arange(len(covers))
        leaves = margins_of(replace(forest, bias=0 * forest.bias, leaves=numbers), rows.codes)
        counts = np.bincount(leaves.sum(axis=0), minlength=len(covers))
        assert counts[covers > 0].min() >= 11
        assert not counts[covers == 0].any()


def test_noise_stops_early_and_a_model_that_still_improves_says_so(monkeypatch):
    table, rows = coded(TableGoal.REGRESSION)
    noise = at_home(fit_trees(table, TreeSettings()), replace(rows, labels=rows.labels[::-1] + 0))
    assert (len(noise.curve) < 10, noise.warnings) == (True, [])
    assert "--rounds" in at_home(fit_trees(table, SHORT), rows).warnings[0]
    monkeypatch.setattr(boosting, "MODEL_BYTES_MAX", 20_000)
    small = at_home(fit_trees(table, TreeSettings()), rows)
    assert 0 < small.final.leaves.size * boosting.LEAF_BYTES + len(small.final.sets) <= 20_000
    assert "largest model" in small.warnings[0]


def test_the_largest_gradients_of_all_rows_fit_in_one_cell():
    count, columns = 3000, (InputColumn(0),)
    table = PooledTable(TableGoal.POISSON, 1, columns, ((),), count, (), 3, WEIGHT_MAX)
    labels, weights = np.full(count, 1.0 * LABEL_MAX), np.full(count, 1.0 * WEIGHT_MAX)
    zeros = np.zeros((1, count), np.int64)
    rows = CodedRows(zeros.astype(np.int32), labels, weights, zeros[0].astype(np.uint8))
    learner = fit_trees(table, SHORT)
    question = learner.send(0 * next(learner).add(rows))  # so the margins begin at 0
    total = unpack_array(question.layout, pack_array(question.layout, question.add(rows)))
    assert total.min() == count * WEIGHT_MAX * (1 - LABEL_MAX) * 1024
    with pytest.raises(Invalid, match="study_overflow"):
        pack_array(((1, 16),), np.array([1 << 15]))


@pytest.mark.parametrize("outputs", [1, 32])
def test_wide_tables_keep_to_the_size_of_a_step_whatever_the_sites_send(outputs):
    columns = (InputColumn(0, True), InputColumn(4097)) * 250
    cuts, goal = (tuple(range(254)), ()) * 250, TableGoal(1 + (outputs > 1))
    table = PooledTable(goal, outputs, columns, cuts, 10**7, (0,), 3)
    chance, sizes = np.random.default_rng(0), []

    def lie(question):
        sizes.append(layout_bytes(question.layout))
        return chance.integers(
            -(1 << 36) * (len(sizes) > 1), 1 << 38, layout_values(question.layout)
        )

    drive(fit_trees(table, TreeSettings(rounds=2)), lie)
    assert boosting.STEP_BYTES / 2 < max(sizes) <= boosting.STEP_BYTES + 32
    with pytest.raises(Invalid, match="--depth of at most"):
        next(fit_trees(replace(table, outputs=32), TreeSettings(depth=8)))


def test_the_series_agree_with_the_library():
    margins = np.random.default_rng(0).integers(-12 * ONE, 12 * ONE, (3, 500))
    z, labels = margins / ONE, np.arange(500.0) % 7
    np.testing.assert_allclose(expected_labels(TableGoal.BINARY, margins[:1]), expit(z[:1]), 1e-10)
    np.testing.assert_allclose(expected_labels(TableGoal.MULTICLASS, margins), softmax(z, 0), 1e-10)
    deviances = np.exp(z[0]) - labels + xlogy(labels, labels) - labels * z[0]
    ours = row_losses(TableGoal.POISSON, margins[:1], labels)
    np.testing.assert_allclose(ours, deviances, 1e-9, 1e-9)
