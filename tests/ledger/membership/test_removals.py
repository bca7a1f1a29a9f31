"""Nobody undoes a removal alone, or gains weight or a name through guests."""

from dataclasses import replace

import pytest

from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.learning.records import TASKS
from p2p_aios.ledger.membership import (
    chapter_2,
    records,
)
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import STUDIES
from p2p_aios.types import membership
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.membership import NameMember
from p2p_aios.types.registry import BackValidator, RetireValidator
from p2p_aios.types.sites import DescribeSite
from p2p_aios.types.studies import LeaveNote, NotePurpose, RoundTerms, StepRole, StudyStatus
from tests.ledger.membership.test_membership import new_world, vote
from tests.ledger.membership.test_private import (
    AUDITOR,
    GUEST,
    NORTH,
    SITE,
    WEST,
    Clinics,
    with_sites,
)
from tests.ledger.registry.test_backing import earn
from tests.ledger.studies.sites import answer, join, request
from tests.ledger.world import (
    ALICE,
    BOB,
    PARAMS,
    VALIDATORS,
    WORKERS,
    make_task,
)


def test_a_removed_key_cannot_keep_its_power_by_returning_in_the_same_block():
    world = Clinics()
    world.join(GUEST, "Lake", SITE)
    earn(world, GUEST, 10**9)
    back = world.acceptance(GUEST, world.invite("Hill", SITE, seats=[3]))
    votes = [(it, membership.DecideMembership((GUEST.address,), False)) for it in VALIDATORS[:3]]
    assert world.do(*votes, (GUEST, back))[-1] == "invitation_pending"
    world.last_id(GUEST, back)
    assert world.power(GUEST).own == 0


def test_one_founder_cannot_give_a_removed_validator_its_seat_back():
    world = Clinics(is_private=False)
    world.remove(WEST)
    assert world.accept_as(WEST, world.invite("West", AUDITOR, seats=[0])) == "validator_key_used"


def test_the_guests_of_one_founder_cannot_add_to_its_weight():
    world = Clinics(is_private=False)
    world.join(BOB, "Lake", SITE)
    assert world.do((BOB, BackValidator(NORTH.address))) == ("role_missing",)
    vote(world, [ALICE], True)
    for action in (BackValidator(NORTH.address), NameMember("Hill"), BackValidator(None)):
        world.last_id(ALICE, action)


def test_nobody_takes_the_name_of_a_guest():
    world = Clinics()
    vote(world, [BOB], True)
    terms = world.invite("Lake", SITE)
    assert world.do((BOB, NameMember("lake"))) == ("member_name_taken",)
    assert world.accept_as(GUEST, terms) == "ok"


def test_an_open_network_that_closes_has_removed_nobody():
    world = new_world(FIRST_EDITIONS)
    world.last_id(WEST, RetireValidator())
    world.say(AdoptChapter(Edition("membership", 2), 2), 0, 1, 2)
    for _ in range(2 * PARAMS.epoch_blocks):
        world.block(proposer=0)
    assert not records.is_removed(State(world.state), WEST.address)


@pytest.mark.parametrize("is_private", [True, False])
def test_the_work_of_a_removed_researcher_ends_if_strangers_cannot_submit(is_private, monkeypatch):
    monkeypatch.setattr(chapter_2, "SITE_STUDIES_MAX", 1)
    world = with_sites(is_private=is_private)
    older, newer, task = (world.last_id(ALICE, it) for it in (request(), request(), make_task()))
    world.remove(ALICE)
    world.last_id(WORKERS[0], join(older))
    world.blocks(8)
    state = State(world.state)
    status = StudyStatus.CANCELLED if is_private else StudyStatus.JOINING
    assert {state.require(STUDIES, id).status for id in (older, newer)} == {status}
    assert state.require(TASKS, task).ending == ("task_cancelled" if is_private else None)


def test_a_task_can_wait_on_a_chain_without_a_pause_between_blocks():
    world = with_sites()
    world.params = replace(world.params, block_interval_ms=0)
    world.do((WORKERS[0], DescribeSite((), needs_approval=True)), (ALICE, make_task()))
    world.block()


def test_the_removal_of_a_site_ends_a_study_whose_quorum_waits_for_it():
    world = with_sites()
    gone, *others = WORKERS
    id = world.last_id(ALICE, request(rounds=RoundTerms(1, 2, 4)))
    world.do(*((site, join(id)) for site in WORKERS))
    assert world.do((gone, LeaveNote(id, 0, NotePurpose.RETURNED))) == ("ok",)
    world.do(*((site, replace(answer(id, 0, site), role=StepRole.ROLL_CALL)) for site in others))
    world.remove(gone)
    world.blocks(5)
    last = LeaveNote(id, 0, NotePurpose.LAST_ROUND)
    assert world.do((gone, last), (others[0], last)) == ("role_missing", "ok")
    study = State(world.state).require(STUDIES, id)
    assert (study.status, study.step, study.notes[1]) == (StudyStatus.CANCELLED, 0, last)
