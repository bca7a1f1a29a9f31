"""The AUC of a study: how close it is, and what its bins show."""

from dataclasses import replace
from itertools import islice

import numpy as np
import pytest
from sklearn import metrics as reference

from compute.studies.kinds.score.algorithm import ALGORITHM
from compute.studies.ring import layout_values, pack_vector
from compute.studies.scoring.rank_sums import CountUnlabelled
from tests.studies import local
from tests.studies.local import OPEN
from tests.studies.test_score import (
    CLOSED,
    figures_of,
    line,
    people,
    refusal,
    request_for,
    sites_of,
    validate,
)


@pytest.mark.parametrize(
    ("center", "stretch"),
    [
        pytest.param(-8, lambda x: x, id="rare"),
        pytest.param(0, lambda x: x + 80, id="saturated"),
        pytest.param(0, lambda x: 0.1 + x / 1e5, id="narrow"),
        pytest.param(0, lambda x: np.round(x) + x / 1e4, id="clusters"),
        pytest.param(0, np.sign, id="ties"),
        pytest.param(0, np.zeros_like, id="constant"),
    ],
)
def test_the_auc_keeps_its_bound(center, stretch):
    frame = people(5000, center=center)
    frame["x"] = stretch(frame.x)
    auc = figures_of(validate(request_for(line()), frame, rules=CLOSED)).estimate.auc
    assert auc == pytest.approx(reference.roc_auc_score(frame.y, frame.x), abs=0.00051)


@pytest.mark.parametrize(("rows", "error"), [(100, 0.007), (500, 0.0005)])
@pytest.mark.parametrize(("center", "spread"), [(0, 2), (-3, 2), (-1, 0.3), (0, 15)])
def test_labels_are_counted_only_in_wide_bins_and_the_auc_stays_close(rows, error, center, spread):
    frame, (settings, model) = people(rows, center=center, spread=spread), request_for(line())
    course, steps = local.trace(ALGORITHM, settings, sites_of(frame), model, rules=CLOSED)
    seen = {
        type(question).__name__: (question, total)
        for step in steps
        for question, total in parts_of(*step)
    }
    assert "CountScores" not in seen
    survey, total = seen["SurveyBins"]
    labels, spreads = np.split(np.reshape(total, (-1, 2)), [-len(survey.is_full)])
    assert labels.sum() == rows
    assert labels.sum(axis=1).min() >= 20
    narrow = np.array([count for count in seen["CountUnlabelled"][1] if count])
    assert not spreads[narrow < 4].any()
    assert (narrow == 1).sum() <= rows / 20
    auc = figures_of(course.result).estimate.auc
    assert auc == pytest.approx(reference.roc_auc_score(frame.y, frame.x), abs=error)


def test_only_a_perfect_ranking_has_an_auc_of_1_without_an_interval():
    request = request_for(line())
    for seed in range(12):
        frame = people(36, seed=seed).sort_values("x", ignore_index=True)
        frame["y"] = np.where(frame.x > 0, "b", "a")
        _, *auc, _ = validate(request, frame).tables["metrics"].rows[0]
        assert auc == [1, None, None]
        first = (frame.y == "a").sum()
        frame.loc[[first - 1, first], "y"] = "b", "a"
        auc = figures_of(validate(request, frame)).loc["auc"]
        assert auc.conf_low <= reference.roc_auc_score(frame.y, frame.x) <= auc.conf_high


@pytest.mark.parametrize(("rows", "least", "is_rough"), [(20, 3, 1), (50, 3, 0), (50, 10, 1)])
def test_the_auc_of_very_few_rows_is_called_rough(rows, least, is_rough):
    result = validate(request_for(line()), people(rows), rules=replace(OPEN, cell_min=least))
    assert sum("The AUC is rough" in text for text in result.warnings) == is_rough


@pytest.mark.parametrize("count", [0, -1, 1 << 30])
def test_false_counts_of_scores_end_the_study(count):
    (settings, model), frames = request_for(line()), sites_of(people(100))
    course = local.begin(ALGORITHM, settings, 3)
    for question, total in local.trace(ALGORITHM, settings, frames, model)[1]:
        if isinstance(next(parts_of(question, total))[0], CountUnlabelled):
            break
        course.step(pack_vector(question.layout, total))
    _, counts = next(parts_of(question, total))
    false = pack_vector(question.layout, [count] * len(counts) + total[len(counts) :])
    assert refusal(course.step, false).code == "study_failed"


def parts_of(question, total):
    question, values = getattr(question, "joint", question), iter(total)
    if not hasattr(question, "parts"):
        yield question, total
    for part in getattr(question, "parts", ()):
        yield from parts_of(part, [*islice(values, layout_values(part.layout))])
