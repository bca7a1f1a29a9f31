"""The grammar of `--derive`, its values against R's, and what a site refuses."""

import json

import numpy as np
import pandas as pd
import pytest

from compute.privacy.study_noise import StudyPrivacy
from compute.sdk.studies import order_study
from compute.studies.cohort import read_cohort
from compute.studies.derived.parsing import parse_definition
from compute.studies.derived.wording import describe_derived, spell_derived
from compute.studies.rows import RowNeeds
from p2p_aios.errors import Invalid
from p2p_aios.types.privacy import Guarantee
from tests.studies.oracle import from_r
from tests.studies.snapshots import cells_of, snap

TABLE = pd.DataFrame(
    {
        "mrn": range(8),
        "age": [18, 50, 64.5, 65, None, 90, 0, 49],
        "x": [0.15, -2.5, 0, 1.234, 2.675, None, 1000, -7],
        "stage": ["I", "II", "III", None, "IV", "I", "II", "IV"],
        "start": ["2020-02-28", "2019-12-31", None, *["2021-06-01"] * 5],
        "end": ["2020-03-01", *["2021-06-01"] * 6, "1969-01-01"],
    }
)
AS_IN_R = [
    *("age / x", "-x^2 + 2^-1 * age - 1 - x", "x^0.5", "x %% 3", "2 * x %/% 2", "exp(x)"),
    *("log(x)", "log10(age) + log2(age) + log1p(age)", "sqrt(abs(x))", "floor(x) * ceiling(x)"),
    *("round(x)", "round(x, 1)", "round(x, digits = 2)", "round(age, -1)", "pmin(age, x, 3)"),
    *("age >= 65", "age > x", "age < 60 & x > 0 | stage == 'IV'", "!age > 50", "is.na(x)"),
    *("stage != 'I'", "ifelse(x > 0, age, NA)", "ifelse(age < 50, 'young', stage)"),
    *("end - start", "as.numeric(difftime(end, start, units = 'days')) / 365.25"),
    *("end > start", "start >= '2020-02-28'", "pmax(start, end) - as.Date('2020-01-01')"),
    *("cut(age, c(0, 50, 65))", "cut(age, c(0, 50, 65), include.lowest = TRUE)"),
    "cut(age, breaks = c(18, 50, 90), right = FALSE, include.lowest = TRUE)",
    "cut(x, c(-Inf, 0, Inf), c('low', 'high'), right = FALSE)",
    "factor(stage, levels = c('III', 'II', 'I'), labels = c('late', 'early', 'early'))",
    "factor(1 * (age > 50), 0:1, c('no', 'yes'))",
]
NAMED = {f"v{place}": text for place, text in enumerate(AS_IN_R)}
PRIVACY = StudyPrivacy(Guarantee(1 << 16, 1), 0)


@pytest.fixture
def file(tmp_path):
    TABLE.to_csv(tmp_path / "a.csv", index=False)
    return tmp_path / "a.csv"


@pytest.mark.parametrize("privacy", [None, PRIVACY])
def test_values_equal_those_of_r(file, privacy):
    code = f"""
    d <- transform(d, start = as.Date(start), end = as.Date(end), stage = as.character(stage))
    plain <- function(v) if (is.factor(v) || is.character(v)) as.character(v) else as.numeric(v)
    lapply(suppressWarnings(with(d, list({", ".join(AS_IN_R)}))), plain)"""
    cells = cells_of(snap(file, needs=RowNeeds(tuple(NAMED), privacy=privacy), derive=NAMED))
    for name, expected in zip(NAMED, from_r("derived", code, [TABLE]), strict=True):
        if any(isinstance(value, str) for value in expected):
            assert cells[name] == expected, NAMED[name]
        else:
            numbers = (np.array(values, float) for values in (cells[name], expected))
            np.testing.assert_allclose(*numbers, rtol=1e-13, err_msg=NAMED[name])


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("stage %in% c('i', 'II')", [1, 1, 0, None, 0]),
        ("age not in (18, 65) and x is not missing", [0, 1, 1, 0, None]),
        ("fct_collapse(stage, early = c('I', 'II'))", ["early", "early", "III", None, "IV"]),
        ("year(coalesce(start, end))", [2020, 2019, 2021, 2021, 2021]),
        ("start = 2019-12-31", [0, 1, None, 0, 0]),
        ("1 / (1 / x) > 0", [1, 0, None, 1, 1]),
        ("age ** 0", [1, 1, 1, 1, None]),
    ],
)
def test_other_spellings_and_gaps(file, text, expected):
    assert cells_of(snap(file, derive=f"v = {text}"))["v"][:5] == expected
    assert parse_definition(spell_derived(column := parse_definition(f"v = {text}"))) == column


def test_a_definition_is_spelled_so_that_it_parses_again_and_said_in_words():
    for text in [*AS_IN_R, "(-2)^`a b` - (`NA` - `it's`)"]:
        column = parse_definition(f"v = {text}")
        assert parse_definition(spell_derived(column)) == column
        assert describe_derived(column).startswith("v is ")
    said = describe_derived(parse_definition("old=age>=65"))
    assert said == "old is 1 if age is at least 65, otherwise 0"


