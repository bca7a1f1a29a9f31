"""Formulas give the columns that patsy gives, or a clear refusal."""

import random

import numpy as np
import pandas as pd
import patsy
import pytest

from compute.studies.regression.formula import parse_factor, parse_formula, parse_terms
from compute.studies.regression.terms import Factor, code_terms, columns_of
from p2p_aios.errors import Invalid


def test_random_formulas_have_the_columns_of_patsy():
    rng = random.Random(0)
    frame = pd.DataFrame({"a": [*"pqr"], "b": [1, 2, 3], "c": [*"uvv"], "x": np.ones(3), "z": 2.0})
    atoms = ["a", "C(b,Treatment(reference=2))", "C(c, Treatment('v'))", "I(x**2)", "np.log(z)"]
    levels = {
        factor: sorted(set(map(str, frame[factor.column])))
        for factor in map(parse_factor, atoms[:3])
    }

    def draw(depth):
        if not depth or rng.random() < 0.2:
            return rng.choice(atoms)
        return rng.choice(["{}", "({})"]).format(
            draw(depth - 1) + rng.choice("+::*") + draw(depth - 1)
        )

    for _ in range(60):
        text = draw(3) + rng.choice(["", " - 1", " + 0", " + a - a"])
        model = parse_formula("y ~ " + text)
        names = [column.name for column in code_terms(model.terms, levels, model.has_intercept)]
        expected = patsy.dmatrix(text, frame).design_info.column_names
        assert ["Intercept"] * model.has_intercept + names == expected, text


def test_odd_names_are_columns():
    terms = parse_terms("ph.ecog + log(`a ~ {b}`) + Q('c-d') + größe + 1st + C + offset + `2`")
    assert columns_of(terms) == ("ph.ecog", "a ~ {b}", "c-d", "größe", "1st", "C", "offset", "2")
    assert parse_factor("years at risk") == Factor("years at risk")


@pytest.mark.parametrize(
    "right",
    ["", "a +", "a b", "(a", "a)", "a ~ b", "`a", "2", ".", "a**2", "a/b", "sin(a)", "I(a +)",
     "I()", "I(a, b)", "log(a", "(a)^2", "(a + b)^0", "ns(a)", "ns(a, 2.5)", "ns(a, 11)",
     "ns(a, 3, df=3)", "ns(a, knots=c(1, 1))", "ns(a, knots=1e999)", "ns(a, 3, intercept=TRUE)",
     "wt-loss", "a:offset(t)", "(1|site)", "__import__('os')", "(" * 5000],
    ids=lambda text: text[:20],
)  # fmt: skip
def test_a_bad_formula_is_refused(right):
    with pytest.raises(Invalid) as refusal:
        parse_formula("y ~ " + right)
    assert refusal.value.code == "formula_malformed"


@pytest.mark.parametrize("sign", "+*:")
def test_a_formula_cannot_expand_without_bound(sign):
    with pytest.raises(Invalid) as refusal:
        parse_terms(sign.join(f"(a{n} + b{n})" for n in range(500)))
    assert refusal.value.code == "study_too_large"


def test_the_spellings_of_r_give_the_same_terms():
    terms = parse_terms("factor(a) * as.factor( b ) + I(x^2) + I(x ^ 3) + factor")
    assert terms == parse_terms("C(a) * C(b) + I(x**2) + I(x**3) + `factor`")


@pytest.mark.parametrize(
    ("right", "advice"),
    [("age^2", "I(x^2)"), (".", "name each term"), ("a/b", "a + a:b"),
     ("relevel(g, ref=2)", "level in quotes"), ("poly(x, 2)", "x + I(x^2)"),
     ("a + (1 | site)", "only the formula of regress"), ("(1 + a | site)", "random slopes"),
     ("(a || site)", "random slopes"), ("(1 | site/ward)", "further levels"),
     ("strata(g)", "only a Cox model"), ("mi(a)", "imputation"), ("mice::mice(a)", "imputation"),
     ("splines::bs(a, 4)", "ns(x, df = 3)"), ("cluster(id)", "--person")],
)  # fmt: skip
def test_other_forms_of_r_get_their_own_advice(right, advice):
    with pytest.raises(Invalid) as refusal:
        parse_terms(right)
    assert advice in refusal.value.message


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ('relevel(g, ref="b")', "C(g, Treatment('b'))"),
        ("relevel(factor(`a, b`), '2')", "C(`a, b`, Treatment(2))"),
        ("(a + b + c)^2 - a:c", "a + b + c + a:b + b:c"),
        ("splines::ns(x, 3)", "ns(x, df=3)"),
        ("I(a) + I(a>1):I((a - b) / 2)", "a + `I(a>1)`:`I((a - b) / 2)`"),
        ("log(x + 1) + factor(g == ')')", "log(`I(x + 1)`) + C(`I(g == ')')`)"),
        ("cut(x, c(0, 5, Inf)) + ns(log(x), 2)", "`I(cut(x, c(0, 5, Inf)))` + ns(`I(log(x))`, 2)"),
    ],
)
def test_calls_of_r_become_plain_factors(written, meant):
    assert parse_terms(written) == parse_terms(meant)


def test_an_outcome_can_be_an_expression_but_a_name_with_brackets_stays_one():
    assert parse_formula("I(weight < 2500) ~ a").outcome == Factor("I(weight < 2500)")
    assert parse_factor("time(years)") == Factor("time(years)")
