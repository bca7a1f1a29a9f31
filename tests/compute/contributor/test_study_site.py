"""Sites on the real ledger, in this process. A test makes each block, so it can stop anywhere."""

import errno
import math
import shutil
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

import numpy as np
import pandas as pd
import pytest
import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.approval.desk import RequestDesk
from compute.contributor.log.kinds import LABELS
from compute.contributor.log.store import SiteLog
from compute.contributor.registration import withdraw_studies
from compute.contributor.standalone import errands
from compute.contributor.studies import attending, journal
from compute.contributor.studies.journal import list_journals, read_study_key
from compute.privacy.accounts import find_accounts, name_place, read_account
from compute.privacy.budget import PrivacyBudget
from compute.sdk.contributing import Consent, DisclosureRules, StudyConsent, contribute
from compute.sdk.studies import order_study, submit_study
from compute.sdk.study_folder import save_study
from compute.studies.course import StudyCourse
from compute.studies.sealing import SHARED_REASON, open_reason, result_secret
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.ledger.compute.records import WORKERS
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import AGREEMENTS, SITE_OFFERS, STUDIES, STUDY_STEPS, step_key
from p2p_aios.sdk import Client, chapters
from p2p_aios.sdk.blobs import Blobs
from p2p_aios.sdk.datasets import DatasetClient
from p2p_aios.sdk.storage import StorageClient, deals
from p2p_aios.types.compute import JobKind
from p2p_aios.types.money import Transfer
from p2p_aios.types.privacy import UNBOUNDED
from p2p_aios.types.studies import StopCause, StudySite, StudyStatus
from p2p_aios.units import AIOS, ZERO_HASH, Amount
from tests.cli.test_storage_deals import BLOCK_S, offer_storage, play_providers
from tests.compute.contributor.test_standalone import hurry_errands, open_rig
from tests.live.aios_here import AiosHere
from tests.rpc.world import ALICE, GENESIS
from tests.sdk.test_learning import beside
from tests.studies.local import frame_of

KEYS = [KeyPair.from_secret(bytes([0x51 + site]) * 32) for site in range(2)]
SITES = [StudySite(key.address, f"site-{site}") for site, key in enumerate(KEYS)]
CONSENT = Consent(frozenset({ALICE.address}), partners=frozenset(key.address for key in KEYS))
RULES = DisclosureRules(allows_two_sites=True)
ALL = StudyConsent(frozenset({"all"}), RULES)


@pytest.fixture(autouse=True)
def hurry(monkeypatch, tmp_path):
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    hurry_errands(monkeypatch)


def rows_of(site):
    """Fewer than a training needs."""
    noise = np.random.default_rng(site).normal(size=(2, 29))
    return pd.DataFrame({"x": np.arange(29), "y": np.arange(29) + noise[0], "z": noise[1]})


class Consortium:
    def __init__(self, rig, nursery, client):
        self.rig, self.nursery, self.client, self.running = rig, nursery, client, {}
        self.files = [rig.folder / f"{site.name}.csv" for site in SITES]
        self.folders = [rig.folder / site.name for site in SITES]

    async def start(self, site, **changes):
        await self.stop(site)
        scope, ended = self.running[site] = trio.CancelScope(), trio.Event()
        bonds, own = [], (KEYS[site], self.files[site], self.folders[site])
        options = {"consent": CONSENT, "studies": ALL, "registered": bonds.append} | changes

        async def run():
            with scope:
                await contribute(self.rig.urls, *own, **options)
            ended.set()

        self.nursery.start_soon(run)
        await self.rig.until(lambda: bonds and self.read(SITE_OFFERS, KEYS[site].address))

    async def stop(self, site):
        if site in self.running:
            scope, ended = self.running.pop(site)
            scope.cancel()
            await ended.wait()

    def read(self, table, key):
        return self.rig.read(lambda state, key: State(state).get(table, key), key)

    async def submit(self, formula="y ~ x", where=None):
        ids, order = [], order_study("regress", where, formula=formula)

        async def submit():
            ids.append(await submit_study(self.client, ALICE, order, SITES))

        self.nursery.start_soon(submit)
        return (await self.rig.until(lambda: ids))[0]

    async def until(self, id, condition):
        await self.rig.until(lambda: condition(self.read(STUDIES, id)))

    async def ending(self, id):
        """The status, or else the cause, code and message of the stop."""
        await self.until(id, lambda study: not study.status.is_open)
        study, spec = self.read(STUDIES, id), self.read(AGREEMENTS, id).spec
        if study.stop is None:
            return study.status
        return study.stop.cause, *open_reason(study.stop.reason, result_secret(ALICE, spec))

    async def halt(self, id, step):
        """Stop site 0 when both have answered this step."""
        await self.until(id, lambda study: study.step == step)
        with trio.fail_after(50):
            while len(self.rig.solo.waiting) < 2:
                await trio.sleep(0.01)
        await self.stop(0)
        await self.rig.solo.finalize()

    def cost(self):
        return read_account(find_accounts(self.folders[0]), name_place(self.files[0])).cost

    async def aios(self, *words):
        run = partial(AiosHere({}), *words, "--folder", self.folders[0])
        return await trio.to_thread.run_sync(run)


