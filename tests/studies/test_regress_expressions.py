"""Expressions and ordered levels in a regression, and what version 1 must keep."""

import numpy as np
import pytest

from compute.studies.kinds.regress.algorithm import ALGORITHM
from compute.studies.kinds.regress.report import present
from compute.studies.regression.formula import parse_terms
from compute.studies.regression.terms import bare_expression, columns_of
from tests.studies.local import run
from tests.studies.superseded import superseded
from tests.studies.test_derived_studies import conduct
from tests.studies.test_regress import people


def sites_of(frame):
    return [frame[:80], frame[80:180], frame[180:]]


@pytest.mark.parametrize(("positive", "named"), [(None, "w < 2500"), (0, "(w < 2500) = 0")])
def test_a_condition_names_the_event(positive, named):
    frame = people("logistic").rename(columns={"y": "I(w < 2500)"})
    settings = ALGORITHM.make("I(w < 2500) ~ x", "logistic", positive=positive)
    report = present(settings, run(ALGORITHM, settings, sites_of(frame)))
    assert report.title == f"Logistic regression of {named}"


def test_a_condition_in_factor_needs_no_blanks():
    terms = parse_terms("factor(age>65) + factor(`a>1`) + C(b>1)")
    assert columns_of(terms) == ("I(age>65)", "a>1", "b>1")


def test_a_name_does_not_depend_on_the_version_of_unicode():
    assert bare_expression("I(\U00040000)") == "I(\U00040000)"


def test_version_1_counts_degrees_of_freedom_before_a_collinear_term_returns():
    frame, first = people("logistic"), superseded("regress", 1)
    noise = np.random.default_rng(1).normal(size=len(frame)) + frame.y
    frame["near"] = frame.x + 2e-9 * frame.x.std() * noise
    facts = run(first, first.make("y ~ x + near", "logistic"), sites_of(frame)).facts
    assert (facts["parameters"], facts["df_residual"]) == (3, len(frame) - 2)


def test_the_given_order_chooses_the_event_and_the_treated_group(tmp_path):
    derive = [
        "state = factor(y, levels = c(0, 1), labels = c('good', 'bad'))",
        "arm = factor(g == 'a', levels = c(0, 1), labels = c('yes', 'no'))",
    ]
    options = {"formula": "state ~ arm", "family": "logistic", "propensity": "arm ~ x"}
    result = conduct(tmp_path, sites_of(people("logistic")), "regress", derive, **options)
    assert result.facts["positive"] == "bad"
    assert [row[0] for row in result.tables["weights"].rows] == ["yes", "no"]
    assert "no adjustment for the site" in present(ALGORITHM.make(**options), result).methods


def test_a_meta_analysis_of_subgroups_says_what_it_is():
    settings = ALGORITHM.make("y ~ g + g:sex", meta=True)
    result = run(ALGORITHM, settings, sites_of(people()))
    assert sum(":sex" in row[0] for row in result.tables["coefficients"].rows) == 3
    report = present(settings, result)
    assert report.title == "Linear regression of y: a meta-analysis of the sites"
    assert report.blocks[-1].rows[0][0] == "Complete rows of all sites"
