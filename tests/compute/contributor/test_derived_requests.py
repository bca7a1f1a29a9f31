"""A request shows each derived column, and a rule approves only those that it lists."""

from dataclasses import replace

import pytest

from compute.contributor.approval.definitions import list_allowed
from compute.contributor.approval.wording import describe_filed
from compute.contributor.owner.rules import add_rule
from compute.contributor.signatures import SignedOrder
from compute.contributor.studies.part import SitePart
from compute.studies.derived.parsing import parse_definition
from compute.studies.wording import describe_request
from p2p_aios.crypto.keys import format_address
from p2p_aios.types.studies import StudyStatus
from p2p_aios.units import ZERO_HASH
from tests.compute.contributor.clinics import (
    ALL,
    ASKER,
    CIRCLE,
    NAMES,
    UNLIMITED,
    ask,
    draft_study,
    open_site,
    open_sites,
    patients,
)
from tests.compute.contributor.test_false_studies import (
    TRUE,
    clinics,  # noqa: F401
    hurry,  # noqa: F401
)
from tests.live.aios_here import AiosHere

OLD = "old = age >= 65"
SAID = f"old is 1 if age is at least 65, otherwise 0. It is made from age by [{OLD}]."


def submit(site, kind="describe", where=None, **options):
    """Whether the site agrees at once, and its request."""
    part = SitePart(
        site, SignedOrder(ZERO_HASH, ASKER.address, draft_study(kind, where, **options))
    )
    part.begin()
    agrees = part.agree(0)
    if part.needs_circle:
        part.circle = CIRCLE
        agrees = part.agree(0)
    return agrees, site.desk.latest(ZERO_HASH)


@pytest.fixture
def site(tmp_path):
    return open_site(tmp_path, NAMES[0], patients(0), rule=None)


def test_a_request_has_a_line_for_each_column_with_its_sources(site):
    asked = {"derive": [OLD, "frail = old and bmi < 24"], "formula": "cd4 ~ frail"}
    lines = describe_filed(submit(site, "regress", **asked)[1], site.desk.known())
    first, second = (text for label, text in lines if label == "derived")
    assert first == SAID
    assert "made from age, bmi by" in second
    assert (dict(lines)["columns"], dict(lines)["cohort"]) == ("age, cd4, bmi", "all rows")
    assert "has defined columns" in dict(lines)["who sees it"]
    assert "has chosen the cohort" not in dict(lines)["who sees it"]
    shown = describe_request(draft_study("regress", **asked))
    assert (shown["derived"], shown["columns_read"]) == (f"{first} {second}", "cd4, age, bmi")


@pytest.mark.parametrize(
    ("listed", "asked", "is_approved"),
    [
        ([], [OLD], False),
        ([], ["label(age) = 'Age'"], True),
        ([OLD], [], True),
        ([OLD], ["senior=(AGE>=65.0)"], True),
        ([OLD], ["old = age >= 66"], False),
        ([OLD], [OLD, "thin = bmi < 22"], False),
        (["a = age / 10", "b = a > 3"], ["b = age / 10 > 3"], True),
        (["a = age / 10", "b = a > 3", "c = bmi / 10"], ["a = bmi / 10", "b = a > 3"], False),
    ],
)
def test_a_rule_goes_by_the_definition(site, listed, asked, is_approved):
    add_rule(site.folder, UNLIMITED, listed)
    agrees, filed = submit(site, derive=asked)
    assert (agrees, filed.request.concerns) == (is_approved, "")


def test_the_digest_in_a_stored_rule_keeps_its_meaning():
    (allowed,) = list_allowed([parse_definition(OLD)])
    assert allowed.digest.hex().startswith("5112df774c3e1706")


@pytest.mark.parametrize(("asked", "is_approved"), [(OLD, True), ("old = bmi < 22", False)])
def test_swapped_names_do_not_change_a_listed_cohort(site, asked, is_approved):
    add_rule(site.folder, replace(UNLIMITED, cohorts=("old == 1",)), [OLD, "thin = bmi < 22"])
    assert submit(site, where="old == 1", derive=asked)[0] == is_approved


@pytest.mark.parametrize(("column", "is_approved"), [("age", True), ("old", False)])
def test_the_columns_of_a_rule_are_the_sources(site, column, is_approved):
    add_rule(site.folder, replace(UNLIMITED, columns=(column,)), [OLD])
    assert submit(site, derive=OLD, columns=["old"])[0] == is_approved