@asynccontextmanager
async def open_consortium(folder, **changes):
    async with (
        open_rig(folder, **changes) as rig,
        Client(rig.urls[1]) as client,
        trio.open_nursery() as nursery,
    ):
        sites = Consortium(rig, nursery, client)
        for site, key in enumerate(KEYS):
            await rig.solo.act((ALICE, Transfer(key.address, Amount(50 * AIOS))))
            rows_of(site).to_csv(sites.files[site], index=False)
            await sites.start(site)
        yield sites
        nursery.cancel_scope.cancel()


@pytest.fixture
async def sites(tmp_path):
    # In short epochs, storage providers that answer no challenge would lose their deals.
    params = replace(GENESIS.params, epoch_blocks=1200)
    async with open_consortium(tmp_path, params=params) as consortium:
        yield consortium


@pytest.fixture
def measured(monkeypatch):
    """The site and the state of each vector."""
    calls, measure = [], StudyCourse.measure

    def counting(course, rows):
        calls.append((rows.site, course.state))
        return measure(course, rows)

    monkeypatch.setattr(StudyCourse, "measure", counting)
    return calls


async def test_a_study_keeps_its_rows_over_a_restart_and_leaves_key_and_result(sites, measured):
    id, kept = await sites.submit(), sites.folders[0] / "studies"
    await sites.halt(id, 1)
    assert sites.cost() == UNBOUNDED
    assert not [path for path in (kept, *kept.rglob("*")) if path.stat().st_mode & 0o077]
    rows_of(7).to_csv(sites.files[0], index=False)
    await sites.start(0)
    assert await sites.ending(id) is StudyStatus.DONE
    assert len(measured) == len(set(measured))
    saved = await save_study(sites.client, id, ALICE, sites.rig.folder / "result")
    pooled = pd.concat(map(rows_of, range(2)))
    estimates = list(frame_of(saved.result, "coefficients").estimate)
    assert estimates == pytest.approx(np.polyfit(pooled.x, pooled.y, 1)[::-1], rel=1e-8)
    await sites.rig.until(lambda: not any((kept / "open").iterdir()))
    result = (kept / "keys" / f"{id.hex()}.result").read_bytes()
    assert cid_of(result) == sites.read(STUDIES, id).messages[0]
    key = read_study_key(sites.folders[1], id).hex()
    assert await sites.aios("study", "key", id.hex()[:4]) == {"key": key}
    await sites.aios("study", "key", id.hex(), "-o", file := sites.rig.folder / "key")
    assert (file.read_text(), file.stat().st_mode & 0o077) == (f"{key}\n", 0)
    assert sites.read(WORKERS, KEYS[0].address) is None


async def test_a_full_disk_only_delays_and_nothing_is_measured_twice(sites, measured, monkeypatch):
    failed, write = set(), journal.replace_file

    def fail_once(path, data):
        if path not in failed:
            failed.add(path)
            raise OSError(errno.ENOSPC, "No space left on device")
        write(path, data)

    monkeypatch.setattr(journal, "replace_file", fail_once)
    assert await sites.ending(await sites.submit()) is StudyStatus.DONE
    assert {"start", "join", "answer-1"} < {path.name for path in failed}
    assert len(measured) == len(set(measured))


async def test_a_site_that_has_lost_something_ends_the_study(sites, measured):
    for name, damage, code in (
        (".", shutil.rmtree, "study_state_lost"),
        ("answer-1", lambda path: path.unlink(), "study_state_lost"),
        ("start", lambda path: path.write_bytes(path.read_bytes()[:-1]), "study_state_lost"),
        ("rows/0.arrow", lambda path: path.write_bytes(b"other"), "study_rows_lost"),
    ):
        await sites.halt(id := await sites.submit(), 1)
        damage(journal.StudyJournal(sites.folders[0], id).place / name)
        measured.clear()
        await sites.start(0)
        assert (await sites.ending(id))[:2] == (StopCause.FAILED, code)
        assert 0 not in dict(measured)


