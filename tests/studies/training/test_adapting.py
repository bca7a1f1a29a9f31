"""A site's own models, their blend with the joint model, and the comparison of the three."""

from dataclasses import replace
from functools import cache

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from sklearn.metrics import log_loss, r2_score, roc_auc_score, root_mean_squared_error

from compute.exact.margins import margins_of
from compute.exact.quantize import ONE
from compute.exact.tabular import Forest, LinearModel, TableGoal
from compute.export.tabular import as_trained
from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.result import decode_result
from compute.studies.rules import DisclosureRules
from compute.studies.training.adapting import fit_site
from compute.studies.training.blending import blend_models
from compute.studies.training.boosting import fit_trees
from compute.studies.training.comparison import compare_at_home
from compute.studies.training.linear import fit_linear
from compute.studies.training.losses import row_losses
from compute.studies.training.own_rows import code_own_rows
from compute.studies.training.settings import TreeSettings
from compute.studies.training.summing import at_home
from tests.studies.local import OPEN, begin, frame_of, rows_of
from tests.studies.training.coded import code_frame, code_rows, take
from tests.studies.training.prepared import prepare

QUICK = ALGORITHM.make("y", rounds=6)


def cases(goal, rows, seed=0, slope=1.0):
    chance = np.random.default_rng(seed)
    (a, b, noise), ward = chance.normal(size=(3, rows)), chance.integers(12, size=rows)
    z = 2 * abs(a) + slope * b + ward / 6 - 2.5 + noise / 2
    y = [np.digitize(z, [0]), np.digitize(z, [-1, 1]), 100 * z, chance.poisson(np.exp(z / 2))]
    b[::10] = np.nan
    return pd.DataFrame({"a": a, "b": b, "ward": [f"w{n}" for n in ward], "y": y[goal - 1]})


@cache
def joint_of(goal):
    features, table, rows = code_frame(cases(goal, 1500), "y", goal)
    learners = fit_trees(table, TreeSettings(4, 12)), fit_linear(table)
    return features, *(at_home(learner, rows).final for learner in learners)


def loss(model, rows):
    return row_losses(model.goal, margins_of(model, rows.codes), rows.labels).mean()


def test_a_blend_has_the_weighted_margins_of_its_parts():
    _, deep, line = joint_of(goal := TableGoal.MULTICLASS)
    _, table, rows = code_frame(cases(goal, 300, seed=1), "y", goal)
    stumps = at_home(fit_trees(table, TreeSettings(1, 3)), rows).final
    for shares, error in (
        ({stumps: 0.3, deep: 0.7}, 1e-5),
        ({line: 0.3, replace(line, weights=-line.weights): 0.7}, 1e-5),
        ({deep: 0.5, line: 0.5}, 0.1),
        ({stumps: 0.5, line: 0.5}, 0.1),
    ):
        wanted = sum(share * margins_of(model, rows.codes) for model, share in shares.items())
        blend = blend_models(shares, rows.codes, 0.2)
        assert abs(margins_of(blend, rows.codes) - wanted).max() < error * ONE


@pytest.mark.parametrize("goal", TableGoal)
def test_a_small_site_that_differs_does_best_with_the_adapted_model(goal):
    features, joint, _ = joint_of(goal)
    own, new = (code_rows(features, cases(goal, rows, rows, slope=0)) for rows in (100, 2000))
    site = fit_site(joint, own, QUICK)
    assert loss(site.adapted, new) < min(loss(site.alone, new), loss(joint, new))


def test_trees_get_no_credit_for_rows_that_they_remember():
    _, table, rows = code_frame(cases(goal := TableGoal.REGRESSION, 400), "y", goal, held=())
    noise = replace(rows, labels=np.random.default_rng(9).normal(size=400))
    joint = at_home(fit_trees(table, TreeSettings(5, 20)), noise).final
    site = fit_site(joint, noise, QUICK)
    assert loss(joint, noise) < 0.7 * loss(site.alone, noise)
    assert site.shares["joint"] < 0.5


