"""Requests, decisions, standing rules and fingerprints, through the owner's commands."""

import io
import json
import sys
from dataclasses import replace

import pytest

from compute.contributor.approval.desk import RequestDesk, RequestState
from compute.contributor.approval.fingerprints import fingerprint_of_key
from compute.contributor.approval.parties import fingerprint_of
from compute.contributor.approval.request import RequestParty, SiteRequest, UsedData
from compute.contributor.approval.standing import StandingRule
from compute.contributor.enrolment import PIN
from compute.contributor.log.store import SiteLog
from p2p_aios.cli.main import main
from p2p_aios.crypto.keys import format_address, parse_address
from p2p_aios.types.privacy import Guarantee
from p2p_aios.types.sites import DescribeSite, OfferedTable
from tests.live.aios_here import AiosHere

WAITING, APPROVED, REJECTED = RequestState
EAST, NORTH, WEST, UNI, OTHER = (
    RequestParty(bytes([n]) * 20, name)
    for n, name in enumerate(("East", "North", "West", "University", "Other"))
)
DATA = UsedData("patients", bytes(32), ("age", "Sex"), 100)
WHO = bytes(32), EAST.address, b"w" * 32, "train", UNI, "a trial", (EAST, NORTH, WEST)
REQUEST = SiteRequest(
    *WHO, DATA, "a model", "sums", "all", True, Guarantee(10**9), (OTHER.address,)
)
SHORTER, NEXT = replace(REQUEST, data=replace(DATA, rows=99)), replace(REQUEST, work=b"n" * 32)
ID, WORK = REQUEST.digest.hex()[:12], REQUEST.work.hex()
HEARD = "04106 04387 20376 27639 47622 05629 14685 37467"


@pytest.fixture
def desk(tmp_path):
    (tmp_path / PIN).touch()
    desk = RequestDesk(tmp_path)
    desk.give_partners([NORTH.address, WEST.address])
    assert desk.consider(REQUEST) is WAITING
    return desk


@pytest.fixture
def aios(tmp_path):
    return lambda *words: "".join(AiosHere({}).run("worker", *words, "--folder", tmp_path)[1:])


def test_an_approval_binds_the_request_that_was_read(desk, aios):
    desk.consider(SHORTER)
    assert "unknown_site_request" in aios("approve", ID)
    assert "request_changed" in aios("approve", WORK)
    assert SHORTER.digest.hex()[:12] in aios("requests")
    assert "by user" in aios("approve", WORK)
    assert [desk.consider(SHORTER), desk.consider(REQUEST)] == [APPROVED, WAITING]
    assert "request_settled" in aios("approve", SHORTER.digest.hex())


def test_a_withdrawal_is_final_and_all_is_kept(desk, aios):
    aios("approve", ID)
    assert desk.may_release(REQUEST.work)
    assert "withdraw" in aios("reject", ID)
    aios("withdraw", ID)
    assert (desk.consider(SHORTER), desk.may_release(REQUEST.work)) == (REJECTED, False)
    desk.consider(NEXT)
    desk.close(NEXT.work)
    assert "no request waits" in aios("requests")
    assert all(word in aios("requests", "--all") for word in ("approved", "withdrawn", "lapsed"))


def test_a_purpose_forges_no_line(desk, aios):
    desk.consider(replace(REQUEST, purpose="x\nrows 0\x1b[2J" + (" " * 70 + "rows 0") * 12))
    shown = aios("requests")
    assert (shown.count("\nrows"), "\x1b" in shown, "aios1" in shown) == (1, False, False)


def test_the_fingerprint_covers_chain_keys_and_names_in_any_order():
    assert fingerprint_of(bytes(32), (WEST, EAST, NORTH)) == HEARD
    assert fingerprint_of(b"c" * 32, REQUEST.sites) != HEARD
    for false in (replace(WEST, name="South"), replace(OTHER, name="West")):
        assert fingerprint_of(bytes(32), (EAST, NORTH, false)) != HEARD


