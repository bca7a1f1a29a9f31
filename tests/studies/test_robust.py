"""Robust errors, risk ratios and risk differences, against R's package sandwich."""

from dataclasses import replace

import numpy as np
import pytest

from compute.studies.kinds.regress.algorithm import ALGORITHM
from compute.studies.kinds.regress.report import present
from compute.studies.kinds.regress.settings import FAMILIES
from compute.studies.rows import RepeatedIdentifier
from p2p_aios.errors import Invalid
from tests.studies.local import OPEN, begin, frame_of, rows_of
from tests.studies.oracle import from_r
from tests.studies.test_regress import empty_terms, fit, people

R_FAMILIES = {"linear": "gaussian", "logistic": "quasibinomial", "poisson": "quasipoisson"}
R_FIT = """
m <- glm(%s, %s, d, weights = d$w, epsilon = 1e-14)
m <- update(m, start = coef(m))
by_person <- sandwich::vcovCL(m, paste(d$site, d$id), type = "HC0")
fitted <- list(
  estimate = coef(m), rows = sqrt(diag(sandwich::sandwich(m))), persons = sqrt(diag(by_person))
)
"""


def clinics(frame):
    """Sites of different size. The same identifier at two of them is two persons."""
    frame = frame.assign(id=[f"P{n}" for n in np.random.default_rng(1).integers(0, 70, len(frame))])
    return [frame[:40], frame[:0], frame[40:130], frame[130:]]


def check_r(table, expected, errors):
    np.testing.assert_allclose(table.estimate, expected["estimate"], rtol=1e-9)
    np.testing.assert_allclose(table.std_error, expected[errors], rtol=1e-7)


@pytest.mark.parametrize("family", FAMILIES)
def test_errors_by_row_and_by_person_are_those_of_r(family):
    sites, formula = clinics(people(family)), "y ~ g + x + offset(log(t))"
    expected = from_r(f"robust-{family}", R_FIT % (formula, R_FAMILIES[family]), sites)
    check_r(fit(sites, formula, family, chunk_rows=50, robust=True)[0], expected, "rows")
    table, result = fit(sites, formula, family, steps_max=20, chunk_rows=50, person="id")
    check_r(table, expected, "persons")
    assert result.facts["persons"] == sum(site.id.nunique() for site in sites)
    assert "aic" not in result.facts
    assert not result.warnings[1:]
    assert frame_of(result, "term_tests").p_value[1] == pytest.approx(table.p_value["x"])
    methods = present(ALGORITHM.make(formula, family, person="id"), result).methods
    assert "clustered by id" in methods
    assert ("G - 1 degrees" in methods) == (family == "linear")


@pytest.mark.parametrize(("family", "name"), [("poisson", "ratio"), ("linear", "difference")])
def test_any_two_values_give_risks(family, name):
    frame = people("logistic").assign(text=lambda f: np.where(f.y, "case", "control"))
    sites = clinics(frame.assign(code=2 - frame.y))
    expected = from_r(f"risk-{name}", R_FIT % ("y ~ sex + x", R_FAMILIES[family]), sites)
    for outcome, positive in (("y", None), ("text", None), ("code", 1)):
        model, options = (f"{outcome} ~ sex + x", family), {"robust": True, "positive": positive}
        table, result = fit(sites, *model, **options)
        check_r(table, expected, "rows")
        assert result.facts["events"] == frame.y.sum()
        assert not {"aic", "dispersion"} & result.facts.keys()
        assert present(ALGORITHM.make(*model, **options), result).blocks[0].title == f"Risk {name}s"
    assert "give --robust" in fit(sites, "y ~ x", family)[1].warnings[-1]
    assert "with --positive" in fit(sites, "code ~ x", family, robust=True)[1].warnings[-1]


