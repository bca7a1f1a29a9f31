"""The scores of a training are those of its held-back rows, under the rules of a validation."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from sklearn import metrics as reference

from compute.exact.margins import margins_of
from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.result import StudyResult
from compute.studies.rules import DisclosureRules
from compute.studies.training.linear import fit_linear
from compute.studies.training.losses import expected_labels
from compute.studies.training.preparing import prepare_table
from compute.studies.training.scores import score_held, table_outputs
from compute.studies.training.settings import needs
from compute.studies.training.summing import across_sites
from tests.studies import local

CLOSED = DisclosureRules()


def people(classes):
    random = np.random.RandomState(0)
    counts = random.poisson(np.exp(0.7 * (x := random.normal(size=900))))
    y = np.array([*"abc"])[counts.clip(max=classes - 1)] if classes else counts
    return pd.DataFrame({"x": x, "y": y, "g": random.choice(["u", "v"], 900), "t": range(900)})


def scored(frame, rules=CLOSED, **options):
    """The result, its metrics, the held-back rows, and what their own fits predict."""
    made, settings = [], ALGORITHM.make("y", columns=["x"], **options)

    def conduct(settings, study):
        prepared = yield from prepare_table(settings, study)
        made.extend([prepared, (yield from across_sites(fit_linear(prepared.table), prepared))])
        scoring = score_held(made[0], table_outputs(*made), replace(study, rules=rules))
        return StudyResult((yield from scoring), {}, [])

    algorithm = replace(ALGORITHM, conduct=conduct)
    result = local.run(algorithm, settings, [frame[n::3] for n in range(3)], rules=CLOSED)
    prepared, fitted = made
    coded = prepared.read(local.rows_of(frame, needs(settings)))
    means = sum(
        expected_labels(model.goal, margins_of(model, coded.codes)) * (coded.folds == fold)
        for fold, model in zip(prepared.table.held, fitted.held, strict=True)
    )
    if hasattr(label := prepared.features.label, "scale"):
        means = means * float(label.scale) + float(label.center)
    is_held = np.isin(coded.folds, prepared.table.held)
    metrics = {name: value for name, value, *_ in result.tables["metrics"].rows}
    return result, metrics, frame[is_held], means.T[is_held].squeeze()


def rates(result, metric):
    return local.frame_of(result, "groups").set_index("metric").estimate[metric].tolist()[:2]


def test_two_classes_with_weights_a_threshold_and_groups():
    options = {"positive": "a", "threshold": 0.6, "class_weight": {"a": 2}, "group": "g"}
    result, metrics, held, p = scored(people(2), **options)
    curves = ["calibration", "roc", "calibration_fit"]
    assert [*result.tables] == ["metrics", "confusion", *curves, "groups", "gaps"]
    assert metrics["auc"] == pytest.approx(reference.roc_auc_score(held.y, p), abs=6e-4)
    assert metrics["log_loss"] == pytest.approx(reference.log_loss(held.y, p), 1e-5)
    expected = [(p[held.g == group] <= 0.4).mean() for group in "uv"]
    assert rates(result, "selection_rate") == pytest.approx(expected, abs=1e-6)


def test_three_classes_on_the_latest_rows():
    _, metrics, held, p = scored(people(3), time="t")
    assert held.t.min() > 600
    assert metrics["log_loss"] == pytest.approx(reference.log_loss(held.y, p), 1e-5)


@pytest.mark.parametrize("goal", ["regression", "poisson"])
def test_numbers_are_scored_in_their_unit(goal):
    result, metrics, held, y = scored(people(0), goal=goal, group="g", positive=2)
    assert metrics["mae"] == pytest.approx(reference.mean_absolute_error(held.y, y), 1e-5)
    assert metrics["r2"] == pytest.approx(reference.r2_score(held.y, y), 1e-5)
    expected = [(y[(held.g == group) & (held.y >= 2)] >= 2).mean() for group in "uv"]
    assert rates(result, "true_positive_rate") == pytest.approx(expected, abs=1e-6)


def test_a_group_of_one_site_is_not_shown():
    result, metrics, *_ = scored(people(2).assign(g=[*"uvv"] * 300), group="g")
    assert metrics["auc"]
    assert "groups" not in result.tables
    assert "one site" in str(result.warnings)


def test_small_counts_are_not_shown():
    result, metrics, *_ = scored(people(2), replace(CLOSED, cell_min=200))
    assert metrics["auc"]
    assert metrics["ppv"] is None
    assert "hidden" in str(result.warnings)
    result, metrics, *_ = scored(people(2), replace(CLOSED, cohort_min=500), time="t")
    assert not metrics
    assert "no scores" in str(result.warnings)