@pytest.mark.parametrize("is_column", [False, True])
def test_an_expression_as_a_time_needs_a_rule_unless_it_names_a_column(tmp_path, is_column):
    frame = patients(0).assign(**{"cd4 - age" if is_column else "other": range(1, 601)})
    site = open_site(tmp_path, NAMES[0], frame)
    assert submit(site, "survival", time="cd4 - age", event="hiv")[0] == is_column


@pytest.mark.parametrize("approves_all", [False, True])
def test_consent_to_a_kind_covers_no_derived_column(tmp_path, approves_all):
    studies = replace(ALL, approves_all=approves_all)
    site = open_site(tmp_path, NAMES[0], patients(0), None, studies, needs_approval=False)
    assert submit(site, derive=OLD)[0] == approves_all
    add_rule(site.folder, UNLIMITED, [OLD])
    assert submit(site, derive=OLD)[0]


def test_the_owner_lists_a_column_and_the_study_runs(tmp_path):
    sites = open_sites(tmp_path, map(patients, range(3)), rule=None)
    for site in sites:
        allow = (
            "worker",
            "allow",
            "--folder",
            site.folder,
            "--submitter",
            format_address(ASKER.address),
        )
        assert AiosHere({}).run(*allow, "--derive", "age >= 65")[0]
        assert not site.desk.rules()
        assert f"derived columns: [{OLD}]" in AiosHere({}).run(*allow, "--derive", "old=age>=65")[1]
    assert ask(sites, "regress", derive=OLD, formula="cd4 ~ old").result.facts["rows"] == 1800


@pytest.mark.slow
async def test_on_a_chain_the_request_and_the_log_show_the_column(clinics):  # noqa: F811
    def run(*words):
        return " ".join(AiosHere({}).run("worker", *words, "--folder", clinics.folder)[1].split())

    id = await clinics.submit(TRUE, derive="half = x / 2")
    filed = await clinics.rig.until(lambda: clinics.desk.latest(id))
    assert "derived half is x divided by 2. It is made from x" in run("requests")
    run("approve", filed.id)
    assert await clinics.ending(id) is StudyStatus.DONE
    assert "half is x divided by 2. It is made from x" in run("log", id.hex())


COX = {"time": "cd4", "event": "hiv", "by": "sex"}
LINEAR = {"formula": "cd4 ~ sex"}


@pytest.mark.parametrize(
    ("kind", "options", "said", "is_approved"),
    [
        ("describe", {"columns": ["cd4"], "by": "sex", "tests": True}, "between the groups", True),
        ("regress", {**LINEAR, "meta": True}, "each site's own fit: yes", False),  # too few sites
        ("regress", {"formula": "cd4 ~ sex + (1 | site)"}, "intercept for each site", True),
        ("regress", {**LINEAR, "propensity": "sex ~ age"}, "model: sex ~ age", False),
        ("regress", {**LINEAR, "propensity": "sex ~ I(hiv / 2)"}, "sex ~ I(hiv", False),
        ("regress", {**LINEAR, "person": "zip"}, "errors: yes; person: zip", False),
        ("survival", {**COX, "propensity": "sex ~ age"}, "model: sex ~ age", False),
        ("survival", {**COX, "adjust": "strata(parity)"}, "strata: parity", False),
        ("survival", {**COX, "start": "age"}, "start: age", False),
    ],
)
def test_a_request_and_a_rule_see_each_part_of_a_model(site, kind, options, said, is_approved):
    add_rule(site.folder, replace(UNLIMITED, columns=("cd4", "hiv", "sex")))
    agrees, filed = submit(site, kind, **options)
    assert said in filed.request.question
    assert agrees == is_approved


@pytest.mark.parametrize(("kind", "options"), [("regress", LINEAR), ("survival", COX)])
def test_the_knots_of_a_propensity_model_are_checked(tmp_path, kind, options):
    frame = patients(0)
    frame.loc[0, "age"] = 83
    site, model = open_site(tmp_path, NAMES[0], frame), "sex ~ ns(age, knots = c(50, 82))"
    assert "knots for 'age'" in submit(site, kind, propensity=model, **options)[1].request.concerns


def test_an_identifier_serves_as_the_person_and_stays_at_home(tmp_path):
    ids = [f"patient-{row // 2}" for row in range(600)]
    sites = open_sites(tmp_path, (patients(seed).assign(patient_id=ids) for seed in range(3)))
    result = ask(sites, "regress", person="patient_id", **LINEAR).result
    assert result.facts["rows"] == 1800
    assert "patient-" not in repr(result)
