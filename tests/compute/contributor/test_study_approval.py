"""Studies at a site whose owner approves each of them."""

import shutil
from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from compute.contributor.agent import Policy
from compute.contributor.approval.desk import RequestDesk
from compute.contributor.approval.limits import USED, inherit_folder
from compute.contributor.approval.parties import prove_circle
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.log.listing import read_entries
from compute.contributor.log.store import SiteLog
from compute.contributor.signatures import SignedOrder
from compute.contributor.studies.holdings import SiteHoldings
from compute.contributor.studies.part import SitePart
from compute.sdk.contributing import contribute
from compute.sdk.studies import order_study, submit_study
from compute.sdk.study_folder import save_study
from compute.studies.course import StudyCourse
from p2p_aios.errors import Invalid
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import AGREEMENTS, STUDIES
from p2p_aios.ledger.studies.submission import check_submission
from p2p_aios.types.studies import StopCause, StudyStatus
from tests.compute.contributor.test_study_site import (  # noqa: F401
    ALL,
    CONSENT,
    KEYS,
    SITES,
    hurry,
    open_consortium,
    rows_of,
)
from tests.ledger.membership.test_private import GUEST, RESEARCHER, SITE, Clinics
from tests.ledger.studies.sites import OFFER, request
from tests.ledger.world import BOB, WORKERS
from tests.rpc.world import ALICE
from tests.sdk.test_learning import beside


@pytest.fixture
async def sites(tmp_path):
    async with open_consortium(tmp_path) as sites:
        await sites.start(0, consent=replace(CONSENT, partners=frozenset()), needs_approval=True)
        sites.desk = RequestDesk(sites.folders[0])
        yield sites


async def wait_for_request(sites, id, rows=29):
    await sites.rig.until(lambda: (it := sites.desk.latest(id)) and it.request.data.rows == rows)
    return (await sites.aios("worker", "requests", id.hex()))[0]


async def approve(sites, id, rows=29):
    shown = await wait_for_request(sites, id, rows)
    await sites.aios("worker", "approve", shown["id"], "--fingerprint", shown["fingerprint"])


def cut_table(sites, rows):
    rows_of(0)[:rows].to_csv(draft := sites.rig.folder / "draft", index=False)
    draft.replace(sites.files[0])


async def test_rows_that_are_deleted_while_a_study_waits_are_not_used(sites):
    await sites.stop(1)
    order = order_study("regress", "z < 99", formula="y ~ x", purpose="<b>A trial")
    async with beside(sites.rig.solo.run):
        id = await submit_study(sites.client, ALICE, order, SITES)
    shown = await wait_for_request(sites, id)
    assert (shown["data"]["columns"], shown["purpose"]) == (["x", "y", "z"], order.purpose)
    assert "everybody" in shown["readers"]
    assert sites.read(AGREEMENTS, id).joins[0] is None
    cut_table(sites, 28)
    await approve(sites, id, 28)
    await sites.rig.until(lambda: sites.read(AGREEMENTS, id).joins[0])
    cut_table(sites, 27)
    await sites.start(1)
    await sites.until(id, lambda study: study.messages[1])
    assert not (await wait_for_request(sites, id, 27))["concerns"]
    assert sites.read(STUDIES, id).messages[0] is None
    await approve(sites, id, 27)
    assert await sites.ending(id) is StudyStatus.DONE
    saved = await save_study(sites.client, id, ALICE, sites.rig.folder / "result")
    assert saved.result.facts["rows"] == 27 + 29
    assert "&lt;b&gt;A trial" in (saved.folder / "report.html").read_text()
    await sites.rig.until(lambda: not sites.desk.latest(id).is_open)


async def test_a_change_that_is_noticed_too_late_ends_the_study(sites):
    await approve(sites, id := await sites.submit())
    await sites.until(id, lambda study: study.status is StudyStatus.RUNNING)
    await sites.halt(id, 0)
    cut_table(sites, 28)
    await sites.start(0, needs_approval=True)
    assert "table has changed" in (await sites.ending(id))[2]


async def test_a_refusal_leaves_only_with_an_approval(sites):
    await sites.stop(1)
    first, second = [await sites.submit(where="x == 'tea'") for _ in range(2)]
    assert "cannot answer" in (await wait_for_request(sites, first, 0))["concerns"]
    await approve(sites, second, 0)
    assert (await sites.ending(second))[0] is StopCause.REFUSED
    (sent,) = read_entries(SiteLog(sites.folders[0]), second.hex())
    assert sent.approval == sites.desk.latest(second).request.digest.hex()
    await sites.aios("worker", "reject", first.hex())
    assert (await sites.ending(first))[::2] == (StopCause.DECLINED, "its owner has rejected it")


