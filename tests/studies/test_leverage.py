"""A fit that rests on one row is refused, and honest fits run."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from compute.studies.kinds.regress.algorithm import ALGORITHM
from compute.studies.kinds.regress.settings import FAMILIES
from compute.studies.regression.leverage import FlagLeverage
from p2p_aios.errors import Invalid
from tests.studies import test_survival as survival
from tests.studies.local import OPEN, frame_of, rows_of, run, trace
from tests.studies.superseded import superseded
from tests.studies.test_regress import RELAXED, check, fit, people, pooled, thirds

SQUARE = "sex + I(sex**2)"


def refused():
    return pytest.raises(Invalid, match="model_disclosive: one row has nearly all")


@pytest.mark.parametrize("family", FAMILIES)
@pytest.mark.parametrize("outcome", [0, 1])
@pytest.mark.parametrize("right", [SQUARE, "sex + log(sex) + g - 1", "x + copy", "far"])
def test_an_isolated_row_is_refused_whatever_its_outcome(family, outcome, right):
    frame = people(family).eval("copy = x").eval("far = x")
    frame.loc[170, ["y", "sex", "copy", "far"]] = outcome, 7, frame.x[170] + 0.001, -999_999
    with refused():
        fit(frame, f"y ~ {right}", family, chunk_rows=40, site_intercepts="copy" in right)


def test_version_1_and_a_least_cell_of_one_row_allow_it():
    frame, formula = people(), f"y ~ {SQUARE}"
    frame.loc[0, ["y", "sex"]] = 187, 7
    first = superseded("regress", 1)
    old = run(first, first.make(formula), thirds(frame))
    for table in (frame_of(old, "coefficients"), fit(frame, formula, rules=RELAXED)[0]):
        assert table.estimate @ [1, 7, 49] == pytest.approx(187)
    assert "leverage" not in ALGORITHM.discloses(ALGORITHM.make(formula), RELAXED)


@pytest.mark.parametrize("family", ["linear", "poisson"])
def test_sites_find_the_pooled_hat_values_and_send_only_a_flag(family):
    frame, formula = people(family), "y ~ x * g + t"
    _, steps = trace(ALGORITHM, settings := ALGORITHM.make(formula, family), thirds(frame))
    question, total = [step for step in steps if isinstance(step[0], FlagLeverage)][-1]
    rows = rows_of(frame, ALGORITHM.needs(settings), chunk_rows=1)
    expected = pooled(frame, formula, family).get_influence().hat_matrix_diag
    found = [*question.source.leverages(rows, question.solver.whitening())]
    assert (found, total) == (pytest.approx(expected), [0])


def test_longley_runs_under_the_rule(shared):
    frame = pd.read_csv(shared / "data/statistics/longley.csv")
    formula = "TOTEMP ~ GNPDEFL + GNP + UNEMP + ARMED + POP + YEAR"
    table, _ = fit(frame, formula, rules=replace(OPEN, parameters_percent=100))
    check(table, pooled(frame, formula))


def test_skewed_terms_and_exposures_run_and_so_does_one_large_count():
    frame = people("poisson").assign(x=lambda f: np.exp(1.5 * f.x), t=lambda f: np.exp(f.t))
    frame.loc[:2, "g"], frame.loc[:2, "y"], frame.loc[:2, "t"] = "d", [1, 1, 90], 5
    table, _ = fit(frame, "y ~ g + x", "poisson", steps_max=25, offset="log(t)")
    check(table, pooled(frame, "y ~ g + x", "poisson", offset=np.log(frame.t)))


@pytest.mark.parametrize("status", [0, 1])
@pytest.mark.parametrize("adjust", ["age + arm + I(arm**2)", "age + ward"])
def test_cox_refuses_a_row_that_is_isolated_within_its_site(status, adjust):
    frame = survival.patients(60).eval("ward = site")
    frame.loc[0, ["status", "arm", "ward"]] = status, 7, (frame.site[0] + 1) % 3
    with refused():
        survival.study(frame, chunk_rows=7, adjust=adjust)


def test_cox_takes_a_site_of_one_row():
    frame = survival.patients(60)
    frame.loc[0, "site"] = 3
    survival.check_cox(survival.study(frame, adjust="age"), frame[1:], "age")