def test_a_linear_parent_gets_trees_unless_the_study_asked_for_a_linear_model():
    features, _, line = joint_of(goal := TableGoal.REGRESSION)
    rows = code_rows(features, cases(goal, 2100, seed=1))
    assert isinstance(fit_site(line, rows, QUICK).adapted, Forest)
    assert isinstance(fit_site(line, rows, replace(QUICK, model="linear")).adapted, LinearModel)


@pytest.mark.parametrize("count", [0, 1, 5, 29])
def test_a_few_rows_of_one_class_are_enough(count):
    features, joint, _ = joint_of(goal := TableGoal.BINARY)
    rows = code_rows(features, cases(goal, 100, seed=1))
    own = replace(take(rows, rows.labels.nonzero()[0][:count]), folds=np.uint8(range(count)) % 5)
    scores = compare_at_home(features, own, {0: joint}, QUICK).records()
    assert len(scores) == 2 * bool(count)
    if count:
        assert scores[0]["joint"] is None
        assert (scores[1]["alone"] is None) == (count == 1)
        adapted = fit_site(joint, own, QUICK).adapted
        assert loss(adapted, own) < loss(joint, own)
        assert roc_auc_score(rows.labels, margins_of(adapted, rows.codes)[0]) > 0.9


@pytest.mark.parametrize("goal", TableGoal)
def test_the_scores_are_those_of_models_that_never_saw_the_fold(goal):
    (features, joint, _), frame = joint_of(goal), cases(goal, 150, seed=1)
    rows = code_rows(features, frame)
    site, held = fit_site(joint, take(rows, rows.folds != 2), QUICK), frame[rows.folds == 2]
    scores = compare_at_home(features, rows, {2: joint}, QUICK).records()
    for name, model in {"alone": site.alone, "joint": joint, "adapted": site.adapted}.items():
        (batch,) = as_trained(features, model).predict_batches(held, on_warning=len)
        if batch.probabilities.size:
            truth, chances = pd.get_dummies(held.y), batch.probabilities
            wanted = roc_auc_score(truth, chances), log_loss(truth, chances)
        else:
            wanted = r2_score(held.y, batch.values), root_mean_squared_error(held.y, batch.values)
        assert [score[name] for score in scores] == pytest.approx(wanted, rel=2e-3)


@pytest.mark.parametrize(
    ("last", "rows", "shown", "metrics"),
    [
        (OPEN, 100, 3, {"auc", "log_loss"}),
        (DisclosureRules(), 100, 2, {"auc"}),
        (OPEN, 5, 2, {"auc"}),
    ],
)
def test_all_sites_keep_their_figures_and_few_leave(last, rows, shown, metrics):
    settings, kept = ALGORITHM.make("y", rounds=1, time="a"), []
    frames = [
        cases(TableGoal.BINARY, size, size).assign(a=np.linspace(0, 1, size))
        for size in (101, 102, rows)
    ]
    sites = [rows_of(frame, ALGORITHM.needs(settings)) for frame in frames]
    sites = [replace(site, keep=lambda _, data: kept.append(decode_result(data))) for site in sites]
    course = begin(ALGORITHM, settings, 3, [OPEN, OPEN, last])
    list(course.run_locally(sites))
    table, homes = frame_of(course.result, "sites"), [frame_of(own, "comparison") for own in kept]
    assert [len(own) for own in homes] == [2, 2, 2]
    assert (table.site.nunique(), set(table.metric)) == (shown, metrics)
    assert table.rows.notna().any() == (shown == 3)
    assert [*table.adapted[table.metric == "auc"]] == [own.adapted[0] for own in homes[:shown]]


@pytest.mark.parametrize(
    "options",
    [
        {"person": "who", "seed": 3, "class_weight": "balanced"},
        {"time": "a", "group": "b:0", "reweigh": True},
    ],
)
def test_at_home_rows_get_the_folds_and_weights_of_a_study(options):
    frame = cases(TableGoal.BINARY, 300).assign(who=np.arange(300) // 3, a=np.arange(300) % 10)
    seen, settings = prepare([frame], **options), ALGORITHM.make("y", **options)
    rows, held = code_own_rows(seen.features, settings, pa.Table.from_pandas(frame))
    assert held == seen.table.held
    for part in ("codes", "labels", "folds", "weights"):
        assert np.array_equal(getattr(rows, part), getattr(seen.rows[0], part))
