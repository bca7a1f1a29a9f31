"""Scores with each site left out in turn, and the consent that they need."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from sklearn.linear_model import LogisticRegression, Ridge
from sklearn.model_selection import LeaveOneGroupOut, cross_val_score

from compute.contributor.studies.asking import _say_what_sites_see
from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.kinds.train.report import present
from compute.studies.settings import write_settings
from compute.studies.training import comparison
from compute.studies.training.outcome import unpack_outcome
from compute.studies.wording import describe_disclosure
from p2p_aios.errors import Invalid
from tests.ledger.studies.sites import request
from tests.studies.local import OPEN, frame_of, run

SITE = np.repeat([0, 1, 2], [100, 200, 300])
A, B, NOISE = np.random.RandomState(0).normal(size=(3, 600))
RISK = A + B * (SITE - 0.5) + NOISE
SCORERS = {"auc": "roc_auc_ovr", "log_loss": "neg_log_loss", "accuracy": "accuracy", "r2": "r2"}
SCORERS |= {"rmse": "neg_root_mean_squared_error", "mae": "neg_mean_absolute_error"}


@pytest.fixture(autouse=True)
def without_own_fits(monkeypatch):
    """They take most of the time."""
    monkeypatch.setattr(comparison, "keep_comparison", lambda *_: None)


def train(y, site=SITE, rules=OPEN, b=B, **options):
    settings = ALGORITHM.make("y", **{"model": "linear", "leave_site_out": True} | options)
    frames = [rows for _, rows in pd.DataFrame({"a": A, "b": b, "y": y}).groupby(site)]
    result = run(ALGORITHM, settings, frames, rules=rules)
    report = str(present(settings, result))
    assert ("Scores with each site left out" in report) == ("left_out" in result.tables)
    assert ("each site's own sums" in report) == settings.leaves_site_out
    return result


@pytest.mark.parametrize(
    "y", [1 * (RISK > 0), np.array([*"abc"])[np.digitize(RISK, [-1, 1])], RISK]
)
def test_the_scores_are_those_of_leave_one_group_out(y):
    result = train(y)
    scales = [float(feature.scale) for feature in unpack_outcome(result).features.features]
    x, penalty = np.c_[A, B] / scales, result.facts["penalty"]
    peer = Ridge(penalty) if y is RISK else LogisticRegression(C=1 / penalty, tol=1e-8)
    table = frame_of(result, "left_out")
    assert len(table) == 9
    for metric, rows in table.groupby("metric"):
        scorer = SCORERS[metric]
        right = cross_val_score(peer, x, y, groups=SITE, cv=LeaveOneGroupOut(), scoring=scorer)
        right *= -1 if scorer.startswith("neg") else 1
        assert list(rows.estimate) == pytest.approx(right, abs=0.002)


def test_trees_that_know_only_each_sites_own_marks_fail_without_it():
    y, trees = 1 * (NOISE > 0), {"model": "trees", "rounds": 6}
    trees |= {"b": np.array([*"uvwxyz"])[2 * SITE + y], "rules": replace(OPEN, allows_trees=True)}
    result = train(y, **trees)
    assert result.tables["metrics"].rows[0][1] > 0.99
    assert frame_of(result, "left_out").query("metric == 'auc'").estimate.max() < 0.65
    assert result.documents == train(y, leave_site_out=False, **trees).documents
    honest = frame_of(train(1 * (A + NOISE / 2 > 0), **trees | {"b": B}), "left_out")
    assert honest.query("metric == 'auc'").estimate.min() > 0.85


def test_a_site_with_a_class_of_its_own_is_not_left_out():
    result = train(np.where(SITE, np.where(RISK > 0, "a", "b"), "c"))
    assert set(frame_of(result, "left_out").site) == {"site-1", "site-2"}
    assert "no scores for 'site-0'." in result.warnings[-1]
    result = train(np.array([*"abc"])[SITE])
    assert "no scores for 'site-0', 'site-1', 'site-2'." in result.warnings[-1]
    assert result.documents


def test_subtraction_does_not_give_the_rows_of_a_tiny_site():
    result = train(RISK, np.append(SITE[:-2], [3, 3]))
    assert set(frame_of(result, "left_out").site) == {"site-1", "site-2"}


@pytest.mark.parametrize("lacking", ["allows_two_sites", "allows_site_figures"])
def test_every_site_must_agree_and_is_told(lacking):
    unwilling = replace(OPEN, **{lacking: False})
    with pytest.raises(Invalid, match=r"model_disclosive.*--allow-two-sites and --allow-site-fig"):
        train(RISK, rules=[OPEN, unwilling, OPEN])
    settings = write_settings(ALGORITHM.make("y", leave_site_out=True))
    spec = replace(request(), kind=ALGORITHM.kind, settings=settings)
    assert "can work out your own sums" in describe_disclosure(spec, OPEN)
    assert "the study ends without --allow-two-sites" in describe_disclosure(spec, unwilling)
    assert _say_what_sites_see(spec).startswith("All other sites see your own sums")


def test_what_cannot_work_is_refused_before_the_study():
    with pytest.raises(Invalid, match="--rounds takes at most 80"):
        ALGORITHM.make("y", leave_site_out=True, rounds=81)
