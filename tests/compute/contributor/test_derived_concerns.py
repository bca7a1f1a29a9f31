"""A derived column that sets a person apart raises a concern. An ordinary one raises none."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

from compute.contributor.studies.derived_sketches import DerivedSketcher
from compute.contributor.studies.isolation import find_isolating
from compute.studies.derived.evaluation import add_derived
from compute.studies.derived.parsing import parse_definition
from compute.studies.rules import DisclosureRules
from tests.compute.contributor.clinics import ALL, NAMES, ask, open_site, patients

APART = "sets apart fewer than 3 rows"
ORDINARY = [
    "old = age >= 65",
    "index = weight / (height / 100)^2",
    "obese = index >= 30",
    "years = (seen - diagnosed) / 365.25",
    "end = pmin(seen, '2021-06-30')",
    "band = cut(age, c(-Inf, 50, 65, Inf))",
    "early = fct_collapse(stage, early = c('I', 'II'), late = c('III', 'IV'))",
    "scaled = log(cd4) / 10",
    "risk = ifelse(hiv == 1 or bmi > 30, 'high', 'low')",
]


@pytest.fixture
def frame():
    """One woman is 83 and has stage IV, one person is 64.5, and one lacks a height."""
    frame, draw = patients(0, 400).astype({"age": float}), np.random.default_rng(1)
    frame["height"] = draw.normal(170, 9, 400).round()
    frame["weight"] = draw.normal(75, 12, 400).round()
    frame["stage"] = draw.choice(["I", "II", "III"], 400)
    frame["diagnosed"] = np.datetime64("2019-01-01") + draw.integers(0, 700, 400)
    frame["seen"] = frame.diagnosed + pd.to_timedelta(draw.integers(1, 900, 400), "D")
    frame.loc[0, ["age", "sex", "zip", "cd4", "hiv", "stage"]] = 83, "f", 1001, 187, 1, "IV"
    frame.loc[1, "age"], frame.loc[2, "height"] = 64.5, None
    return frame


@pytest.fixture
def site(tmp_path, frame):
    return open_site(tmp_path, NAMES[0], frame, rule=None)


def concerns_of(site, derive=None, where=None, formula=None):
    """The owner approves the study, so that the site remembers it."""
    kind, options = ("regress", {"formula": formula}) if formula else ("describe", {})
    attempt = ask([site], kind, where, derive=derive, **options)
    site.desk.approve(attempt.id.hex(), "owner")
    assert attempt.parts[0].agree(0)
    return attempt.concerns[NAMES[0]]


@pytest.mark.parametrize(
    ("expression", "said"),
    [
        ("bmi * (age == 83)", "[age == 83] in the derived column 'x' holds for only 1 row"),
        ("bmi + 1e9 * (age > 82)", "holds for only 1 row"),
        ("bmi + 1e-6 * cd4 * (age != 83)", "fails for only 1 row"),
        ("cd4 * is.na(height)", "holds for only 1 row"),
        ("(age > 64) + (age >= 65)", APART),
        ("1 / (age - 83.001)", APART),
        ("bmi + 1e-9 * cd4 / (age - 64.501)", APART),
        ("1 / ((age - 83.0001) * (age - 64.5001))", APART),
        ("1e12 + cd4 * (age / 83)^200", APART),
        ("0^abs(age - 83)", APART),
        ("abs(age - 82)", APART),
        ("sqrt((age - 82)^2)", APART),
        ("pmin(age, 82)", APART),
        ("round(age)", APART),
        ("floor(age / 83)", APART),
        ("age %% 83", APART),
        ("cd4 * (cd4 <= 310)", APART),
        ("cut(age, c(0, 64, 64.9, 99))", APART),
        ("fct_collapse(stage, other = c('I', 'II', 'III'))", APART),
        ("cd4 + 0 / (age - 83)", "makes a gap in only 1 row"),
        ("cut(age, c(0, 50, 82))", "makes a gap in only 1 row"),
        ("cd4 + 0 * sqrt(age - 82)", "has a value in only 1 row"),
        ("exp(age * 8.5)", "to be checked"),
    ],
)
def test_a_column_that_sets_a_person_apart(site, expression, said):
    assert said in concerns_of(site, f"x = {expression}")


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("age > 64", "age >= 65"),
        ("age > 64", "cut(age, c(0, 50, 64.9, 99))"),
        ("floor(age / 64.2)", "cd4 * (age < 65)"),
        ("cd4 + 0 * log(age - 64)", "cd4 + 0 * log(age - 64.9)"),
        ("stage == 'III'", "fct_collapse(stage, late = c('III', 'IV'))"),
    ],
)
def test_two_close_columns_in_two_studies_or_in_one(site, first, second):
    assert concerns_of(site, f"a = {first}") == ""
    assert "together with study" in concerns_of(site, f"a = {second}")
    assert concerns_of(site, f"again = {second}") == ""
    assert "a combination" in concerns_of(site, [f"a = {first}", f"b = {second}"])
    assert concerns_of(site, "obese = bmi >= 30") == "", "what was approved burdens no other study"


@pytest.mark.parametrize("order", [1, -1])
def test_a_threshold_beside_a_close_cohort(site, order):
    first, second = [{"where": "age <= 64"}, {"derive": "old = age >= 65"}][::order]
    assert concerns_of(site, **first) == ""
    assert "together with study" in concerns_of(site, **second)


def test_the_memory_outlasts_sorting_and_a_new_column(site, frame):
    assert concerns_of(site, "old = age > 64") == ""
    frame.sort_values("bmi").assign(ward=1).to_csv(site.folder / "patients.csv", index=False)
    assert "together with study" in concerns_of(site, "old = age >= 65")


def test_close_knots(site):
    assert concerns_of(site, formula="cd4 ~ ns(age, knots = c(50, 64.2))") == ""
    assert "together with" in concerns_of(site, formula="cd4 ~ ns(age, knots = c(50, 64.8))")
    assert "knots for 'age'" in concerns_of(site, formula="cd4 ~ ns(age, knots = c(64.2, 64.8))")


@pytest.mark.parametrize(
    "condition",
    [
        "cd4 in (300, 310, 890) or (age == 83 and zip == 1001)",
        "cd4 in (187, 300, 310, 890)",
        "sex == 'f' and not age == 83",
    ],
)
def test_a_crafted_cohort_cannot_hide_in_a_column_or_in_its_gaps(site, condition):
    assert "at this site" in concerns_of(site, f"x = {condition}", "x == 1", "cd4 ~ 1")
    assert "at this site" in concerns_of(site, f"x = ifelse({condition}, cd4, NA)", None, "x ~ 1")


@pytest.mark.parametrize("guess", [0, 1])
def test_the_count_of_incomplete_rows_answers_no_question(site, guess):
    derive = f"x = ifelse(age == 83 and hiv == {guess}, NA, bmi)"
    assert "only 1 row" in concerns_of(site, derive, formula="x ~ 1")


def test_an_expression_in_a_formula_is_checked(site):
    assert APART in concerns_of(site, formula="cd4 ~ I(1 / (age - 83.001))")


def test_the_studies_of_an_ordinary_paper_raise_no_concern(site):
    assert concerns_of(site) == ""
    assert concerns_of(site, ORDINARY) == ""
    assert concerns_of(site, ORDINARY, "old == 1", "cd4 ~ years + obese") == ""
    assert concerns_of(site, "older = age >= 70", formula="cd4 ~ older + I(age / 10)") == ""


def test_equal_rows_count_as_many(tmp_path, frame):
    site = open_site(tmp_path, NAMES[0], frame[["sex", "hiv"]], rule=None)
    assert concerns_of(site, "x = sex == 'f' and hiv == 1") == ""
    assert concerns_of(site, "x = sex == 'f' and hiv == 0") == ""


@pytest.mark.parametrize(("cell_min", "waits"), [(1, False), (5, False), (6, True)])
def test_few_means_fewer_than_the_sites_least_cell(tmp_path, frame, cell_min, waits):
    frame.loc[:4, "age"] = 83
    studies = replace(ALL, rules=DisclosureRules(cell_min))
    site = open_site(tmp_path, NAMES[0], frame, rule=None, studies=studies)
    assert bool(concerns_of(site, "x = floor(age / 83)")) == waits


@pytest.mark.parametrize(("bound", "waits"), [(150_001, True), (150_005, False)])
def test_one_row_is_found_in_a_large_table_that_comes_in_parts(bound, waits):
    derived = [parse_definition("a = n > 150000"), parse_definition(f"b = n > {bound}")]
    sketcher, draw = DerivedSketcher(derived, ()), np.random.default_rng(0)
    for part in np.split(np.arange(400_000.0), 4):
        hashes = draw.integers(0, 2**64, len(part), np.uint64)
        sketcher.add(add_derived(derived, pa.table({"n": part})), hashes, np.ones(len(part), bool))
    assert bool(find_isolating(sketcher.finish(), 3)) == waits