def test_partners_are_confirmed_once_and_new_keys_are_named(desk, aios):
    desk.give_partners([])
    aios("allow", "--policy", format_address(OTHER.address))
    assert desk.consider(REQUEST) is WAITING
    assert "partners_unconfirmed" in aios("approve", ID)
    for wrong in ("", HEARD[:-1], HEARD[::-1]):
        assert "fingerprint_differs" in aios("approve", ID, "--fingerprint", wrong)
    aios("approve", ID, "--fingerprint", HEARD.replace(" ", "-"))
    assert desk.consider(NEXT) is APPROVED
    assert HEARD in aios("requests", NEXT.work.hex())
    for changed in (
        replace(NEXT, sites=(EAST, NORTH, replace(OTHER, name="West"))),
        replace(NEXT, submitter=replace(OTHER, name="university")),
    ):
        assert desk.consider(changed) is WAITING
        assert "NEW KEY" in aios("requests")


@pytest.mark.parametrize(("typed", "state"), [("yes", APPROVED), ("", WAITING)])
def test_a_person_is_asked_at_the_terminal(desk, tmp_path, monkeypatch, capsys, typed, state):
    desk.give_partners([])
    monkeypatch.setattr(sys, "stdin", io.StringIO(typed))
    for stream in (sys.stdin, sys.stdout):
        monkeypatch.setattr(stream, "isatty", lambda: True)
    main(["worker", "approve", ID, "--folder", str(tmp_path)])
    assert HEARD in capsys.readouterr().err
    assert desk.consider(REQUEST) is state


def test_a_rule_approves_only_what_meets_all_its_conditions(desk, aios):
    line = "allow --kind train --table patients --column age --column sex --masked --epsilon 1"
    who = "--submitter", format_address(UNI.address), "--policy", format_address(OTHER.address)
    rule = aios(*line.split(), *who).split()[0]
    for change in (
        {"submitter": replace(OTHER, name="University")},
        {"kind": "describe"},
        {"data": replace(DATA, table="labs")},
        {"data": replace(DATA, columns=("age", "name"))},
        {"is_masked": False},
        {"guarantee": None},
        {"guarantee": Guarantee(10**9 + 1)},
        {"guarantee": Guarantee(10**9, 10**16)},
        {"policies": ()},
        {"concerns": "few rows differ"},
    ):
        assert desk.consider(replace(REQUEST, **change)) is WAITING, change
    assert desk.consider(REQUEST) is APPROVED
    assert f"by rule {rule}" in aios("requests", ID)
    assert "no standing rule" in aios("rules", "--remove", rule)
    assert "unknown_standing_rule" in aios("rules", "--remove", rule)
    assert desk.consider(NEXT) is WAITING
    aios("allow", "--submitter", "university")
    assert desk.consider(NEXT) is APPROVED


def test_bad_input_and_damaged_files_approve_nothing(desk, aios, tmp_path):
    assert "--submitter or --policy" in aios("allow")
    for bad in (
        ("--kind", "tran"),
        ("--epsilon", "nan"),
        ("--table", "\udcff"),
    ):
        assert "error [" in aios("allow", "--submitter", format_address(UNI.address), *bad)
    assert desk.rules() == ()
    assert "unknown_site_request" in aios("approve", "")
    (tmp_path / "requests" / WORK).write_bytes(b"")
    assert "requests_damaged" in aios("approve", ID)


def test_a_node_cannot_lead_a_rule_to_a_member_with_another_name():
    names = {"": True, "university": True, "University (researcher)": True, "Other": False}
    for name, is_covered in names.items():
        assert StandingRule((replace(UNI, name=name),)).covers(REQUEST) == is_covered


@pytest.mark.usefixtures("desk")
def test_a_rule_warns_of_names_that_the_site_does_not_list(aios, tmp_path):
    description = DescribeSite((OfferedTable("labs", ("age", "BMI (kg)")),), True)
    SiteLog(tmp_path, EAST.address).record_action(description, b"")
    allow = "allow", "--submitter", format_address(UNI.address)
    assert "mistyped" not in aios(*allow, "--table=labs", "--column=Age", "--column=BMI (kg)")
    assert aios(*allow, "--table=lab", "--column=agee").count("mistyped") == 2


