"""A run is never lost: restarts, passing errors, and the last round of a study that ends early."""

import shutil
from collections import Counter, namedtuple
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import trio

from compute.contributor.approval.desk import RequestDesk
from compute.contributor.log.listing import read_entries
from compute.contributor.log.store import SiteLog
from compute.contributor.studies import rounds as site_rounds
from compute.contributor.studies.journal import StudyJournal, list_journals
from compute.models.pytorch.running import running
from compute.sdk.last_round import save_kept_round
from compute.sdk.studies import cancel_study
from compute.sdk.study_folder import save_study
from compute.verify.study import verify_study
from p2p_aios.errors import Invalid
from p2p_aios.ledger.studies.records import STUDIES
from p2p_aios.sdk.rounds import RoundCalls
from p2p_aios.types.rounds import RoundRoom
from p2p_aios.types.studies import StopCause, StudyStatus
from tests.compute.contributor.rounds.walkers import (
    EVERYONE,
    LARGE,
    RULES,
)
from tests.rpc.world import ALICE, GENESIS


def fail_in(walk, turn, times, code="flower_app_failed"):
    """turn: the site and the number."""
    left = [None] * times

    def hook(*taken):
        if taken == turn and left:
            left.pop()
            raise Invalid(code, "the app has failed in train, with MemoryError")

    walk.HOOKS.append(hook)


async def until_closed(sites):
    await sites.rig.until(lambda: not any(list_journals(sites.folders[at]) for at in sites.running))


async def test_rounds_give_the_mean_at_two_models_of_traffic_and_leave_nothing_behind(
    sites,
    monkeypatch,
):
    moved, calls = Counter(), {name: getattr(RoundCalls, name) for name in ("put", "get", "add")}

    async def count(name, client, study, slot, *given):
        got = await calls[name](client, study, slot, *given)
        moved[isinstance(slot, int)] += len(given[0] if name == "put" else got)
        return got

    for name in calls:
        monkeypatch.setattr(RoundCalls, name, lambda *given, name=name: count(name, *given))
    saved = await sites.collect(id := await sites.submit(values=LARGE))
    sites.check_weights([EVERYONE] * 3, values=LARGE)
    assert 2 < moved[True] / (4 * LARGE) / (3 * len(EVERYONE)) < 2.1
    assert not verify_study(sites.out).differences
    assert not saved.has_steps
    rounds = [news for news in sites.told if news.event == "round"]
    assert rounds[0].text.startswith(f"round {rounds[0].figures['round']} of 3")
    await until_closed(sites)

    journal, own = StudyJournal(sites.folders[1], id), sites.rig.folder / "own"
    salted, weights = (
        journal.kept_file("plain").read_bytes(),
        journal.kept_file("model.safetensors"),
    )
    await save_study(sites.client, id, salted, own, weights=weights)
    assert (own / weights.name[65:]).read_bytes() == (sites.out / "model.safetensors").read_bytes()
    logged = sum(entry.bytes for entry in read_entries(SiteLog(sites.folders[1])))
    assert logged > (3 + 1) * 4 * LARGE

    with (own / "model.safetensors").open("r+b") as file:
        file.seek(-1, 2)
        file.write(b"x")
    assert "model.safetensors does not follow" in verify_study(own).differences[0]


async def test_a_site_goes_on_from_its_last_round_after_restarts_and_errors(sites):
    fail_in(sites.walk, (2, 3), times=2)
    id, held = await sites.submit(rounds=6), set()
    for step in range(5, 15):
        await sites.until(id, lambda study, step=step: study.step >= step)
        held.add(len([*sites.place_of(0, id).glob("arrays-*")]))
        held.add(len([*sites.place_of(0, id).glob("chunks-*")]))
        await sites.start(step % 4)
    await sites.collect(id)
    sites.check_weights([EVERYONE] * 6)
    assert max(held) <= 4
    # A site that is stopped while it trains may take that turn again, but never an earlier one.
    for site in EVERYONE:
        numbers = [number for at, number in sites.turns if at == site]
        assert numbers == sorted(numbers)
    assert sites.turns.count((2, 3)) >= 3