async def test_consent_is_checked_again_after_a_restart(sites):
    for changes, code in (
        ({"consent": replace(CONSENT, submitters=frozenset())}, "submitter_not_allowed"),
        ({"consent": replace(CONSENT, partners=frozenset({ALICE.address}))}, "unknown_partner"),
        ({"studies": replace(ALL, rules=replace(RULES, cell_min=5))}, "study_rejected"),
        ({"left_out": ["x"]}, "study_rejected"),
        ({"studies": None, "kinds": [JobKind.EVALUATE]}, "kind_not_allowed"),
    ):
        await sites.start(0)
        await sites.until(id := await sites.submit(), lambda s: s.status is StudyStatus.RUNNING)
        await sites.start(0, **changes)
        assert (await sites.ending(id))[:2] == (StopCause.DECLINED, code)
    await sites.rig.until(lambda: not sites.read(SITE_OFFERS, KEYS[0].address).offer.kinds)
    await sites.rig.until(lambda: not list_journals(sites.folders[0]))


async def test_a_budget_from_elsewhere_declines_until_the_owner_lifts_it(sites):
    copy = sites.rig.folder / "copy.csv"
    shutil.copy(sites.files[0], copy)
    PrivacyBudget(find_accounts(copy.parent), 3).belong_to(name_place(copy), copy.parent / "none")
    ending = await sites.ending(await sites.submit())
    assert (*ending[:2], sites.cost()) == (StopCause.DECLINED, "privacy_budget_spent", 0)
    await sites.start(0, consent=replace(CONSENT, epsilon_max=math.inf))
    # No site remembers the rows of the first study, so none asks its owner.
    await sites.rig.until(lambda: not list_journals(sites.folders[1]))
    assert await sites.ending(await sites.submit(where="x > 2")) is StudyStatus.DONE


async def test_refusals_name_no_cell_and_no_path(sites, monkeypatch, caplog):
    def fail(*_):
        raise ValueError(str(987_654_321_987))

    await sites.start(0, left_out=["z"])
    for asked in ({"formula": "y ~ z"}, {"where": "z > 0"}):
        ending = await sites.ending(await sites.submit(**asked))
        assert ending[:2] == (StopCause.REFUSED, "unknown_column")
        assert ending[2].startswith(SHARED_REASON) == ("formula" in asked)
    monkeypatch.setattr(StudyCourse, "measure", fail)
    failed = await sites.ending(await sites.submit())
    sites.files[0].write_text("x,y,z\n1,2,3\n1,2,3\n4,5,6,987654321987,8\n")
    unread = await sites.ending(await sites.submit())
    assert (failed[1], unread[1]) == ("study_failed", "data_unreadable")
    assert "987654321987" not in caplog.text + failed[2] + unread[2]
    assert "site-0" not in unread[2]


async def test_studies_that_differ_by_a_row_wait_for_the_owner_also_if_concurrent(sites):
    def waiting():
        kept = RequestDesk(sites.folders[0]).list_requests()
        return [filed.request.work for filed in kept if filed.status == "waiting"]

    await sites.stop(0)
    await sites.stop(1)
    ids = [await sites.submit(where=f"x >= {least}") for least in range(3)]
    await sites.start(0)
    await sites.rig.until(lambda: len(waiting()) == 2)
    shown = await sites.aios("worker", "requests")
    second, third = (bytes.fromhex(request["work"]) for request in shown)
    (first,) = set(ids) - {second, third}
    assert first.hex() in shown[0]["concerns"]
    assert "formula: y ~ x" in shown[0]["question"]
    assert sites.read(AGREEMENTS, second).joins[0] is None
    await sites.aios("worker", "approve", second.hex()[:12])
    await sites.rig.until(lambda: sites.read(AGREEMENTS, second).joins[0])
    # What the owner has read about the third study does not name the second.
    await sites.aios("worker", "approve", third.hex())
    await sites.rig.until(lambda: waiting() == [third])
    assert second.hex() in (await sites.aios("worker", "reject", third.hex()[:12]))["concerns"]
    assert (await sites.ending(third))[:2] == (StopCause.DECLINED, "study_rejected")
    await sites.start(1, studies=replace(ALL, approves_all=True))
    assert [await sites.ending(id) for id in (first, second)] == [StudyStatus.DONE] * 2


async def test_a_node_that_hides_events_and_drops_transactions_only_delays(tmp_path, monkeypatch):
    async def drop(*_):
        return ZERO_HASH

    monkeypatch.setattr(errands, "SHOWN_S", 0.1)
    async with open_consortium(tmp_path, has_events=False) as sites:
        await sites.until(id := await sites.submit(), lambda study: study.step == 1)
        sites.rig.first.submit = drop
        assert await sites.ending(id) is StudyStatus.DONE
        # An answer that is read from the journal and sent again is still the same entry.
        for folder in sites.folders:
            logged = SiteLog(folder).run("SELECT kind, digest FROM entries")
            assert {kind for kind, _ in logged} <= LABELS.keys()
            assert len({digest for _, digest in logged}) == len(logged)