def test_a_rule_can_be_limited_to_listed_cohorts(desk, aios):
    study = replace(REQUEST, kind="regress")
    listed = "--cohort", "All  rows", "--cohort", 'age>=65 AND sex = "f"'
    said = aios("allow", "--submitter", format_address(UNI.address), *listed)
    assert "cohorts: [all rows], [age >= 65 and sex == 'f']" in said
    assert ("any cohort" in said, "any number of studies" in said) == (False, True)
    for work, cohort, state in (
        (b"a", "all rows", APPROVED),
        (b"b", "age >= 65 and sex == 'f'", APPROVED),
        (b"c", "age >= 65 and sex == 'f' or age == 31", WAITING),
        (b"d", "age >= 65", WAITING),
    ):
        assert desk.consider(replace(study, work=work * 32, cohort=cohort)) is state


def test_a_rule_approves_no_more_than_its_uses(desk, aios):
    allow = "allow", "--submitter", format_address(UNI.address), "--uses", "2"
    rule = aios(*allow).split()[0]
    third = replace(REQUEST, work=b"3" * 32)
    assert [desk.consider(it) for it in (REQUEST, REQUEST, NEXT)] == [APPROVED] * 3
    assert desk.consider(SHORTER) is APPROVED, "the same task with a changed table"
    assert desk.consider(third) is WAITING
    assert "Used: 2 of 2." in aios(*allow), "a script that runs again renews nothing"
    assert desk.consider(third) is WAITING
    aios("rules", "--remove", rule)
    assert "Used: 0 of 2." in aios(*allow)
    assert desk.consider(third) is APPROVED


@pytest.mark.parametrize(
    ("limits", "risks"),
    [
        ((), 2),
        (("--kind", "regress", "--kind", "train"), 2),
        (("--cohort", "all rows", "--uses", "9"), 0),
        (("--kind", "train"), 0),
        (("--epsilon", "1"), 0),
    ],
)
@pytest.mark.usefixtures("desk")
def test_a_rule_without_limits_says_what_it_allows(aios, limits, risks):
    added = aios("allow", "--submitter", format_address(UNI.address), *limits)
    assert added.count("It allows any") == aios("rules").count("It allows any") == risks


@pytest.mark.parametrize(
    "bad", [("--cohort", "all"), ("--cohort", "age >"), ("--cohort", ""), ("--uses", "0")]
)
def test_a_bad_limit_adds_no_rule(desk, aios, bad):
    said = aios("allow", "--submitter", format_address(UNI.address), *bad)
    assert ("error [" in said, bad[0] in said, desk.rules()) == (True, True, ())


def test_a_researcher_is_marked_until_the_owner_has_compared_a_fingerprint(desk, aios, tmp_path):
    researcher = AiosHere({"AIOS_HOME": str(tmp_path / "researcher")})
    researcher.run("key", "new", "default", "--no-passphrase")
    own = json.loads(researcher.run("--json", "key", "show")[1])
    true = replace(REQUEST, submitter=RequestParty(parse_address(own["address"]), "University"))
    heard = "--submitter-fingerprint", own["fingerprint"]

    assert "NOT CONFIRMED" in aios("requests"), "one that the founder has invented"
    assert "fingerprint_differs" in aios("approve", ID, *heard)
    assert desk.consider(REQUEST) is WAITING
    assert "NOT CONFIRMED" in aios("approve", ID), "an approval alone confirms nobody"
    assert "have not confirmed University" in aios("allow", "--submitter", "University")

    desk.consider(true)
    assert own["fingerprint"] in " ".join(aios("requests").split())
    assert "NOT CONFIRMED" not in aios("approve", true.digest.hex(), *heard)
    assert desk.known().is_confirmed(replace(true, work=NEXT.work))
    assert not desk.known().is_confirmed(REQUEST)
    assert "have not confirmed" not in aios("allow", "--submitter", "University")


def test_a_researcher_can_be_confirmed_after_the_study(desk, aios):
    aios("approve", ID)
    desk.close(REQUEST.work)
    assert "has 40 digits" in aios("approve", ID, "--submitter-fingerprint", "12345")
    said = aios("approve", ID, "--submitter-fingerprint", fingerprint_of_key(UNI.address))
    assert ("NOT CONFIRMED" in said, desk.known().is_confirmed(NEXT)) == (False, True)
    assert len(desk.latest(REQUEST.work).decisions) == 1


def test_a_partner_that_submits_is_confirmed_already(desk):
    assert desk.known().is_confirmed(replace(REQUEST, submitter=NORTH))
