"""Natural splines against R, and the knots that the disclosure rules refuse."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from compute.studies.kinds.regress.algorithm import ALGORITHM as REGRESS
from compute.studies.kinds.regress.report import present
from compute.studies.kinds.survival.algorithm import ALGORITHM as SURVIVAL
from compute.studies.regression.splines import NaturalSpline
from compute.studies.reports.page import write_page
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from tests.studies.local import OPEN, frame_of, run
from tests.studies.oracle import from_r


def clinics():
    rng, count = np.random.default_rng(3), 240
    x, g = rng.uniform(20, 80, count).round(2), rng.choice([*"abc"], count)
    eta = np.sin(x / 12) + 0.5 * (g == "b")
    frame = pd.DataFrame({"x": x, "g": g, "z": rng.normal(size=count).round(3)})
    frame["y"] = (eta + rng.normal(size=count)).round(3)
    frame["ill"] = 1 * (rng.logistic(size=count) < eta)
    frame["days"] = np.ceil(100 * rng.exponential(np.exp(-eta)))
    return [frame[:30], frame[30:110], frame[110:]]


def regress(formula, family="linear", sites=None, **options):
    return run(REGRESS, REGRESS.make(formula, family), sites or clinics(), **options)


def check(result, expected):
    table = frame_of(result, "coefficients")[["estimate", "std_error"]]
    np.testing.assert_allclose(table, expected, rtol=1e-7)


def test_the_basis_is_that_of_r_for_any_number_of_knots():
    code = """lapply(0:9, function(n) t(splines::ns(
        c(-9, 0, 1, 2.5, 50, 90, 120), knots = seq_len(n)^2, Boundary.knots = c(0, 90))[, ]))"""
    for count, expected in enumerate(from_r("spline-basis", code, clinics())):
        spline = NaturalSpline((*(n * n for n in range(count + 1)), 90))
        basis = spline.basis(np.array([-9, 0, 1, 2.5, 50, 90, 120]))
        np.testing.assert_allclose(basis, expected, atol=1e-12)


@pytest.mark.parametrize(
    ("name", "arguments", "cell_min"),
    [
        ("df", "4", 1),
        ("inner", "knots = 50", 1),
        ("boundary", "df = 3, Boundary.knots = c(30, 75)", 3),
        ("all", "knots = c(60, 40), Boundary.knots = c(0, 70)", 3),
    ],
)
def test_the_same_formula_gives_the_coefficients_of_r(name, arguments, cell_min):
    formula, sites = f"y ~ g * splines::ns(x, {arguments})", clinics()
    code = f"coef(summary(lm({formula}, d)))[, 1:2]"
    rules = replace(OPEN, cell_min=cell_min)
    result = regress(formula, sites=[*sites, sites[0][:0]], rules=rules, chunk_rows=50)
    check(result, from_r(f"spline-{name}", code, sites))


def test_default_knots_avoid_the_extremes_and_the_curve_is_that_of_r():
    code = """k <- unname(quantile(d$x, c(0.05, 1/3, 2/3, 0.95)))
        s <- function(x) splines::ns(x, knots = k[2:3], Boundary.knots = k[-(2:3)])[, ]
        m <- glm(ill ~ s(x), binomial, d, epsilon = 1e-14)
        m <- update(m, start = coef(m))
        w <- c(0, s(k[4]) - s(k[2]))
        list(knots = k, fit = coef(summary(m))[, 1:2],
             end = sum(w * coef(m)) + qnorm(c(0.5, 0.025, 0.975)) * sqrt(sum(w * vcov(m) %*% w)))"""
    expected = from_r("spline-default", code, clinics())
    result = regress(formula := "ill ~ ns(x, 3)", "logistic", rules=DisclosureRules())
    check(result, expected["fit"])
    low, first, second, high = knots = list(frame_of(result, "spline_knots").value)
    assert knots == pytest.approx(expected["knots"])
    assert result.tables["spline_curves"].rows[-1][3:] == pytest.approx(expected["end"])
    page = write_page(present(settings := REGRESS.make(formula, "logistic"), result), "", [], [])
    assert f"ns(x, knots = c({first}, {second}), Boundary.knots = c({low}, {high}))" in page
    assert "Odds ratio by x" in page
    assert "<polygon" in page
    assert "quantiles of the column" in REGRESS.discloses(settings, OPEN)


def test_a_cox_model_has_the_spline_of_r():
    code = """library(survival)
        m <- coxph(Surv(days, ill) ~ splines::ns(x, 3) + strata(site), d, eps = 1e-11)
        coef(summary(m))[, c(1, 3)]"""
    settings = SURVIVAL.make("days", "ill", adjust="ns(x, 3)")
    result = run(SURVIVAL, settings, clinics(), rules=replace(OPEN, cell_min=1))
    check(result, from_r("spline-cox", code, clinics()))
    assert "spline_curves" in result.tables
    assert "quantiles of the column" in SURVIVAL.discloses(settings, OPEN)


@pytest.mark.parametrize(
    "arguments",
    [
        "knots = c(50.001, 50.002)",
        "knots = 90, Boundary.knots = c(0, 200)",
        "knots = 50, Boundary.knots = c(0, 90)",
        "df = 2, Boundary.knots = c(90, 200)",
    ],
)
def test_knots_cannot_isolate_a_person(arguments):
    sites = clinics()
    sites.append(sites[0][:1].assign(x=99.0))
    with pytest.raises(Invalid, match="too few rows between two knots"):
        regress(f"y ~ ns(x, {arguments})", sites=sites)


def test_knots_cannot_isolate_a_site_or_a_person_within_a_group():
    first, *others = clinics()
    spline = "ns(x, knots = 90, Boundary.knots = c(0, 200))"
    sites = [first.assign(x=first.x + 80, g=["a"] + ["b"] * 29), *others]
    with pytest.raises(Invalid, match="rows of one site"):
        regress(f"y ~ {spline}", sites=sites, rules=DisclosureRules())
    with pytest.raises(Invalid, match="cell with fewer than 3"):
        regress(f"y ~ g * {spline}", sites=sites)


@pytest.mark.parametrize(
    ("right", "why"),
    [
        ("ns(ill, 3)", "equal knots"),
        ("ns(g, 3)", "needs numbers"),
        ("ns(x, 2) + ns(x, 3)", "the same knots"),
    ],
)
def test_an_unfit_spline_is_refused(right, why):
    with pytest.raises(Invalid, match=why):
        regress(f"y ~ {right}")


def test_a_part_of_an_effect_gets_no_curve():
    assert "spline_curves" not in regress("y ~ x + ns(x, 3)").tables
