"""Rounds go on without an absent site, but only as far as every owner allows."""

from dataclasses import replace
from functools import partial

import pytest
import trio

from compute.contributor.approval.desk import RequestDesk
from compute.contributor.studies import attending_rounds
from compute.contributor.studies.attending_rounds import AttendedRounds
from compute.contributor.studies.journal import StudyJournal, list_journals
from compute.sdk.studies import cancel_study
from compute.sdk.study_progress import follow_study
from compute.studies.rounds.member import Phase
from compute.studies.rounds.transfer import RoundSlot
from compute.verify.study import verify_study
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.studies.records import STUDIES
from p2p_aios.types.studies import SignResult, StepRole
from tests.compute.contributor.rounds.walkers import EVERYONE, PATIENCE, RULES, SITES
from tests.rpc.world import ALICE

OTHERS = (0, 1, 2)


async def test_a_site_that_stays_away_holds_up_nothing_and_does_not_sign(sites):
    id = await sites.submit_with_quorum(rounds=4)
    await sites.until_round_ends(id)
    await sites.stop(0)
    saved = await sites.collect(id)
    rosters = sites.rosters(saved, 4)
    assert (rosters[0], rosters[-1]) == (EVERYONE, (1, 2, 3))
    sites.check_weights(rosters)
    checked = verify_study(sites.out)
    assert (checked.differences, checked.sites) == ((), tuple(SITES[1:]))
    assert any("without 'site-0'" in news.text for news in sites.told)


async def test_a_site_that_has_missed_rounds_gets_the_state_from_a_partner(sites):
    id = await sites.submit_with_quorum(rounds=8)
    await sites.until_round_ends(id)
    await sites.stop(3)
    await sites.until_turn(5)
    await sites.bring_back(3)
    rosters = sites.rosters(await sites.collect(id), 8)
    assert (rosters[0], rosters[3], rosters[-1]) == (EVERYONE, OTHERS, EVERYONE)
    assert (3, 4) not in sites.turns
    sites.check_weights(rosters)
    assert verify_study(sites.out).sites == tuple(SITES)


@pytest.mark.parametrize("phase", [Phase.SURVEY, Phase.UPLOAD])
async def test_a_site_that_drops_out_within_a_round_is_left_out_of_it(sites, monkeypatch, phase):
    answer = AttendedRounds.answer

    async def drop_out(rounds, visit, record):
        member = rounds._rounds.member
        if (rounds._place, member.round.number, member.phase) == (3, 2, phase):
            if member.step == record.step and 3 in member.roster:
                sites.silent.add(3)
                sites.returning.add(3)
            raise Unavailable("node_unreachable", "its line is down")
        if rounds._place == 3:
            sites.silent.clear()
        return await answer(rounds, visit, record)

    monkeypatch.setattr(AttendedRounds, "answer", drop_out)
    rosters = sites.rosters(await sites.collect(await sites.submit_with_quorum(rounds=5)), 5)
    assert (*rosters[:2], rosters[-1]) == (EVERYONE, OTHERS, EVERYONE)
    sites.check_weights(rosters)


async def test_the_first_round_waits_for_a_site_that_lacks_the_first_weights(sites, monkeypatch):
    begin, is_slow = AttendedRounds._begin, [True]

    async def begin_slowly(rounds, visit, record):
        if rounds._place == 3 and is_slow:
            raise Unavailable("item_absent", "its line is slow")
        await begin(rounds, visit, record)

    monkeypatch.setattr(AttendedRounds, "_begin", begin_slowly)
    id = await sites.submit_with_quorum(rounds=1)
    await sites.until(id, lambda study: study.progress and sum(map(bool, study.messages)) == 3)
    assert sites.read(STUDIES, id).closes is None
    is_slow.clear()
    assert sites.rosters(await sites.collect(id), 1) == [EVERYONE]


async def test_a_state_that_the_node_has_lost_is_handed_over_again(sites, monkeypatch):
    put, lost = RoundSlot.put_parcel, []

    async def lose_once(slot, parcel, *given):
        if isinstance(slot.slot, int) and not lost:
            return lost.append(parcel)
        return await put(slot, parcel, *given)

    monkeypatch.setattr(RoundSlot, "put_parcel", lose_once)
    monkeypatch.setattr(attending_rounds, "HANDING_S", 0.5)
    await sites.until_round_ends(id := await sites.submit_with_quorum(rounds=40))
    await sites.stop(3)
    await sites.until_turn(4)
    await sites.bring_back(3)
    await sites.until(id, lambda study: not study.absent)
    assert lost


async def test_a_site_that_has_missed_rounds_gives_the_submitter_none(sites):
    await sites.until_round_ends(id := await sites.submit_with_quorum(rounds=40))
    await sites.until_turn(2)
    await sites.stop(3)
    await sites.until_turn(5)
    await sites.beside_blocks(partial(cancel_study, sites.client, ALICE, id))
    await sites.start(3)
    await sites.rig.until(lambda: not list_journals(sites.folders[3]))
    assert sites.read(STUDIES, id).notes[3].message is None
    assert StudyJournal(sites.folders[3], id).weights_file.exists()


