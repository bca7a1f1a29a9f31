"""What the result of a training must not show: single rows, or a site that has not agreed."""

from dataclasses import replace

import numpy as np
import pytest

from compute.export.tabular import as_tabular
from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.kinds.train.report import present
from compute.studies.result import ResultTable
from compute.studies.rules import DisclosureRules
from compute.studies.training import comparison
from compute.studies.training.outcome import unpack_outcome
from p2p_aios.errors import Invalid
from tests.studies.local import run
from tests.studies.training.test_train_study import ROWS, TREES, N, thirds

TABLE = ROWS.assign(y=1 * ((ROWS.a > 50) ^ (N % 11 == 0)), day=N)
USUAL = DisclosureRules()


@pytest.fixture(autouse=True)
def without_own_fits(monkeypatch):
    """They take most of the time."""
    scores = ResultTable(tuple("abcde"), [(50, "", 0.5, 0.6, 0.7)] * 2)
    monkeypatch.setattr(comparison, "compare_at_home", lambda *_: scores)


def train(frames, rules=USUAL, **options):
    result = run(
        ALGORITHM, asked := ALGORITHM.make("y", model="linear", **options), frames, rules=rules
    )
    assert present(asked, result).blocks
    return result


def weights_of(rows, column):
    return as_tabular(unpack_outcome(train(thirds(rows), columns=["a", column]))).weights[0, 1:]


def test_the_sum_of_the_other_categories_does_not_give_the_label_of_a_rare_one():
    rows = TABLE.assign(ward=TABLE.ward.mask(N == 7, "rare"), y=TABLE.y.mask(N % 14 == 0, 1))
    sums = [weights_of(rows.assign(y=rows.y.mask(N == 7, y)), "ward").sum() for y in (0, 1)]
    assert np.sign(sums[0]) == np.sign(sums[1])


def test_a_number_in_which_one_row_differs_gets_no_coefficient():
    value, gap = weights_of(TABLE.assign(hiv=np.where(N % 2, N == 1, np.nan)), "hiv")
    assert value == 0 != gap


def test_held_back_rows_of_one_site_give_no_loss_and_no_count():
    result = train(thirds(TABLE), time="day")
    assert result.tables["candidates"].rows == [["linear", None, 1]]
    assert not result.tables["tuning"].rows
    assert result.facts["held_rows"] is None


def test_no_tuning_curve_gives_a_baseline_that_is_hidden():
    rows = TABLE.assign(y=TABLE.y * (N < 600) + (N == 899))
    result = train([rows[n::3] for n in range(3)], time="day")
    assert result.tables["metrics"].rows
    assert not result.tables["tuning"].rows
    assert train(thirds(TABLE), goal="regression", columns="a").tables["tuning"].rows


def test_sites_without_held_back_rows_hide_no_other_site():
    frames = [*(TABLE[200 + n :: 3] for n in range(3)), TABLE[:100], TABLE[100:200]]
    rules = [replace(USUAL, allows_site_figures=n < 2) for n in range(5)]
    shown = train(frames, rules, time="day").tables["sites"].rows
    assert [row[1:3] for row in shown] == [[None, "auc"]] * 2


def test_consent_to_trees_lifts_no_limit_on_levels_for_a_linear_model():
    rules = replace(TREES, levels_max=4)
    model = unpack_outcome(train(thirds(TABLE), rules, columns="ward"))
    assert len(model.features.features[0].categories) == 4
    with pytest.raises(Invalid, match=r"label_unfit.*at most 4 classes"):
        train(thirds(TABLE.assign(y=TABLE.ward)), rules)
