"""Rounds go on without an absent site, but only as far as every owner allows."""

from dataclasses import replace

import pytest

from compute.contributor.approval.desk import RequestDesk
from compute.contributor.studies.attending_rounds import AttendedRounds
from compute.studies.rounds.member import Phase
from compute.verify.study import verify_study
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.studies.records import STUDIES
from p2p_aios.types.studies import StopCause
from tests.compute.contributor.rounds.walkers import EVERYONE, RULES, SITES

OTHERS = (0, 1, 2)


async def test_a_site_that_stays_away_holds_up_nothing_and_does_not_sign(sites):
    id = await sites.submit_with_quorum(rounds=4)
    await sites.until(id, lambda study: study.kept_from and study.step == study.kept_from + 4)
    await sites.stop(0)
    saved = await sites.collect(id)
    rosters = sites.rosters(saved, 4)
    assert (rosters[0], rosters[-1]) == (EVERYONE, (1, 2, 3))
    sites.check_weights(rosters)
    checked = verify_study(sites.out)
    assert (checked.differences, checked.sites) == ((), tuple(SITES[1:]))
    assert any("without 'site-0'" in news.text for news in sites.told)


async def test_a_site_that_has_missed_rounds_gets_the_state_from_a_partner(sites):
    id = await sites.submit_with_quorum(rounds=12, blocks=100)
    await sites.until(id, lambda study: study.kept_from and study.step == study.kept_from + 4)
    await sites.stop(3)
    await sites.until_turn(5)
    await sites.start(3)
    rosters = sites.rosters(await sites.collect(id), 12)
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
            raise Unavailable("node_unreachable", "its line is down")
        return await answer(rounds, visit, record)

    monkeypatch.setattr(AttendedRounds, "answer", drop_out)
    rosters = sites.rosters(
        await sites.collect(await sites.submit_with_quorum(rounds=5, blocks=60)), 5
    )
    assert (*rosters[:2], rosters[-1]) == (EVERYONE, OTHERS, EVERYONE)
    sites.check_weights(rosters)


async def test_a_failing_app_makes_its_site_absent_and_ends_nothing(sites):
    def fail(site, number):
        if site == 3 and number > 1:
            raise Invalid("flower_app_failed", "the app has failed")

    sites.walk.HOOKS.append(fail)
    saved = await sites.collect(await sites.submit_with_quorum(rounds=4, blocks=60))
    assert sites.rosters(saved, 4) == [EVERYONE, *[OTHERS] * 3]


async def test_without_the_consent_of_all_the_study_waits_and_says_so(sites):
    await sites.start(1, replace(RULES, absences_max=0))
    id = await sites.submit_with_quorum(blocks=2)
    await sites.until_turn(2)
    await sites.stop(3)
    height = sites.rig.solo.chain.tip.height
    await sites.rig.until(lambda: sites.rig.solo.chain.tip.height > height + 30)
    assert (0, 4) not in sites.turns
    assert not sites.read(STUDIES, id).absent
    await sites.start(3)
    saved = await sites.collect(id)
    sites.check_weights([EVERYONE] * 3)
    assert "not all owners have given --allow-absences 1" in saved.result.warnings[0]


async def test_each_roster_must_obey_the_disclosure_rules(sites):
    await sites.start(0, replace(RULES, cohort_min=100))
    id = await sites.submit_with_quorum(rounds=20)
    await sites.until(id, lambda study: study.kept_from and study.step == study.kept_from + 4)
    await sites.stop(3)
    assert await sites.stop_of(id) == (StopCause.REFUSED, "cohort_too_small")
    assert "last_round" not in (await sites.collect(id)).details


async def test_the_owner_is_told_what_a_quorum_costs(sites):
    await sites.start(0, needs_approval=True)
    id, desk = await sites.submit_with_quorum(), RequestDesk(sites.folders[0])
    leaves = (await sites.rig.until(lambda: desk.latest(id))).request.leaves
    assert "rounds go on with 3 of 4 sites. Then 2 of your partners suffice" in leaves
    assert "estimates your update" in leaves
    assert "the submitter gets the last finished round" in leaves


async def test_a_quorum_must_fit_the_sites(sites):
    for terms in ({"quorum": 4}, {"quorum": 1}, {"wait_s": 60}):
        assert (await sites.submit(**terms)).code == "wish_malformed"
