"""Regressions against statsmodels on the pooled rows, and what they refuse."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
import statsmodels.formula.api as smf
from statsmodels.genmod.families import Binomial, Poisson

from compute.studies.kinds.regress.algorithm import ALGORITHM
from compute.studies.kinds.regress.report import present
from compute.studies.kinds.regress.settings import FAMILIES
from compute.studies.regression.terms import Factor
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from tests.studies.local import OPEN, check_golden, frame_of, trace
from tests.studies.superseded import superseded

RELAXED = replace(OPEN, cell_min=1, parameters_percent=100, levels_max=200)


def people(family="linear", count=300, seed=0):
    rng = np.random.default_rng(seed)
    x, t = rng.normal(size=count), rng.uniform(1, 9, count)
    g, sex = rng.choice([*"abc"], count), rng.integers(1, 3, count)
    eta = 0.6 * x + 0.5 * (g == "b") - 0.3 * sex
    y = {
        "linear": eta + rng.normal(size=count),
        "logistic": 1 * (rng.logistic(size=count) < eta),
        "poisson": rng.poisson(t * np.exp(eta)),
    }[family]
    return pd.DataFrame({"y": y, "x": x, "t": t, "g": g, "sex": sex})


def thirds(frame):
    return [frame.iloc[part] for part in np.array_split(np.arange(len(frame)), 3)]


def fit(sites, formula, family="linear", rules=OPEN, steps_max=16, chunk_rows=4096, **options):
    sites = sites if isinstance(sites, list) else thirds(sites)
    settings = ALGORITHM.make(formula, family, **options)
    course, steps = trace(ALGORITHM, settings, sites, rules=rules, chunk_rows=chunk_rows)
    assert len(steps) <= steps_max
    assert present(settings, course.result).blocks
    return frame_of(course.result, "coefficients").set_index("term").astype(float), course.result


def pooled(frame, formula, family="linear", **options):
    if family == "linear":
        return smf.ols(formula, frame).fit(method="qr")
    model = smf.glm(formula, frame, family=(Poisson, Binomial)[family == "logistic"](), **options)
    # Its standard errors are those of the weights before the last step.
    return model.fit(start_params=model.fit(tol=1e-10, maxiter=40).params, maxiter=2)


def check(table, reference, terms=None):
    if terms is None:
        terms = list(table.index)
        assert terms == list(reference.params.index)
    np.testing.assert_allclose(table.estimate[terms], reference.params[terms], rtol=1e-9)
    np.testing.assert_allclose(table.std_error[terms], reference.bse[terms], rtol=1e-7)


def empty_terms(table):
    return list(table.index[table.isna().all(axis=1)])


@pytest.mark.parametrize("family", FAMILIES)
@pytest.mark.parametrize(
    "right", ["x * g + C(sex) + np.log(t)", "g:C(sex) + I(x**2):g", "g + x - 1", "x:sex - 1", "1"]
)
def test_all_figures_are_those_of_the_pooled_rows(family, right):
    frame = people(family).sort_values("y")
    sites = [frame[:1], frame[1:40], frame[:0], frame[40:]]
    table, result = fit(sites, "y ~ " + right, family, chunk_rows=100)
    check(table, reference := pooled(frame, "y ~ " + right, family))
    np.testing.assert_allclose(table[["conf_low", "conf_high"]], reference.conf_int(), atol=1e-7)
    np.testing.assert_allclose(table.p_value, reference.pvalues, rtol=1e-5, atol=1e-100)
    names = {"aic": "aic", "log_likelihood": "llf", "df_residual": "df_resid"}
    linear = {"r_squared": "rsquared", "r_squared_adjusted": "rsquared_adj"}
    names |= linear if family == "linear" else {"deviance": "deviance"}
    for ours, theirs in names.items():
        assert result.facts[ours] == pytest.approx(getattr(reference, theirs), rel=1e-9)


def test_heart_needs_few_steps(shared):
    paths = sorted(shared.glob("data/sites/heart/site-*.csv"))
    sites = [pd.read_csv(path).astype({"cp": int}) for path in paths]
    model = "disease ~ age + sex + C(cp)", "logistic"
    check(fit(sites, *model, DisclosureRules(), steps_max=12)[0], pooled(pd.concat(sites), *model))


def test_longley(shared):
    frame = pd.read_csv(shared / "data/statistics/longley.csv")
    formula = "TOTEMP ~ GNPDEFL + GNP + UNEMP + ARMED + POP + YEAR"
    check(fit(frame, formula, rules=RELAXED)[0], pooled(frame, formula))
    with pytest.raises(Invalid, match="7 parameters"):
        fit(frame, formula)


@pytest.mark.parametrize("family", FAMILIES)
def test_units_and_timestamps_lose_no_digits(family):
    frame = people(family).assign(t=lambda f: (f.t * 1000).round())
    table, _ = fit(frame.assign(x=frame.x * 1e-9, t=frame.t * 1e15), "y ~ x + t", family)
    check(table.mul([1, 1e-9, 1e15], axis=0), pooled(frame, "y ~ x + t", family))
    table, _ = fit(frame.assign(t=frame.t + 1.7e9), "y ~ x + t * sex", family)
    expected = pooled(frame, "y ~ x + t * sex", family).params[["x", "t", "t:sex"]]
    np.testing.assert_allclose(table.estimate[expected.index], expected, rtol=1e-8)


def test_perfect_and_nearly_perfect_fits():
    frame = people().assign(y=lambda f: 3 + 2 * f.x + 1e-7 * f.y, line=lambda f: 3 + 2 * f.x)
    check(fit(frame, "y ~ x")[0], pooled(frame, "y ~ x"))
    table, result = fit(frame, "line ~ x")
    assert list(table.estimate) == pytest.approx([3, 2])
    assert "perfect" in result.warnings[0]
    with pytest.raises(Invalid, match="one value"):
        fit(frame.assign(y=0.1), "y ~ x")


@pytest.mark.parametrize("family", FAMILIES)
def test_offsets_and_missing_values(family):
    frame = people(family)
    frame.loc[:6, "t"] = None
    table, result = fit(frame, "y ~ x + offset(log(t))", family)
    assert result == fit(frame, "y ~ x", family, offset="log(t)")[1]
    assert (result.facts["rows"], result.facts["rows_incomplete"]) == (293, 7)
    formula = "I(y - np.log(t)) ~ x" if family == "linear" else "y ~ x"
    check(table, pooled(frame[7:], formula, family, offset=np.log(frame.t[7:])))


def test_poisson_counts_of_very_different_sizes():
    frame = people("poisson").assign(y=lambda f: f.y * np.where(f.g == "b", 10**6, 1))
    table, result = fit(frame, "y ~ g", "poisson")
    a, b, c = np.log(frame.groupby("g").y.mean())
    np.testing.assert_allclose(table.estimate, [a, b - a, c - a], rtol=1e-9)
    assert "Overdispersion" in result.warnings[0]


@pytest.mark.parametrize("right", ["x", "g + x - 1", "x - 1"])
def test_poisson_returns_from_a_step_that_would_overflow(right):
    frame = people("poisson").assign(y=lambda f: f.y * 10**6)
    frame.loc[0, ["x", "y"]] = 3000, 0
    table, _ = fit(frame, "y ~ " + right, "poisson", RELAXED, steps_max=30)
    model = smf.glm("y ~ " + right, frame, family=Poisson())
    check(table, model.fit(start_params=table.estimate.to_numpy(), maxiter=3))


@pytest.mark.parametrize("family", FAMILIES)
def test_collinear_terms_are_named(family):
    frame = people(family).assign(both=lambda f: f.x / 3 + f.t, same=0.1, zero=0)
    table, result = fit(frame, "y ~ x + t + both + same + zero + sex", family)
    assert "'both', 'same', 'zero'" in result.warnings[0]
    check(table.dropna(how="all"), pooled(frame, "y ~ x + t + sex", family))


@pytest.mark.parametrize("family", ["logistic", "poisson"])
@pytest.mark.parametrize(
    ("level", "terms"), [("c", ["g[T.c]"]), ("a", ["Intercept", "g[T.b]", "g[T.c]"])]
)
def test_separated_terms_leave_the_others_right(family, level, terms):
    frame = people(family).assign(y=lambda f: f.y * (f.g != level))
    table, result = fit(frame, "y ~ g + x + sex", family)
    assert empty_terms(table) == terms
    assert result.warnings[0].startswith("Separated")
    check(table, pooled(frame[frame.g != level], "y ~ g + x + sex", family), table.dropna().index)


@pytest.mark.parametrize("family", ["logistic", "poisson"])
def test_one_extreme_value_is_no_separation(family):
    frame = people(family)
    frame.loc[0, ["x", "y"]] = -999_999_999, 0
    table, _ = fit(frame, "y ~ x", family, RELAXED, steps_max=25)
    np.testing.assert_allclose(table.estimate, pooled(frame[1:], "y ~ x", family).params, rtol=1e-8)


def test_complete_separation_gives_no_estimate():
    frame = people().assign(y=lambda f: 1 * (f.x > 0.2))
    assert len(empty_terms(fit(frame, "y ~ x + t", "logistic", steps_max=25)[0])) == 3


def test_site_intercepts_survive_one_class_and_need_consent():
    first, *others = thirds(people("logistic").assign(site=np.arange(300) // 100))
    sites = [first.assign(y=1), first[:0], *others]
    reference = pooled(pd.concat(others), "y ~ C(site) + g + x - 1", "logistic")
    table, _ = fit(sites, "y ~ g + x", "logistic", steps_max=17, site_intercepts=True)
    assert empty_terms(table) == ["Intercept[site-0]"]
    np.testing.assert_allclose(table.estimate[1:], reference.params, rtol=1e-9)
    rules = [OPEN, OPEN, OPEN, DisclosureRules()]
    table, result = fit(sites, "y ~ g + x", "logistic", rules, 17, site_intercepts=True)
    check(table, reference, table.index)
    assert "site-" not in repr(result)
    with pytest.raises(Invalid, match="3 rows at each site"):
        fit([first[:2], *others], "y ~ x", site_intercepts=True)


@pytest.mark.parametrize(("values", "positive"), [(["no", "yes"], "no"), ([2, 10], 2.0)])
def test_any_two_values_are_an_outcome(values, positive):
    frame = people("logistic").assign(z=lambda f: np.array(values)[f.y])
    table, result = fit(frame, "z ~ x", "logistic")
    check(table, pooled(frame, "y ~ x", "logistic"))
    other, _ = fit(frame, "z ~ x", "logistic", positive=positive)
    np.testing.assert_allclose(other.estimate, -table.estimate)
    report = present(ALGORITHM.make("z ~ x", "logistic"), result)
    assert report.title.startswith(f"Logistic regression of z = {values[1]}")
    assert report.blocks[0].rows[1][1].startswith(f"{np.exp(table.estimate['x']):.2f} (")


@pytest.mark.parametrize(
    ("formula", "family", "named"),
    [
        ("y ~ word", "linear", "word"),
        ("y ~ flag", "linear", "flag"),
        ("y ~ dose", "linear", "dose"),
        ("y ~ offset(flag)", "linear", "flag"),
        *(("flag ~ x", family, "flag") for family in FAMILIES),
        ("y ~ a * b", "linear", "a:b"),
        ("y ~ C(a) * C(b)", "linear", "C(a):C(b)"),
        ("y ~ C(a):b:x", "linear", "C(a):b:x"),
        ("y ~ C(a) * amount", "linear", "C(a):amount"),
    ],
)
def test_a_cell_needs_three_rows(formula, family, named):
    def with_cell(size):
        row = np.arange(300)
        return people().assign(
            word=np.where(row < size, "secret", "usual"),
            flag=np.where(row < size, 7777, 5),
            dose=np.where(row < size, 7777 + row, 5),
            a=1 + (row >= 100),
            b=np.where((row < size) | (row > 200), 1, 2),
            amount=lambda f: f.t * (f.b == 1),
        )

    fit(with_cell(3), formula, family, steps_max=30)
    with pytest.raises(Invalid, match="--where") as refusal:
        fit(with_cell(2), formula, family)
    assert refusal.value.code == "model_disclosive"
    assert f"'{named}'" in (message := refusal.value.message)
    assert not any(value in message for value in ("secret", "7777"))


def test_the_report_names_the_reference_levels():
    _, result = fit(people(), formula := "y ~ g + C(sex, Treatment(2))")
    rows = present(ALGORITHM.make(formula), result).blocks[0].rows
    assert [row[0].strip() for row in rows if "reference" in row[1]] == ["a", "2"]


def test_a_refusal_names_the_levels_to_select():
    frame = people().assign(g=lambda rows: rows.g.mask(rows.index == 0, "secret"))
    with pytest.raises(Invalid, match=r"--where: 'a', 'b', 'c'$"):
        fit(frame, "y ~ g")


@pytest.mark.parametrize("term", ["home", "C(home)", "x:home"])
def test_a_term_that_marks_a_site_needs_its_consent(term):
    frame, rules = people(), DisclosureRules()
    fit(frame.assign(home=1 * (frame.index < 150)), f"y ~ {term}", rules=rules)
    for rows in 50, 100:
        fit(marked := frame.assign(home=1 * (frame.index < rows)), f"y ~ {term}")
        with pytest.raises(Invalid, match="marks the rows of one site"):
            fit(marked, f"y ~ {term}", rules=rules)


@pytest.mark.parametrize(
    ("formula", "options", "message"),
    [
        ("y ~ log(x)", {}, "not defined"),
        ("log(y) ~ x", {}, "not defined"),
        ("g ~ x", {}, "needs numbers"),
        ("y ~ log(g)", {}, "needs numbers"),
        ("y ~ C(g, Treatment('d'))", {}, "no level"),
        ("y ~ C(many)", {}, "40 levels"),
        ("y ~ C(many) * g * x", {"rules": RELAXED}, "more than 200"),
        ("y ~ x", {"family": "poisson"}, "needs counts"),
        ("g ~ x", {"family": "logistic"}, "two values"),
        ("y ~ x", {"family": "logistic"}, "two values"),
        ("sex ~ x", {"family": "logistic", "positive": 3}, "no value"),
        ("y ~ x", {"family": "gamma"}, "one of"),
        ("y ~ y", {}, "cannot be a term"),
        ("y ~ 0", {}, "neither"),
    ],
)
def test_refusals_say_why(formula, options, message):
    with pytest.raises(Invalid, match=message):
        fit(people().assign(many=np.arange(300) % 50), formula, **options)


def test_a_site_knows_only_the_listed_transforms():
    settings = ALGORITHM.make("y ~ x")
    formula = replace(settings.formula, terms=((Factor("x", "{0.__class__}"),),))
    with pytest.raises(Invalid, match="unknown transform"):
        ALGORITHM.needs(replace(settings, formula=formula))


def test_128_terms():
    frame = pd.DataFrame(np.random.default_rng(0).normal(size=(500, 129))).add_prefix("x")
    formula = "x0 ~ " + " + ".join(frame.columns[1:])
    check(fit(frame, formula)[0], pooled(frame, formula))


@pytest.mark.parametrize("family", FAMILIES)
def test_golden_vectors(family):
    frame = people(family).assign(y=lambda f: f.y * (f.g != "c"), twice=lambda f: 2 * f.x)
    formula = "y ~ g * sex + x + twice + offset(log(t))"
    for algorithm in (superseded("regress", 1), ALGORITHM):
        settings = algorithm.make(formula, family, site_intercepts=family == "poisson")
        check_golden(f"regress-1-{family}", algorithm, settings, thirds(frame))


def test_a_cell_that_is_no_number_is_named_as_the_cause():
    frame = people().assign(age=(50 + np.arange(300) % 30).astype(str))
    frame.loc[0, "age"] = ">80"
    with pytest.raises(Invalid, match=r"study_column_unfit.*'age'.*no numbers[^>]*$"):
        fit(frame, "y ~ age")
    frame.loc[:5, "age"] = ">80"
    with pytest.raises(Invalid, match=r"study_column_unfit.*--recode.*write factor\(age\)$"):
        fit(frame, "y ~ age")
    assert len(fit(frame, "y ~ factor(age)")[1].tables["coefficients"].rows) == 31
    assert not fit(frame.assign(g=frame.g.map({"a": "0", "b": "1", "c": "2+"})), "y ~ g")[
        1
    ].warnings


def test_a_linear_model_also_has_the_aic_of_r():
    expected = pooled(people(), "y ~ x").info_criteria("aic", dk_params=1)
    assert fit(people(), "y ~ x")[1].facts["aic_with_variance"] == pytest.approx(expected)