async def test_a_module_that_meets_a_full_disk_is_tried_again_after_a_pause(
    sites, monkeypatch, caplog
):
    def save_once(*turn):
        if turn == (1, 2) and sites.turns.count(turn) == 1:
            with running("nets:Net"):
                Path("/dev/full").write_bytes(b"a checkpoint")

    monkeypatch.setattr(site_rounds, "DISK_PAUSE_S", 1.0)
    sites.walk.HOOKS.append(save_once)
    await sites.collect(await sites.submit())
    sites.check_weights([EVERYONE] * 3)
    assert caplog.text.count("the disk is full") == 1


async def test_a_lasting_error_gives_the_last_round_to_submitter_and_sites(sites, monkeypatch):
    monkeypatch.setattr(site_rounds, "RETRYING_S_MAX", 0)
    fail_in(sites.walk, (1, 3), times=99)
    fault = await sites.collect(id := await sites.submit(rounds=5))
    assert (fault.code, fault.details["last_round"]) == ("flower_app_failed", 2)
    assert sites.turns.count((1, 3)) == site_rounds.ATTEMPTS_MIN
    sites.check_weights([EVERYONE] * 2)
    about = sites.last_round()
    assert (about["round"], about["rounds"], about["is_signed"]) == (2, 5, False)
    assert "have not signed" in (sites.out / "README.md").read_text()
    assert "--start-from" in sites.told[-1].text
    assert (sites.out / "metrics.csv").read_text().count("loss") == 2
    with pytest.raises(Invalid, match="ended early"):
        verify_study(sites.out)
    await until_closed(sites)
    await save_kept_round(
        sites.client, StudyJournal(sites.folders[1], id), own := sites.rig.folder / "own"
    )
    sites.check_weights([EVERYONE] * 2, own)


@pytest.mark.parametrize("code", ["cohort_too_small", "flower_app_changed", "base_missing"])
async def test_a_refusal_of_a_later_round_does_not_withhold_those_before(sites, code):
    fail_in(sites.walk, (1, 3), times=1, code=code)
    fault = await sites.collect(await sites.submit(rounds=5))
    assert (fault.code, fault.details["last_round"]) == (code, 2)
    sites.check_weights([EVERYONE] * 2)


async def test_a_refusal_while_a_restarted_site_repeats_the_first_steps_withholds_nothing(
    sites, monkeypatch
):
    def lack_torch(_parcel_bytes):
        raise Invalid("torch_missing", "PyTorch is not installed here")

    id = await sites.submit(rounds=50)
    await sites.until_turn(3)
    monkeypatch.setattr(sites.walk, "spell_parcel", lack_torch)
    await sites.start(0)
    fault = await sites.collect(id)
    assert fault.code == "torch_missing"
    sites.check_weights([EVERYONE] * fault.details["last_round"])


async def test_a_module_that_its_owner_allows_no_longer_leaves_no_round(sites):
    fail_in(sites.walk, (1, 3), times=1, code="module_not_allowed")
    fault = await sites.collect(await sites.submit(rounds=5))
    assert (fault.code, "last_round" in fault.details) == ("module_not_allowed", False)


@pytest.mark.parametrize("ending", [StudyStatus.EXPIRED, StudyStatus.CANCELLED])
async def test_a_deadline_or_a_cancel_gives_the_last_round_without_a_site_that_is_off(
    sites, ending
):
    id = await sites.submit(rounds=50, deadline_s=400 * GENESIS.params.block_interval_ms / 1000)
    await sites.until_turn(2)
    await sites.stop(0)
    if ending is StudyStatus.CANCELLED:
        await sites.beside_blocks(partial(cancel_study, sites.client, ALICE, id))
    await sites.rig.until(lambda: not sites.read(STUDIES, id).status.is_open, pause_s=0)
    fault = await sites.collect(id)
    assert sites.read(STUDIES, id).status is ending
    sites.check_weights([EVERYONE] * fault.details["last_round"])


