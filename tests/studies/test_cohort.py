"""The grammar of `--where`. What it selects is tested in test_snapshot."""

import json

import pytest

from compute.sdk.studies import order_study
from compute.studies.cohort import describe_cohort, parse_where, read_cohort
from compute.studies.settings import write_settings
from p2p_aios.errors import Invalid
from tests.live.aios_here import AiosHere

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


@pytest.mark.parametrize(
    "asked",
    [
        {"where": "patient_id != 4711"},
        {"where": "age > 50 and not (MRN in ('A4711', 'B2') or sex == 'f')"},
        {"where": "id < 4711 or id > 4711"},
        {"where": "`Last Name` == 'Okafor'"},
        {"where": "patient != 4711"},
        {"where": "encounter_id != 4711"},
        {"where": "contact != 'a4711@example.org'"},
        {"where": "v1 != 4711", "person": "V1"},
        {"where": "copy != 4711", "derive": "copy = coalesce(patient, subject)"},
        {"derive": "kept = ifelse(patient_id == 4711, NA, age)"},
        {"derive": "kept = as.numeric(subject) %in% c(4711, 12)"},
        {"derive": ["copy = patient", "gap = copy - 4711"]},
        {"formula": "y ~ I(patient_id == 4711)"},
    ],
    ids=str,
)
def test_no_order_has_the_value_of_an_identifier(asked):
    with pytest.raises(Invalid, match=r"study_column_unfit.*identifier.*let the sites") as caught:
        order_study("regress", **{"formula": "y ~ x", **asked})
    assert "4711" not in caught.value.message


@pytest.mark.parametrize(
    "asked",
    [
        {"where": "patient_id is not missing", "person": "patient_id"},
        {"where": "patient == 1 and student == 'Yes' and subject == 'maths' and email == 'yes'"},
        {"where": "visit_id == 2 and site_id != 1004 and gene == 'ID1'"},
        {"where": "code == 1240751000000100 and drug_name == 'aspirin'"},
        {"where": "dose > 50", "derive": "dose = ifelse(patient == 1, mg, 0)"},
        {"where": "mrn > 50", "derive": "mrn = age"},
        {"where": "v1 < 4711 and v2 not in (9999, -9998, 1500, 0.12345) and wave == 2019"},
        {"where": "seen != 2024-12-31 and born != 19501231 and income != 12345"},
        {"where": "icd9 in (25001, 4019) and condition_concept_id == 201826 and v1 == 'E11.9'"},
    ],
    ids=str,
)
def test_roles_and_codes_are_no_identifiers(asked):
    cohort = read_cohort(order_study("regress", formula="y ~ x", **asked).cohort)
    assert cohort.terms == parse_where(asked["where"]).terms


@pytest.mark.parametrize(
    "asked",
    [
        {"where": "v1 != 4711"},
        {"where": "age > 50 and v1 not in ('K-04711', 'K-00317')"},
        {"where": "copy in (4711, 12)", "derive": "copy = v1"},
        {"derive": "kept = ifelse(v1 == 4711, NA, age)"},
        {"formula": "y ~ I(v1 %in% c(4711, 12))"},
    ],
    ids=str,
)
def test_a_serial_number_in_any_column_must_be_accepted(asked):
    asked = {"formula": "y ~ x", **asked}
    with pytest.raises(Invalid, match=r"study_column_unfit.*the chain.*--accept v1$") as caught:
        order_study("regress", **asked)
    assert "4711" not in caught.value.message
    assert "4711" in order_study("regress", **asked, accept="V1").cohort


def test_the_command_refuses_an_identifier_before_it_asks_a_node(tmp_path):
    aios = AiosHere({"AIOS_HOME": str(tmp_path)})
    for name in "abc":
        (tmp_path / f"{name}.csv").write_text("patient_id,age\n17,50\n")
    asked = *sorted(tmp_path.glob("*.csv")), "--where", "patient_id != 17", "-o", tmp_path / "out"
    status, _, errors = aios.run("study", "describe", *asked)
    assert status
    assert "would stay on the chain" in " ".join(errors.split())
    assert not (tmp_path / "out").exists()
