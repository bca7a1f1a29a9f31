"""What a site does when its node, a partner or the validators lie during the rounds."""

from dataclasses import replace

import pytest

from compute.contributor.studies import attending_rounds
from compute.contributor.studies.rounds import SiteRounds
from compute.studies.rounds.chunks import ChunkMasks
from p2p_aios.ledger.studies.records import STUDIES, STUDY_STEPS, step_key
from p2p_aios.sdk.rounds import RoundCalls
from p2p_aios.types.studies import StopCause
from tests.compute.contributor.false_node import FalseNode
from tests.compute.contributor.rounds.walkers import EVERYONE, LARGE


async def test_a_node_that_adds_falsely_is_exposed_and_changes_nothing(sites, monkeypatch, caplog):
    add, earlier = RoundCalls.add, {}

    async def lie(client, study, slot, cids, size):
        """It alters the sums of one round, leaves a site out of the next, and replays the third."""
        true, rounds = await add(client, study, slot, cids, size), sorted({*earlier, slot})
        earlier.setdefault(slot, {})[size] = true
        if rounds.index(slot) == 0:
            return true[:-1] + bytes([true[-1] ^ 0x80])
        if rounds.index(slot) == 1:
            return await add(client, study, slot, cids[1:], size)
        return earlier[rounds[0]][size]

    monkeypatch.setattr(RoundCalls, "add", lie)
    await sites.collect(await sites.submit(values=LARGE))
    sites.check_weights([EVERYONE] * 3, values=LARGE)
    assert caplog.text.count("has not given the true sum of a chunk") == 3 * 2 * len(EVERYONE)


async def test_a_site_whose_chunk_fails_its_tags_ends_the_study_with_the_round_before(
    sites, monkeypatch
):
    mask, spoiled = ChunkMasks.mask, []

    def spoil(masks, number, values):
        chunk = mask(masks, number, values)
        if (0, 2) in sites.turns and not spoiled:
            spoiled.append(chunk)
            chunk[-1] ^= 1
        return chunk

    monkeypatch.setattr(ChunkMasks, "mask", spoil)
    fault = await sites.collect(await sites.submit())
    assert (fault.code, fault.details["last_round"]) == ("study_unreadable", 1)
    sites.check_weights([EVERYONE])


@pytest.mark.parametrize("has_quorum", [False, True])
async def test_validators_cannot_close_a_step_with_too_few_sites(sites, has_quorum):
    def shrink(step):
        kept = 2 if has_quorum else 3
        return step and replace(step, messages=step.messages[:kept], absent=EVERYONE[kept:])

    id = await (sites.submit_with_quorum(rounds=30) if has_quorum else sites.submit(rounds=30))
    await sites.until(id, lambda study: study.kept_from)
    later = sites.read(STUDIES, id).kept_from + 8
    FalseNode(sites.rig).certify(STUDY_STEPS, step_key(id, later), shrink)
    assert await sites.stop_of(id) == (StopCause.FAILED, "roster_refused")
    assert sites.read(STUDIES, id).step == later + 1


async def test_a_returning_site_takes_no_state_that_its_partners_have_not_signed(
    sites, monkeypatch
):
    pack, open_state, opened = SiteRounds.pack_state, SiteRounds.open_state, []

    def forge(rounds):
        true = rounds.checkpoint
        false = replace(true, state=replace(true.state, warnings=("forged",)))
        rounds._latest = false, rounds.member
        try:
            return pack(rounds)
        finally:
            rounds._latest = true, rounds.member

    def note(rounds, message, calls):
        opened.append((len(calls), open_state(rounds, message, calls)))
        return opened[-1][1]

    monkeypatch.setattr(SiteRounds, "pack_state", forge)
    monkeypatch.setattr(SiteRounds, "open_state", note)
    id = await sites.submit_with_quorum(rounds=40)
    await sites.until_round_ends(id)
    await sites.stop(3)
    await sites.until_turn(4)
    await sites.bring_back(3)
    await sites.rig.until(lambda: (3, None) in opened)
    assert not any(handed for _, handed in opened)

    monkeypatch.setattr(SiteRounds, "pack_state", pack)
    monkeypatch.setattr(attending_rounds, "HANDING_S", 0.5)
    await sites.start(1)
    await sites.until(id, lambda study: not study.absent)
    assert opened[-1][1] is not None