async def test_a_withdrawn_consent_or_a_stricter_rule_leaves_no_round(sites):
    id = await sites.submit(rounds=50)
    await sites.until_turn(3)
    await sites.start(0, replace(RULES, cell_min=5))
    fault = await sites.collect(id)
    assert (fault.code, "last_round" in fault.details) == ("study_rejected", False)
    await until_closed(sites)
    assert not sites.out.exists()
    assert not [*sites.rig.folder.glob("site-*/studies/keys/*.model.safetensors")]


async def test_a_site_whose_owner_has_withdrawn_hands_nothing_over_after_another_end(sites):
    await sites.start(0, needs_approval=True)
    id, desk = await sites.submit(rounds=50), RequestDesk(sites.folders[0])
    filed = await sites.rig.until(lambda: desk.latest(id))
    desk.note_shown(filed)
    desk.approve(filed.id, "owner")
    await sites.until_turn(3)
    await sites.stop(0)
    await sites.beside_blocks(partial(cancel_study, sites.client, ALICE, id))
    desk.withdraw(filed.id, "owner")
    await sites.start(0, needs_approval=True)
    await until_closed(sites)
    assert [note.message is None for note in sites.read(STUDIES, id).notes] == [True, *[False] * 3]
    assert not StudyJournal(sites.folders[0], id).kept_file("last-round").exists()


async def test_a_damaged_journal_does_not_hide_a_withdrawal(sites):
    await sites.start(0, needs_approval=True)
    id, desk = await sites.submit(rounds=50), RequestDesk(sites.folders[0])
    desk.note_shown(filed := await sites.rig.until(lambda: desk.latest(id)))
    desk.approve(filed.id, "owner")
    await sites.until_turn(2)
    await sites.stop(0)
    desk.withdraw(filed.id, "owner")
    (sites.place_of(0, id).parent / "start").write_bytes(b"damaged")
    await sites.start(0, needs_approval=True)
    assert await sites.stop_of(id) == (StopCause.DECLINED, "study_rejected")


async def test_a_copied_folder_or_damaged_weights_end_the_study_with_its_last_round(sites):
    def copy(place):
        shutil.move(place.parent, aside := sites.rig.folder / "aside")
        shutil.copytree(aside, place.parent)
        shutil.rmtree(aside)

    def damage(place):
        for file in place.glob("arrays-*"):
            file.write_bytes(file.read_bytes()[:-1] + b"x")

    for change in (copy, damage):
        sites.turns.clear()
        id = await sites.submit(rounds=50)
        await sites.until_turn(3)
        await sites.stop(0)
        change(sites.place_of(0, id))
        await sites.start(0)
        assert await sites.stop_of(id) == (StopCause.FAILED, "study_state_lost")
        sites.check_weights([EVERYONE] * (await sites.collect(id)).details["last_round"])
        shutil.rmtree(sites.out)


async def test_a_model_without_room_is_refused_before_the_first_round(sites, monkeypatch):
    usage = namedtuple("usage", "free")(5 << 20)
    monkeypatch.setattr(site_rounds, "shutil", type("disk", (), {"disk_usage": lambda _: usage}))
    fault = await sites.collect(await sites.submit(values=LARGE))
    assert fault.code == "study_too_large"
    assert "needs 10 MiB on its disk, which has 5 MiB free" in fault.message
    assert not sites.turns

    async def room(_):
        await trio.lowlevel.checkpoint()
        return RoundRoom(1 << 30, 2 << 20)

    monkeypatch.setattr(RoundCalls, "room", room)
    fault = await sites.submit(values=LARGE)
    assert "needs 9 MiB on the node, which has 2 MiB free" in fault.message