async def test_messages_that_the_nodes_have_lost_are_uploaded_again(sites, monkeypatch):
    async def refuse(*_):
        raise Invalid("batch_too_large", "these nodes take no batches either")

    monkeypatch.setattr(Blobs, "get_small", refuse)
    monkeypatch.setattr(attending, "FETCHES_MAX", 1)
    monkeypatch.setattr(attending, "STALLED_S", 0.2)
    await sites.halt(id := await sites.submit(), 1)
    for step in range(2):
        for cid in sites.read(STUDY_STEPS, step_key(id, step)).messages:
            sites.rig.solo.blobs.lend(cid).unlink()
    await sites.start(0)
    assert await sites.ending(id) is StudyStatus.DONE


async def test_a_worker_can_be_a_site_too(sites):
    await sites.start(0, kinds=[JobKind.TRAIN], consent=replace(CONSENT, rows_min=1))
    assert sites.read(WORKERS, KEYS[0].address).kinds == (JobKind.TRAIN,)
    assert await sites.ending(await sites.submit()) is StudyStatus.DONE
    await sites.stop(0)
    own = (sites.rig.urls, KEYS[0], sites.files[0], sites.folders[0])
    with pytest.raises(AiosError, match="unknown_column"):
        await contribute(*own, consent=CONSENT, studies=ALL, left_out=["nmae"])


async def test_a_model_serves_only_its_submitter_and_goes_only_to_signed_keys(sites):
    order, solo = replace(order_study("describe"), attachment=b"model"), sites.rig.solo
    await sites.stop(1)
    async with beside(solo.run):
        spec = sites.read(AGREEMENTS, await submit_study(sites.client, ALICE, order, SITES)).spec
    first, second = (sites.read(SITE_OFFERS, key.address).offer for key in KEYS)
    await sites.start(0, consent=replace(CONSENT, submitters=CONSENT.partners))
    (copy,) = await solo.act((KEYS[1], spec))
    await sites.until(copy, lambda study: study.stop)
    assert "belongs to another submitter" in (await sites.ending(copy))[2]
    for forged in (first, replace(second, key=first.key)):
        await solo.act((KEYS[1], forged))
        with pytest.raises(Invalid, match="order_unsigned"):
            await submit_study(sites.client, ALICE, order, SITES)


async def test_a_contributor_in_a_cluster_withdraws_its_offer(sites, caplog):
    await sites.stop(0)
    policy = Policy(sites.rig.solo.chain.chain_id, AIOS, ())
    async with beside(sites.rig.solo.run):
        for key in (ALICE, KEYS[0]):
            await withdraw_studies(Agent(key, policy, None, sites.folders[0], None), sites.client)
    assert sites.read(SITE_OFFERS, KEYS[0].address).offer.kinds == ()
    assert "cannot check" not in caplog.text


@pytest.mark.slow
async def test_a_study_ends_with_the_grant_of_its_data(sites, measured, monkeypatch):
    monkeypatch.setattr(deals, "POLL_S", BLOCK_S)
    solo, storage = sites.rig.solo, StorageClient(sites.client, ALICE)
    dataset = sites.rig.folder / "dataset"
    await DatasetClient(sites.client, ALICE).pump_in(str(sites.files[0]), dataset)
    await offer_storage(solo)
    async with beside(play_providers, solo, sites.client, lambda: False):
        sites.files[0] = (await storage.put(dataset, days=1)).cid
        await storage.grant(sites.files[0], [KEYS[0].public_key])
    await sites.start(0)
    await sites.stop(1)
    id = await sites.submit()
    await sites.rig.until(lambda: sites.read(AGREEMENTS, id).joins[0], pause_s=0.3)
    async with beside(play_providers, solo, sites.client, lambda: False):
        await storage.revoke(sites.files[0])
    await sites.start(1)
    assert (await sites.ending(id))[::2] == (StopCause.DECLINED, "the grant of its data has ended")
    assert 0 not in dict(measured)
    await sites.rig.until(lambda: not list_journals(sites.folders[0]))


async def test_a_site_says_why_it_cannot_join(sites, monkeypatch, caplog):
    assert "can join no study" not in caplog.text
    await sites.start(0, studies=replace(ALL, rules=DisclosureRules()))
    assert "can join no study" in caplog.text
    monkeypatch.setitem(chapters._NEWEST, "studies", 99)
    newcomer = sites.rig.urls, generate_key(), sites.files[0], sites.rig.folder / "new"
    sites.nursery.start_soon(partial(contribute, *newcomer, consent=CONSENT, studies=ALL))
    await sites.rig.until(lambda: "a site needs version 99 of studies" in caplog.text)
    with pytest.raises(Invalid, match="a study needs version 99 of studies"):
        await submit_study(sites.client, ALICE, order_study("describe"), SITES)