async def test_a_failing_app_makes_its_site_absent_and_ends_nothing(sites):
    def fail(site, number):
        if site == 3 and number > 1:
            sites.silent.add(3)
            raise Invalid("flower_app_failed", "the app has failed")

    sites.walk.HOOKS.append(fail)
    id = await sites.submit_with_quorum(rounds=2)
    journal = StudyJournal(sites.folders[3], id)
    # It follows the rounds without a part in them, and so has the result, too.
    sites.holds = lambda: (
        any(isinstance(it.body.action, SignResult) for it in sites.rig.solo.waiting)
        and not journal.weights_file.exists()
    )
    saved = await sites.collect(id)
    assert sites.rosters(saved, 2) == [EVERYONE, OTHERS]
    assert journal.weights_file.read_bytes() == (sites.out / "model.safetensors").read_bytes()


async def test_without_the_consent_of_all_the_study_waits_and_says_so(sites):
    await sites.start(1, replace(RULES, absences_max=0))
    id = await sites.submit_with_quorum()
    await sites.until_turn(2)
    await sites.stop(3)
    height = sites.rig.solo.chain.tip.height
    await sites.rig.until(lambda: sites.rig.solo.chain.tip.height > height + 2 * PATIENCE)
    assert (0, 4) not in sites.turns
    assert not sites.read(STUDIES, id).absent
    await sites.start(3)
    saved = await sites.collect(id)
    sites.check_weights([EVERYONE] * 3)
    assert "not all owners have given --allow-absences 1" in saved.result.warnings[0]


async def until_round_waits(sites, id):
    """All running sites have begun a round again, for which the others are not enough."""

    def is_waiting(study):
        is_repeated = study.role is StepRole.OPENS_ROUND and study.absent
        return is_repeated and all(study.messages[site] for site in sites.running)

    await sites.until(id, is_waiting)
    assert sites.read(STUDIES, id).closes is None


async def test_a_round_that_an_absence_takes_below_a_rule_waits_for_the_site(sites, caplog):
    await sites.start(0, replace(RULES, cohort_min=100))
    await sites.until_round_ends(id := await sites.submit_with_quorum(rounds=4))
    await sites.stop(3)
    await until_round_waits(sites, id)
    assert "waits: without 'site-3', it has too few rows or sites" in caplog.text
    await sites.start(1)  # It finds on its disk that the round needs all.
    await sites.start(3)
    assert sites.rosters(await sites.collect(id), 4) == [EVERYONE] * 4
    sites.check_weights([EVERYONE] * 4)
    assert len(taken := [turn for turn in sites.turns if turn[0] != 3]) == len(set(taken))
    assert verify_study(sites.out).sites == tuple(SITES)


async def test_a_waiting_round_gives_the_state_to_a_site_that_has_missed_earlier_ones(
    sites, monkeypatch
):
    judge = sites.walk.Walk.judge

    def demand_all_in_round_4(walk, earlier, number, roster, sums):
        return judge(walk, earlier, number, roster, sums if number != 4 or 3 in roster else [0])

    monkeypatch.setattr(sites.walk.Walk, "judge", demand_all_in_round_4)
    await sites.until_round_ends(id := await sites.submit_with_quorum(rounds=5))
    await sites.stop(3)
    await until_round_waits(sites, id)
    await sites.start(3)
    rosters = sites.rosters(await sites.collect(id), 5)
    assert rosters[2:] == [OTHERS, EVERYONE, EVERYONE]
    sites.check_weights(rosters)


async def test_the_submitter_is_told_who_is_missed_and_a_cancel_gives_the_last_round(sites):
    await sites.start(0, replace(RULES, cohort_min=100))
    await sites.until_round_ends(id := await sites.submit_with_quorum(rounds=20))
    await sites.stop(3)
    await until_round_waits(sites, id)
    words = "waiting for 'site-3'; without 'site-3', it has too few rows or sites"
    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow_study, sites.client, id, ALICE, sites.told.append)
        await sites.rig.until(lambda: any(words in news.text for news in sites.told))
        nursery.cancel_scope.cancel()
    await sites.beside_blocks(partial(cancel_study, sites.client, ALICE, id))
    finished = (await sites.collect(id)).details["last_round"]
    assert finished == max(number for _, number in sites.turns) - 1
    sites.check_weights([EVERYONE] * finished)


async def test_the_owner_is_told_what_a_quorum_costs(sites):
    await sites.start(0, needs_approval=True)
    id, desk = await sites.submit_with_quorum(), RequestDesk(sites.folders[0])
    leaves = (await sites.rig.until(lambda: desk.latest(id))).request.leaves
    assert "rounds go on with 3 of 4 sites. Then 2 of your partners suffice" in leaves
    assert "estimates your update" in leaves
    assert "it may get two rounds, and so estimate your update" in leaves


async def test_a_quorum_must_fit_the_sites(sites):
    for terms in ({"quorum": 4}, {"quorum": 1}, {"wait_s": 60}):
        assert (await sites.submit(**terms)).code == "wish_malformed"
