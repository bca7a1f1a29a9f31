"""Everything that has R's name, against the stored values of R 4.6 on awkward cells."""

import re
from itertools import cycle, islice, product

import numpy as np
import pandas as pd
import pytest

from compute.studies.derived.calls import _NAMES
from compute.studies.derived.expression import ARITHMETIC, COMPARISONS, FUNCTIONS
from compute.studies.rows import RowNeeds
from p2p_aios.errors import Invalid
from tests.studies.oracle import from_r
from tests.studies.snapshots import cells_of, run_on_files, snap
from tests.studies.test_derived import PRIVACY

PAIRS = [*product([None, 0, 1, -1, 0.5, 2.5, -2.5, 0.15, -25, 1000], [None, 0, 0.1, -3])]
TEXTS = {
    "word": ["a", "b", None, "1e3", ">8", ".5", "+2"],
    "start": ["2020-02-28 23:59:59", "1969-12-31 12:00:00", None, "2020-12-31 00:00:00"],
    "end": ["2020-03-01 00:00:01", "2020-02-28 01:00:00", "2021-03-28 02:30:00"],
    "zoned": ["2020-12-31T23:30:00-05:00", "2021-01-01T00:30:00+01:00", "1969-12-31T23:59:59.5Z"],
}
TABLE = pd.DataFrame(PAIRS, columns=["x", "y"]).assign(
    row=range(len(PAIRS)),
    **{name: [*islice(cycle(cells), len(PAIRS))] for name, cells in TEXTS.items()},
)
EQUAL = [
    *(f"x {sign} y" for sign in (*ARITHMETIC, *COMPARISONS, "&", "|") if sign != "^"),
    *(f"{name}(x)" for name in (*FUNCTIONS, "round", "is.na", "as.numeric", "I", "!", "-")),
    *("round(x, 1)", "round(x, -1)", "pmin(x, y)", "pmax(x, y, 0)", "coalesce(x, y)"),
    *("ifelse(x, y, 2)", "2^-y**2", "-x %% 3", "y + row %in% 0:9", "!row %/% 2 %in% c(1, 3)"),
    *("as.numeric(word)", "factor(word)", "ordered(word, c('b', 'a'))"),
    *("as.numeric(factor(word, c('b', 'a')))", "fct_collapse(word, letter = c('a', 'b'))"),
    *("as.Date(start)", "as.Date(end) - as.Date(start)", "as.Date(start) == as.Date(end)"),
    *("as.Date(zoned)", "as.Date(end) - as.Date('2020-01-01 12:00')", "year(zoned)"),
    *("difftime(end, start, units = 'days')", "start < end", "as.Date(pmax(start, end))"),
    *("cut(x, c(-1, 0, 2.5))", "cut(x, c(-1, 0, 2.5), right = FALSE, include.lowest = TRUE)"),
    *("cut(x, c(-1, 0, 2.5), labels = FALSE)", "as.numeric(cut(x, c(-Inf, 0, 1)))"),
]
IN_R = {text: text for text in EQUAL} | {
    # The differences that the manual states.
    "x^y": "ifelse(is.na(x + y), NA, x^y)",
    "x %in% c(1, -1)": "ifelse(is.na(x), NA, x %in% c(1, -1))",
    "word == 'A'": "toupper(word) == 'A'",
    "end - start": "difftime(end, start, units = 'days')",
    "difftime(end, start)": "difftime(end, start, units = 'days')",
    "start > '2020-02-28'": "as.Date(start) > '2020-02-28'",
    "ifelse(x > 0, as.Date(end), NA)": "if_else(x > 0, as.Date(end), NA)",
    "cut(x, c(0, 1000))": "cut(x, c(0, 1000), dig.lab = 15)",
    "factor(x > 0)": "as.numeric(x > 0)",
    "as.numeric(factor(x))": "as.numeric(as.character(factor(x)))",
}
COHORTS = {
    **{f"x {sign} 0.5": f"x {sign} 0.5" for sign in COMPARISONS},
    "not (x > 0 and y == 0) or word == 'a'": "!(x > 0 & y == 0) | word == 'a'",
    "x not in (0, -1)": "!is.na(x) & !x %in% c(0, -1)",
    "zoned <= 2020-12-31": "as.Date(zoned) <= '2020-12-31'",
}
PREAMBLE = """suppressMessages({library(dplyr); library(forcats); library(lubridate)})
for (name in c('start', 'end', 'zoned')) d[[name]] <- ymd_hms(d[[name]])
d$word <- as.character(d$word)
plain <- function(v) if (is.factor(v) || is.Date(v)) as.character(v) else as.vector(v)
"""
MODELS = [
    *("a * x", "a:x", "a:b", "a * b - a", "(a + b + x)^2", "(a + b):x", "a:x + b:x", "a + b - 1"),
    *("0 + x", "x - 1 + 1", "x + x:x", "a * b * x - a:b:x", "factor(k)", "as.factor(k):x"),
    *("log(z) + sqrt(z)", "log2(z) + log1p(z)", "log10(z) + exp(x)", "I(x^2) + I(x^3) + abs(x)"),
    *("relevel(factor(k), ref = '2')", "x + offset(log(z))", "x + offset(z) + offset(z)"),
    *("I(x > 0) * z", "factor(x > 0):z", "cut(x, c(-Inf, 0, 1, Inf))", "ordered(k)"),
    "splines::ns(x, knots = c(0), Boundary.knots = c(-1, 1))",
]