@pytest.mark.parametrize(
    ("derive", "words"),
    [
        ("age >= 65", "needs `=`"),
        ("v = ", "ends"),
        ("v = 3", "needs a column"),
        ("v = x / 0", "divides by zero"),
        ("v = x * 1e999", "1e15"),
        ("v = 1 < x < 3", "between two comparisons"),
        ("v = x == NA", "is.na"),
        ("v = eval('1')", "no function 'eval'"),
        ("v = x - mean(x)", "needs all rows"),
        ("v = mice(x)", "imputation is not supported"),
        ("merge(a, b)", "record linkage is not supported"),
        ("v = cut(x, 3)", "all its breaks"),
        ("v = cut(x, c(2, 1))", "must rise"),
        ("v = log(x, 2)", r"write log\(x\)"),
        ("v = factor(x, c('a', 'A'))", "listed twice"),
        ("label(x) = '\x1b[2J'", "control codes"),
        ("x = x + 1", "new name"),
        (["v = w", "w = x"], "before it is defined"),
        pytest.param("v = " + "abs(" * 999, "levels", id="deep"),
        pytest.param("v = " + "x+" * 2000 + "x", "levels", id="long"),
        ({f"v{n}": "x+" * 20 + "x" for n in range(30)}, "too long"),
        (len, "takes a text"),
    ],
)
def test_the_submitter_refuses(derive, words):
    with pytest.raises(Invalid, match=words):
        order_study("describe", derive=derive)


@pytest.mark.parametrize(
    "more",
    [[["exec"]], [["+"]], [["NA"]], [[]], [["cut", "1"]], [["factor", "a"]], [["abs"]] * 200],
)
def test_a_site_checks_the_steps_again(more):
    column = {"name": "v", "steps": [["column", "x"], *more], "is_implied": False}
    with pytest.raises(Invalid) as caught:
        read_cohort(json.dumps({"terms": [], "derived": [column]}))
    assert caught.value.code == "study_malformed"


@pytest.mark.parametrize(
    ("derive", "words"),
    [
        ("v = stage + 1", "stage has text"),
        ("v = end - age", "end has dates, but age has numbers"),
        ("v = stage == 1", "stage has text"),
        ("v = age == 'old'", "age has numbers"),
        ("v = ifelse(x > 0, 1, 'no')", "one type"),
        ("v = mrn + 0", "identifier"),
        ("AGE = x", "new name"),
    ],
)
def test_a_site_refuses_what_does_not_fit_its_table(file, derive, words):
    with pytest.raises(Invalid, match=words):
        snap(file, derive=derive)


@pytest.mark.parametrize("needs", [RowNeeds(("x",)), RowNeeds(("x",), privacy=PRIVACY)])
def test_a_withheld_column_is_no_source(file, needs):
    with pytest.raises(Invalid, match="column 'age' of the derived column 'v' is not offered"):
        snap(file, needs=needs, left_out=("age",), derive="v = age")


def test_the_name_of_a_withheld_identifier_does_not_bring_it_in(file):
    snapshot = snap(file, "", RowNeeds(("mrn",), verbatim=True), ("mrn",), derive="mrn = age")
    assert cells_of(snapshot)["mrn"][:2] == [18, 50]
    assert snapshot.manifest.data.columns == ("age",)


@pytest.mark.parametrize("privacy", [None, PRIVACY])
def test_later_definitions_and_the_cohort_use_earlier_ones(file, privacy):
    derive = ["decades = age / 10", "band = cut(decades, c(0, 6, Inf), c('young', 'old'))"]
    snapshot = snap(file, "band == 'Old'", RowNeeds(("stage",), privacy=privacy), derive=derive)
    assert cells_of(snapshot) == {"stage": ["III", "" if privacy else None, "I"]}
    assert set(snapshot.manifest.data.columns) == {"age", "stage"}


def test_with_an_epsilon_no_cell_causes_an_error_or_changes_another_row(file):
    needs = RowNeeds(tuple(NAMED), privacy=PRIVACY)
    before = cells_of(snap(file, needs=needs, derive=NAMED))
    with file.open("a") as more:
        more.write("8,>80,1e308,7,2021-02-30,5\n9,2020-01-01,inf,,0001-01-01,soon\n")
    after = cells_of(snap(file, needs=needs, derive=NAMED))
    assert {name: cells[:-2] for name, cells in after.items()} == before


def test_a_column_without_values_fits_every_expression(file):
    TABLE.assign(age=None, stage=None, start=None, one=1).to_csv(file, index=False)
    cells = cells_of(snap(file, derive={**NAMED, "days": "end - start"}))
    assert cells["days"] == [None] * len(TABLE)


def test_dates_that_are_written_as_numbers_are_not_subtracted(file):
    TABLE.replace("-", "", regex=True).to_csv(file, index=False)
    with pytest.raises(Invalid, match="'end' has dates as numbers"):
        snap(file, derive="days = end - start")