async def test_a_withdrawal_holds_back_the_answer_that_is_being_calculated(sites, monkeypatch):
    def withdrawing(course, rows, measure=StudyCourse.measure):
        if rows.site == 0:
            sites.desk.withdraw(id.hex(), "the test")
        return measure(course, rows)

    monkeypatch.setattr(StudyCourse, "measure", withdrawing)
    await approve(sites, id := await sites.submit())
    assert "withdrawn" in (await sites.ending(id))[2]
    assert (sites.read(STUDIES, id).step, sites.read(STUDIES, id).messages[0]) == (1, None)


async def test_it_finds_the_order_at_its_second_node_and_a_result_cannot_be_withdrawn(sites):
    sites.rig.first.transaction = lambda _: trio.lowlevel.checkpoint()
    await approve(sites, id := await sites.submit())
    log = SiteLog(sites.folders[0])
    await sites.rig.until(lambda: log.run("SELECT 1 FROM entries WHERE kind = 'SignResult'"))
    with pytest.raises(Invalid, match="its result has left"):
        sites.desk.withdraw(id.hex(), "the test")
    assert await sites.ending(id) is StudyStatus.DONE


async def test_no_backup_and_no_old_state_puts_other_rows_under_the_same_masks(sites, tmp_path):
    await sites.stop(1)
    await approve(sites, id := await sites.submit())
    await sites.rig.until(lambda: sites.read(AGREEMENTS, id).joins[0])
    await sites.stop(0)
    backup = shutil.copytree(sites.folders[0], tmp_path / "backup")
    await sites.start(1)
    await sites.until(id, lambda study: study.status is StudyStatus.RUNNING)

    def answer_step_0(folder):
        chain = sites.desk.latest(id).request.chain_id
        policy = Policy(chain, 0, (), CONSENT, replace(ALL, approves_all=True))
        site = SiteHoldings(KEYS[0], policy, [DataOrigin(sites.files[0], TableUse(), "")], folder)
        agreement = sites.read(AGREEMENTS, id)
        part = SitePart(site, SignedOrder(id, ALICE.address, agreement.spec))
        part.review(sites.read(STUDIES, id), agreement)
        assert part.agree(0)
        return part, part.answer(is_trial=True).message

    _, sent = answer_step_0(sites.folders[0])
    cut_table(sites, 28)
    assert answer_step_0(sites.folders[0])[0].data.rows == 29
    restored, _ = answer_step_0(backup)
    with pytest.raises(Invalid, match="study_state_lost"):
        restored.absorb([sent, b""])


async def test_an_approval_passes_no_limit_that_the_owner_has_given(sites):
    for change, code in (
        ({"partners": frozenset({ALICE.address})}, "unknown_partner"),
        ({"submitters": frozenset()}, "submitter_not_allowed"),
    ):
        await sites.stop(0)
        id = await sites.submit()
        await sites.start(0, consent=replace(CONSENT, **change), needs_approval=True)
        assert ((await sites.ending(id))[1], sites.desk.latest(id)) == (code, None)


async def test_every_researcher_of_a_private_network_may_ask_and_is_shown_by_name():
    async def prove(table, key=b""):
        return SimpleNamespace(record=State(world.state).get(table, key))

    world = Clinics()
    world.join(GUEST, "North", RESEARCHER)
    for site, name in zip(WORKERS, "ABC", strict=True):
        world.join(site, name, SITE)
        world.do((site, replace(OFFER, takes_researchers=True)))
    check_submission(State(world.state), GUEST.address, request())
    for other in (BOB, WORKERS[0]):
        with pytest.raises(Invalid, match="study_not_offered"):
            check_submission(State(world.state), other.address, request())
    named = [site.address for site in WORKERS]
    circle = await prove_circle(SimpleNamespace(prove=prove), GUEST.address, named)
    assert [*map(str, (circle.submitter, *circle.sites))] == ["North", "A", "B", "C"]
    assert circle.standing == "The submitter is not one of the sites. It also runs a validator."
    assert "members" in circle.audience


async def test_neither_a_restart_nor_a_new_key_forgets_the_limits(sites, tmp_path):
    old, new = sites.folders[0], tmp_path / "new"
    strict = replace(ALL, rules=replace(ALL.rules, cell_min=9))
    await sites.start(0, needs_approval=True, left_out=["z"], studies=strict)
    await sites.stop(0)
    (old / USED).mkdir(exist_ok=True)
    (old / USED / "a.used").touch()
    new.mkdir()
    for folder in (old, new):
        inherit_folder(folder, "East")
        with pytest.raises(Invalid, match="had --leave-out 'z', stricter disclosure rules"):
            await contribute(
                sites.rig.urls, KEYS[0], sites.files[0], folder, studies=ALL, needs_approval=True
            )
    assert (new / USED / "a.used").exists()
    inherit_folder(sites.folders[1], "West")
    assert not (sites.folders[1] / "limits").exists()
    (old / "limits").unlink()
    await sites.start(0, needs_approval=True)
