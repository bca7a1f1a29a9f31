"""What the owner of a site reads about a training, and what the site keeps of it."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from compute.contributor.approval.limits import check_limits
from compute.contributor.approval.request import RequestParty, UsedData
from compute.contributor.approval.standing import StandingRule
from compute.contributor.studies.asking import word_study
from compute.contributor.studies.consent import StudyConsent
from compute.contributor.studies.journal import StudyJournal
from compute.contributor.studies.part import KeptAnswer
from compute.sdk.studies import choose_kind, order_study
from compute.studies.registry import KINDS
from compute.studies.rules import PERMISSIONS, DisclosureRules
from p2p_aios.codec.cid import cid_of
from p2p_aios.types.privacy import Guarantee
from p2p_aios.types.studies import MESSAGE_BYTES_MAX, AnswerStep
from p2p_aios.units import FIXED_ONE, ZERO_HASH
from tests.ledger.studies.sites import request
from tests.rpc.world import ALICE, BOB
from tests.sources import ROOT

USUAL, WILLING = DisclosureRules(), DisclosureRules(**dict.fromkeys(PERMISSIONS, True))


def request_of(rules, **options):
    kind, options = choose_kind("train", options)
    order = order_study(kind, label="y", **options)
    spec = replace(request([ALICE, BOB]), kind=order.kind, settings=order.settings, cohort="")
    site = SimpleNamespace(chain_id=ZERO_HASH, key=BOB, studies=StudyConsent(rules=rules))
    submitter = RequestParty(ALICE.address, "University")
    circle = SimpleNamespace(submitter=submitter, sites=(), standing="", audience="everybody")
    return word_study(site, ZERO_HASH, spec, circle, UsedData("rows", ZERO_HASH, (), 9), "")


@pytest.mark.parametrize(
    ("rules", "options", "said", "unsaid"),
    [
        (WILLING, {}, "single rows, labels included, to the other sites", "published"),
        (WILLING, {"model": "linear"}, "wide linear model", "histograms"),
        (WILLING, {"publish": True}, "may be published", "no record"),
        (WILLING, {"model": "trees"}, "more categories than --max-levels", "wide"),
        (USUAL, {"model": "linear"}, "can often read the label", "--max-levels"),
        (USUAL, {}, "needs --allow-trees", "single rows"),
        (USUAL, {"publish": True}, "ends without --allow-publishing", "may be published"),
    ],
)
def test_a_request_says_what_a_training_discloses(rules, options, said, unsaid):
    asked = request_of(rules, **options)
    assert said in asked.leaves
    assert unsaid not in asked.leaves
    assert "The submitter and all sites get the model" in asked.leaves
    assert "Settings(" not in asked.question


def test_a_request_with_an_epsilon_states_it_in_place_of_exact_sums():
    asked = request_of(WILLING, epsilon=1, schema={"y": [0, 1], "x": {"min": 0, "max": 9}})
    assert "ε = 1 at δ = 1e-06 for a row" in asked.leaves
    assert "exact" not in (asked.question + asked.leaves + asked.readers).lower()
    rule = StandingRule(weakest=Guarantee(FIXED_ONE))
    assert rule.covers(asked)
    assert not rule.covers(request_of(WILLING))


def test_a_rule_for_learning_tasks_approves_no_study():
    assert not StandingRule(kinds=("train",)).covers(request_of(USUAL))
    assert StandingRule(kinds=("study-train",)).covers(request_of(USUAL))


@pytest.mark.parametrize(
    ("page", "option"), [("approve.md", "--kind NAME"), ("join.md", "--allow-study KIND")]
)
def test_the_manual_names_every_kind_that_an_owner_can_allow(page, option):
    lines = (ROOT / "docs/sites" / page).read_text().splitlines()
    (row,) = (line for line in lines if line.startswith(f"| `{option}` |"))
    assert [kind.name for kind in KINDS if f"`{kind.name}`" not in row] == []


def test_an_owner_can_add_permissions_at_the_next_start(tmp_path):
    check_limits(tmp_path, [], USUAL).keep(tmp_path)
    assert check_limits(tmp_path, [], WILLING).rules == USUAL


def test_the_largest_answer_outlives_a_restart(tmp_path):
    journal, message = StudyJournal(tmp_path, ZERO_HASH), bytes(MESSAGE_BYTES_MAX)
    journal.create()
    answer = KeptAnswer(AnswerStep(ZERO_HASH, 1, ZERO_HASH, cid_of(message)), message)
    journal.write("answer-1", answer)
    assert StudyJournal(tmp_path, ZERO_HASH).read("answer-1", KeptAnswer) == answer