def test_collinear_and_separated_terms_leave_the_other_errors_right():
    frame = people("logistic").assign(y=lambda f: f.y * (f.g != "c"), twice=lambda f: 2 * f.x)
    table, result = fit(frame, "y ~ g + x + twice", "logistic", steps_max=20, robust=True)
    assert empty_terms(table) == ["g[T.c]", "twice"]
    assert len(result.warnings) == 2
    rest, _ = fit(frame[frame.g != "c"], "y ~ g + x", "logistic", robust=True)
    np.testing.assert_allclose(table.dropna(), rest, rtol=1e-6)


def test_a_group_without_events_gets_no_error_from_rounding():
    frame = people("logistic").assign(y=lambda f: f.y * (f.g == "c"))
    table, result = fit(frame, "y ~ g", robust=True)
    assert list(table.p_value.isna()) == [True, True, False]
    assert "too small or missing" in result.warnings[0]


def test_few_persons_are_refused_or_warned_of():
    frame, row = people(), np.arange(300)
    with pytest.raises(Invalid, match="at least 10 persons"):
        fit(frame, "y ~ x", person="g")
    with pytest.raises(Invalid, match="fewer than 3 persons have several rows"):
        fit(frame.assign(id=row.clip(1)), "y ~ x", person="id")
    assert "only 30 persons" in fit(frame.assign(id=row // 10), "y ~ x", person="id")[1].warnings[0]


@pytest.mark.parametrize("family", FAMILIES)
def test_a_person_whom_two_terms_isolate_is_refused(family):
    frame = people(family).assign(id=np.arange(300) % 25, other=lambda f: f.x)
    frame.loc[[0, 25, 50, 75], "other"] += 1
    with pytest.raises(Invalid, match="one person's rows"):
        fit(frame, "y ~ x + other", family, chunk_rows=30, person="id")


@pytest.mark.parametrize("formula", ["y ~ g", "y ~ rare", "rare ~ x"])
def test_a_level_needs_enough_persons(formula):
    def fit_with(persons):
        frame = people("logistic").assign(id=np.arange(300) // 10)
        is_rare = frame.id < persons
        frame = frame.assign(rare=1 * is_rare, g=frame.g.mask(is_rare, "0 first"))
        fit([frame[:100], frame[100:200], frame[200:]], formula, chunk_rows=15, person="id")

    fit_with(3)
    with pytest.raises(Invalid, match="with fewer than 3 persons"):
        fit_with(2)


@pytest.mark.parametrize("person", [None, "id"])
def test_repeated_identifiers_draw_advice_until_they_are_named(person):
    settings, repeated = ALGORITHM.make("y ~ x", person=person), RepeatedIdentifier("id", 9)
    sites = [rows_of(site, ALGORITHM.needs(settings)) for site in clinics(people())]
    course = begin(ALGORITHM, settings, len(sites))
    list(course.run_locally([replace(rows, repeated=repeated) for rows in sites]))
    assert ("--person" in "".join(course.result.warnings)) == (person is None)
    assert ("squared residuals" in ALGORITHM.discloses(settings, OPEN)) == bool(person)


@pytest.mark.parametrize(
    ("formula", "options", "named"),
    [
        ("y ~ x + (1 | site)", {"robust": True}, "--robust"),
        ("y ~ x + (1 | site)", {"person": "id"}, "--person"),
        ("y ~ x + (1 | site)", {"meta": True}, "--meta"),
        ("y ~ x + (1 | site)", {"site_intercepts": True}, "--site-intercepts"),
        ("y ~ x + (1 | site)", {"family": "poisson"}, "poisson"),
        ("y ~ x", {"meta": True, "site_intercepts": True}, "--site-intercepts"),
        ("y ~ x", {"meta_method": "reml"}, "--meta"),
        ("y ~ x", {"person": "X"}, "--person"),
        ("log(y) ~ x", {"positive": 1}, "--positive"),
    ],
)
def test_options_that_do_not_go_together_are_named(formula, options, named):
    with pytest.raises(Invalid, match=named):
        ALGORITHM.make(formula, **options)