@pytest.fixture
def file(tmp_path):
    TABLE.to_csv(tmp_path / "a.csv", index=False)
    return tmp_path / "a.csv"


def test_no_function_is_left_out():
    assert {*_NAMES} <= {*re.findall(r"([\w.]+)\(", " ".join(EQUAL))}


@pytest.mark.parametrize("privacy", [None, PRIVACY])
def test_derived_cells(file, privacy):
    code = f"{PREAMBLE}lapply(suppressWarnings(with(d, list({', '.join(IN_R.values())}))), plain)"
    needs = RowNeeds(("v",), privacy=privacy)
    for text, expected in zip(IN_R, from_r("names-derived", code, [TABLE]), strict=True):
        cells = cells_of(snap(file, needs=needs, derive={"v": text}))["v"]
        if any(isinstance(value, str) for value in expected):
            assert cells == expected, text
        else:
            numbers = (np.array(values, float) for values in (cells, expected))
            np.testing.assert_allclose(*numbers, rtol=1e-13, err_msg=text)


@pytest.mark.parametrize("privacy", [None, PRIVACY])
def test_cohorts(file, privacy):
    code = f"{PREAMBLE}lapply(with(d, list({', '.join(COHORTS.values())})), which)"
    for where, expected in zip(COHORTS, from_r("names-cohorts", code, [TABLE]), strict=True):
        rows = cells_of(snap(file, where, RowNeeds(("row",), privacy=privacy)))["row"]
        assert [int(row) + 1 for row in rows] == expected, where


def test_formulas_give_the_models_of_r(tmp_path):
    draw = np.random.default_rng(0)
    frame = pd.DataFrame(draw.normal(size=(200, 2)).round(3), columns=["x", "y"])
    frame = frame.assign(a=draw.choice([*"pqr"], 200), b=draw.choice([*"uv"], 200))
    frame = frame.assign(k=draw.integers(1, 4, 200), z=draw.uniform(1, 9, 200).round(2))
    files = [tmp_path / "a.csv", tmp_path / "b.csv"]
    for site, path in enumerate(files):
        frame[site::2].to_csv(path, index=False)
    formulas = [f"y ~ {terms}" for terms in MODELS]
    code = f"sapply(list({', '.join(formulas)}), function(f) sigma(lm(f, d)))"
    for formula, sigma in zip(formulas, from_r("names-formulas", code, [frame]), strict=True):
        facts = run_on_files(files, "regress", formula=formula).facts
        assert facts["residual_deviation"] == pytest.approx(sigma, rel=1e-9), formula


@pytest.mark.parametrize(
    "text", ["as.Date(x)", "as.Date(word)", "end - as.Date('soon')", "factor(x, 0:1, 0:1, 1)"]
)
def test_what_would_mean_something_else_in_r_is_refused(file, text):
    with pytest.raises(Invalid, match=r"needs (a )?date|exclude"):
        snap(file, derive={"v": text})
