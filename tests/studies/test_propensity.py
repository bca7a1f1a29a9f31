"""Propensity weights against R, their table of balance, and what they refuse or hide."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from compute.studies.kinds.regress.algorithm import ALGORITHM
from compute.studies.kinds.regress.report import present
from compute.studies.kinds.regress.settings import FAMILIES
from compute.studies.regression.leverage import FlagLeverage
from p2p_aios.errors import Invalid
from tests.studies.local import OPEN, check_golden, frame_of, rows_of, run, trace
from tests.studies.oracle import from_r
from tests.studies.test_regress import RELAXED, fit, people
from tests.studies.test_robust import R_FAMILIES, R_FIT, check_r, clinics

MODEL = "arm ~ x + g"
R_WEIGHTS = """
a <- d$arm == "treated"
e <- fitted(glm(a ~ x + g, binomial, d, epsilon = 1e-14))
d$w <- pmin(10, ifelse(a, mean(a) / e, mean(!a) / (1 - e)))
"""
R_BALANCE = """
line <- function(v) {
  spread <- if (is.logical(v)) function(v) mean(v) * mean(!v) else var
  before <- tapply(v, a, mean)
  after <- tapply(v * d$w, a, sum) / tapply(d$w, a, sum)
  s <- sqrt(mean(tapply(v, a, spread)))
  c(before, diff(before) / s, after, diff(after) / s)
}
list(
  lines = lapply(list(d$x, d$g == "a", d$g == "b", d$g == "c"), line),
  effective = tapply(d$w, a, function(w) sum(w)^2 / sum(w^2)), capped = sum(d$w == 10)
)
"""


def observed(family="linear", strength=2.0):
    frame = people(family)
    chance = np.random.default_rng(5).logistic(size=len(frame))
    is_treated = chance < strength * frame.x - 0.6 * (frame.g == "b")
    is_treated[frame.x.idxmax()] = False
    return frame.assign(arm=np.where(is_treated, "treated", "untreated"))


def weighted(frame, rules=OPEN, model=MODEL, **options):
    settings = ALGORITHM.make("y ~ arm", propensity=model, **options)
    result = run(ALGORITHM, settings, clinics(frame), rules=rules)
    return result, present(settings, result)


@pytest.mark.parametrize("family", FAMILIES)
def test_weighted_fits_are_those_of_r(family):
    sites = clinics(observed(family))
    code = R_WEIGHTS + R_FIT % ("y ~ a + t", R_FAMILIES[family])
    expected = from_r(f"propensity-{family}", code, sites)
    for person, errors in ((None, "rows"), ("id", "persons")):
        options = {"steps_max": 32, "chunk_rows": 100, "propensity": MODEL, "person": person}
        table, result = fit(sites, "y ~ arm + t", family, **options)
        check_r(table, expected, errors)
        assert not {"aic", "log_likelihood", "deviance", "r_squared"} & result.facts.keys()


def test_the_balance_is_that_of_r():
    expected = from_r("propensity-balance", R_WEIGHTS + R_BALANCE, clinics(observed()))
    result, report = weighted(observed(), RELAXED)
    np.testing.assert_allclose(frame_of(result, "balance").iloc[:, 2:], expected["lines"])
    np.testing.assert_allclose(frame_of(result, "weights").effective_rows, expected["effective"])
    assert result.facts["weights_capped"] == expected["capped"] > 0
    for words in ("were capped", "Poor overlap", "Poor balance"):
        assert words in "".join(result.warnings)
    for words in ("weighted least squares", "robust", "capped at 10"):
        assert words in report.methods


def test_mild_confounding_draws_no_warning():
    result, _ = weighted(observed(strength=0.5))
    assert (result.facts["weights_capped"], result.warnings[1:]) == (0, [])


def test_a_small_count_of_capped_weights_is_hidden():
    result, report = weighted(observed(), replace(OPEN, cell_min=5))
    assert result.facts["weights_capped"] is None
    assert "capped at 10: fewer than 5" in repr(report.blocks)


@pytest.mark.parametrize(("column", "rare", "usual"), [("g", "a", "b"), ("sex", 2, 1)])
@pytest.mark.parametrize("rows", [2, 3])
def test_a_small_cell_hides_all_lines_of_its_column(column, rare, usual, rows):
    frame = observed(strength=0.5)
    cell = frame.index[(frame[column] == rare) & (frame.arm == "treated")]
    frame.loc[cell[rows:], column] = usual
    balance = frame_of(weighted(frame, model="arm ~ x + g + sex")[0], "balance")
    for figure in balance.columns[2:]:
        assert balance[figure].isna().equals((balance.term == column) & (rows < 3))


def test_splines_interactions_and_constants_are_judged_by_their_columns():
    model = "arm ~ ns(x, 3) + C(sex) * log(t) + same"
    result, report = weighted(observed().assign(same=0.1), model=model)
    balance = frame_of(result, "balance")
    assert list(balance.term) == ["x", "sex", "log(t)", "same"]
    assert balance.smd_after[3] == 0
    assert "knots" in report.methods


def test_the_check_of_leverage_sees_the_weights():
    settings, sites = ALGORITHM.make("y ~ arm", propensity=MODEL), clinics(observed())
    *_, question = (q for q, _ in trace(ALGORITHM, settings, sites)[1] if type(q) is FlagLeverage)
    rows = rows_of(frame := pd.concat(sites), ALGORITHM.needs(settings))
    weights = pd.Series(*rows.chunks.map(question.source.weights.of))
    (found,) = question.source.leverages(rows, question.solver.whitening())
    assert found == pytest.approx((weights / weights.groupby(frame.arm).transform("sum")).max())


def test_each_site_can_fit_with_the_common_weights():
    result, report = weighted(observed(strength=0.5), meta=True, person="id")
    assert {"balance", "heterogeneity"} <= result.tables.keys()
    assert "weighted least squares to the complete rows of each site alone" in report.methods


def test_separation_and_a_third_treatment_are_refused():
    frame = observed()
    with pytest.raises(Invalid, match=r"--propensity: .*separation"):
        weighted(frame.assign(arm=frame.arm.mask(frame.g == "c", "treated")))
    with pytest.raises(Invalid, match="treatment 'arm' needs the same two values"):
        weighted(frame.assign(arm=frame.g))


@pytest.mark.parametrize(
    "model", ["x + g", "arm ~ 1", "arm ~ x - 1", "arm ~ arm", "arm ~ y", "sex ~ x", "log(arm) ~ x"]
)
def test_a_senseless_model_is_refused_before_submission(model):
    with pytest.raises(Invalid, match=r"formula_malformed.*--propensity"):
        ALGORITHM.make("y ~ arm", propensity=model)


def test_golden_vectors():
    settings = ALGORITHM.make("y ~ arm", "poisson", propensity=MODEL, person="id")
    check_golden("regress-propensity", ALGORITHM, settings, clinics(observed("logistic")))
