"""A reader can apply a linear model from its coefficients, and sees what was missing."""

import numpy as np
import pandas as pd
import pytest
from scipy.special import expit, softmax

from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.kinds.train.report import present
from compute.studies.training.outcome import unpack_outcome
from tests.studies.local import frame_of, run

CHANCE = np.random.RandomState(0)
ROWS = pd.DataFrame({"age": CHANCE.normal(60, 9, 300), "lactate": CHANCE.normal(2, 0.3, 300)})
ROWS["sex"] = CHANCE.choice(["f", "m"], 300)
RISK = (ROWS.age - 60) / 9 + (ROWS.sex == "m") + ROWS.lactate - 2 + CHANCE.normal(size=300)
ROWS.loc[:0, "age"], ROWS.loc[:39, "lactate"], ROWS.loc[50:52, "sex"] = np.nan, np.nan, None


def train(label, **options):
    settings = ALGORITHM.make("ill", **{"model": "linear", "rounds": 1, **options})
    result = run(ALGORITHM, settings, [ROWS.assign(ill=label)[n::3] for n in range(3)])
    return result, {block.title: block for block in present(settings, result).blocks}


def value_of(term, centre):
    match term.split():
        case ["Intercept"]:
            return 1
        case [column]:
            return (ROWS[column] - centre).fillna(0)
        case [column, "=", level]:
            return ROWS[column] == level
        case [column, "is", "missing"]:
            return ROWS[column].isna()
    return 0


@pytest.mark.parametrize(
    ("label", "goal", "link"),
    [
        (np.where(RISK > 0, "yes", "no"), None, expit),
        (np.array([*"abc"])[np.digitize(RISK, [0, 1])], None, lambda z: softmax(z, axis=1)),
        (100 + 20 * RISK, "regression", np.asarray),
        (np.exp(RISK / 2 + 2).round(), "poisson", np.exp),
    ],
)
def test_the_coefficients_give_the_predictions(label, goal, link):
    result, blocks = train(label, goal=goal)
    sums = [
        sum(row.estimate * value_of(row.term, row.centre) for row in own.itertuples())
        for _, own in frame_of(result, "coefficients").groupby("outcome")
    ]
    model = unpack_outcome(result)
    right = model.predict(ROWS)[:, None] if goal else model.predict_proba(ROWS)[:, -len(sums) :]
    assert link(np.column_stack(sums)) == pytest.approx(right, rel=1e-4, abs=1e-5)
    assert len(blocks["Coefficients of the model"].head) == 2 + len(sums)


def test_the_card_counts_missing_values_but_no_few():
    _, blocks = train(RISK)
    counts = {"age": "fewer than 3", "lactate": "40 (13.3%)", "sex": "3 (1.0%)"}
    assert dict(blocks["Missing values"].rows) == counts
    assert "Calibration slope and intercept" in blocks
