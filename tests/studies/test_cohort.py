"""The grammar of `--where`. What it selects is tested in test_snapshot."""

import json

import pytest

from compute.studies.cohort import describe_cohort, parse_where, read_cohort
from compute.studies.settings import write_settings
from p2p_aios.errors import Invalid

EXAMPLE = "age >= 50 and (sex == 'f' or stage in (2, 3)) and chol is not missing"


@pytest.mark.parametrize(
    ("text", "plain"),
    [
        (EXAMPLE, EXAMPLE),
        (
            "ph.ecog=1 OR größe<-1.5e2 AND b IS NULL",
            "ph.ecog == 1 or (größe < -1.5e2 and b is missing)",
        ),
        (
            'not (`a ``b`<>"it\'s" or `in` in [true])',
            "not (not `a ``b` == 'it''s' or `in` == true)",
        ),
        (
            "seen>=2024-02-29 and notes not in (4, '4a')",
            "seen >= '2024-02-29' and not notes in ('4', '4a')",
        ),
    ],
)
def test_a_condition_travels_as_data_and_can_be_read_again(text, plain):
    cohort = read_cohort(write_settings(parse_where(text)))
    assert describe_cohort(cohort) == plain
    assert parse_where(plain) == cohort


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("sex == f", "'f' at character 8.*in quotes"),
        ("sex == 'f", "in quotes"),
        ("sex == ''", "is missing"),
        ("age >", "ends"),
        ("age > 'old'", "a number, or a date"),
        ("age > 1e999", "a number"),
        ("seen > 2023-02-29", "a date"),
        ("seen > 01/02/2024", "the end"),
        ("blood pressure > 1", "backticks"),
        ("a > 1 & b > 2", "`and`"),
        ("(a > 1", r"`\)`"),
        ("1 < a", "a column"),
        ("abs(a) > 1", "`in`"),
        pytest.param("(" * 999, "levels", id="deep"),
        pytest.param(" or ".join(["a=1"] * 999), "too long", id="long"),
    ],
)
def test_errors_say_where_and_what(text, why):
    with pytest.raises(Invalid, match=f"where_malformed.*{why}"):
        parse_where(text)


@pytest.mark.parametrize("operators", ["not", "missing and", "missing missing", "<", "like"])
def test_sites_refuse_terms_that_form_no_condition(operators):
    rest = {"column": "a", "values": [], "is_numeric": False}
    terms = [{"operator": operator, **rest} for operator in operators.split()]
    with pytest.raises(Invalid, match=r"study_malformed.*no condition"):
        read_cohort(json.dumps({"terms": terms}))
