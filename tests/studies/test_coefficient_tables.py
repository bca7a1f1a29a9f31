"""Tests of whole terms against R, and the table of coefficients as a journal prints it."""

from dataclasses import replace

import numpy as np
import pytest

from compute.studies.reports.coefficients import present_coefficients
from compute.studies.result import ResultTable, StudyResult
from tests.studies.local import frame_of, run
from tests.studies.oracle import from_r
from tests.studies.test_splines import REGRESS, clinics, regress


def test_a_linear_model_has_the_f_tests_of_r():
    formula = "y ~ (x + relevel(factor(g), ref = 'b') + z)^2"
    code = f"as.matrix(drop1(lm({formula}, d), . ~ ., test = 'F')[-1, c(5, 1, 6)])"
    tests = frame_of(regress(formula), "term_tests")[["statistic", "df", "p_value"]]
    np.testing.assert_allclose(tests, from_r("terms-f", code, clinics()), rtol=1e-8)


def test_a_logistic_model_has_wald_tests():
    code = """m <- glm(ill ~ g + x, binomial, d, epsilon = 1e-14); m <- update(m, start = coef(m))
        w <- sum(coef(m)[2:3] * solve(vcov(m)[2:3, 2:3], coef(m)[2:3]))
        c(w, pchisq(w, 2, lower.tail = FALSE))"""
    statistic, p = from_r("terms-chi2", code, clinics())
    tests = regress("ill ~ g + x", "logistic").tables["term_tests"].rows
    assert tests[0] == pytest.approx(["g", "chi2", statistic, 2, None, p])


def test_a_separated_or_collinear_term_has_no_test():
    sites = [site.assign(ill=site.ill * (site.g != "c"), twice=2 * site.x) for site in clinics()]
    result = regress("ill ~ g + x + twice", "logistic", sites)
    assert list(frame_of(result, "term_tests").p_value.isna()) == [True, False, True]
    assert present_coefficients(result, "Odds ratio")[0].rows[-1] == ["twice", "—", "—", "—"]


def test_the_table_follows_the_formula_with_labels_and_references():
    labels = ResultTable(("column", "label"), [["g", "Stage"], ["x", "Age"]])
    result = regress("ill ~ I(x^2) + relevel(g, 'B') * z", "logistic")
    table, forest = present_coefficients(
        result.joined(StudyResult({"labels": labels})), "Odds ratio"
    )
    names = "|".join(row[0] for row in table.rows).replace("\N{MULTIPLICATION SIGN}", "*")
    assert names == "Intercept|Age²|Stage|  b|  a|  c|z|Stage * z|  a * z|  c * z"
    assert table.rows[3][1] == "1 (reference)"
    assert table.rows[2][3] == f"{frame_of(result, 'term_tests').p_value[1]:.3f}"
    assert [row[0] for row in forest.rows[:3]] == ["Age²", "Stage: b (ref.)", "Stage: a"]


@pytest.mark.parametrize("right", ["g - 1", "g:factor(ill)", "g:x", "1"])
def test_other_codings_show_each_coefficient_and_no_reference(right):
    result = regress(f"y ~ {right}")
    shown = [row for row in present_coefficients(result, "Coefficient")[0].rows if row[1]]
    assert len({row[0] for row in shown}) == len(result.tables["coefficients"].rows)


def test_the_first_ordered_level_with_rows_is_the_reference():
    def conduct(settings, study):
        return REGRESS.conduct(settings, replace(study, level_orders={"g": (*"dcba",)}))

    result = run(replace(REGRESS, conduct=conduct), REGRESS.make("y ~ g"), clinics())
    assert list(frame_of(result, "coefficients").term) == ["Intercept", "g[T.b]", "g[T.a]"]
