"""A site's owner is shown what the site calculates, also if the validators certify false records.

East asks only the false node. Its owner has confirmed South and West, and has a standing rule for
the researcher. The founder runs two further sites.
"""

import json
import shutil
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from compute.contributor.approval.desk import RequestDesk
from compute.contributor.approval.limits import USED
from compute.contributor.approval.parties import fingerprint_of, prove_circle
from compute.contributor.approval.request import RequestParty
from compute.contributor.approval.standing import StandingRule
from compute.contributor.log.kinds import read_message
from compute.contributor.log.listing import read_entries
from compute.contributor.log.store import SiteLog
from compute.contributor.studies.journal import OPEN, PLAIN_RESULT, StudyJournal, list_journals
from compute.sdk.contributing import Consent, StudyConsent, contribute
from compute.sdk.studies import _draft, order_study
from compute.sdk.study_folder import save_study
from compute.studies.sealing import box_key, open_reason, result_secret
from p2p_aios.codec.cid import parse_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.membership.records import MEMBER_RECORDS
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import (
    AGREEMENTS,
    SITE_OFFERS,
    STUDIES,
    STUDY_STEPS,
    SiteSignature,
    StudyAgreement,
    StudyRecord,
    first_transcript,
    step_key,
)
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from p2p_aios.types.studies import AnswerStep, StudySite, StudyStatus, result_digest
from p2p_aios.units import AIOS, ZERO_HASH
from tests.compute.contributor.false_node import FalseNode
from tests.compute.contributor.test_desk import REQUEST
from tests.compute.contributor.test_standalone import open_rig
from tests.compute.contributor.test_study_site import hurry, rows_of  # noqa: F401
from tests.ledger.world import key
from tests.live.aios_here import AiosHere
from tests.rpc.world import ALICE

EAST, SOUTH, WEST = TRUE = [key(name) for name in ("East", "South", "West")]
FAKES = [key("fake South"), key("fake West")]
STRANGER = key("stranger")
ALL = StudyConsent(frozenset({"all"}))
UNSIGNED = "order_unsigned", "the submitter has not signed what the state shows"


def addresses(sites):
    return tuple(site.address for site in sites)


def draft(sites, where=None, submitter=ALICE, derive=None):
    named = [StudySite(site.address, f"site-{place}") for place, site in enumerate(sites)]
    spec = _draft(order_study("regress", where, derive=derive, formula="y ~ 1"), named, 9999, 0)
    return replace(spec, result_key=box_key(result_secret(submitter, spec)))


class Clinics:
    def __init__(self, rig, nursery):
        self.rig, self.node, self._nursery, self._running = rig, FalseNode(rig), nursery, {}
        self.folder = self.folder_of(EAST)
        self.desk = RequestDesk(self.folder)

    def folder_of(self, site):
        return self.rig.folder / site.address.hex()

    def read(self, table, id):
        return self.rig.read(lambda state, id: State(state).get(table, id), id)

    async def start(self, *sites):
        for site in sites:
            if not (file := self.folder_of(site).with_suffix(".csv")).exists():
                rows_of(site.address[0]).to_csv(file, index=False)
                await self.rig.solo.act((ALICE, Transfer(site.address, 50 * AIOS)))
            self._nursery.start_soon(self._run, site, file)
        await self.rig.until(lambda: all(self.read(SITE_OFFERS, it.address) for it in sites))

    async def _run(self, site, file):
        scope, ended = self._running[site.address] = trio.CancelScope(), trio.Event()
        consent = Consent(frozenset(addresses([ALICE, STRANGER])))
        own = site, file, self.folder_of(site)
        with scope:
            if site is EAST:
                await contribute(
                    self.node.url, *own, consent=consent, studies=ALL, needs_approval=True
                )
            else:
                consent = replace(consent, partners=frozenset(addresses(TRUE + FAKES)))
                studies = replace(ALL, approves_all=True)
                await contribute(self.rig.urls[1], *own, consent=consent, studies=studies)
        ended.set()

    async def stop(self, site):
        scope, ended = self._running.pop(site.address)
        scope.cancel()
        await ended.wait()

    def approve(self, id, sites, submitter=ALICE):
        """As the owner does, who has heard the fingerprint of these sites on the telephone."""
        parties = tuple(RequestParty(site.address, "") for site in sites)
        chain, asker = self.rig.solo.chain.chain_id, RequestParty(submitter.address, "")
        shown = {"site": EAST.address, "sites": parties, "submitter": asker, "kind": "regress"}
        self.desk.consider(request := replace(REQUEST, chain_id=chain, work=id, **shown))
        if self.desk.latest(id).status == "waiting":
            self.desk.approve(request.digest.hex(), "test", fingerprint_of(chain, parties))

    async def submit(self, sites, where=None, submitter=ALICE, derive=None):
        """Its id, before any block has it."""
        self.spec, self.submitter = draft(sites, where, submitter, derive), submitter
        return await self.rig.solo.transactions.submit_own(submitter, self.spec)

    async def ending(self, id):
        """The status, or else the code and message of the stop."""
        await self.rig.until(lambda: (it := self.read(STUDIES, id)) and not it.status.is_open)
        if (study := self.read(STUDIES, id)).stop is None:
            return study.status
        return open_reason(study.stop.reason, result_secret(self.submitter, self.spec))

    def assert_untouched(self, id):
        """Nobody was asked, no row was copied, and no key has left."""
        assert (self.desk.latest(id), list_journals(self.folder)) == (None, [])
        sent = read_entries(SiteLog(self.folder), id.hex())
        assert {entry.what for entry in sent} == {"refusal with encrypted reason: declined"}

    async def check_log(self, *options):
        words = (*options, "--rpc", self.node.url, "worker", "log", "--check")
        run = partial(AiosHere({}).run, *words, "--folder", self.folder)
        status, out, errors = await trio.to_thread.run_sync(run)
        return status, out + errors


@asynccontextmanager
async def open_clinics(folder, *sites):
    async with open_rig(folder) as rig, trio.open_nursery() as nursery:
        clinics = Clinics(rig, nursery)
        await clinics.start(*sites)
        clinics.approve(ZERO_HASH, TRUE)
        clinics.desk.add_rule(StandingRule((RequestParty(ALICE.address, ""),)))
        yield clinics
        nursery.cancel_scope.cancel()


@pytest.fixture
async def clinics(tmp_path):
    async with open_clinics(tmp_path, *TRUE) as opened:
        yield opened


async def test_true_partners_in_the_record_do_not_get_false_ones_approved(tmp_path):
    async with open_clinics(tmp_path, EAST, *FAKES) as clinics:
        honest = await clinics.submit([EAST, *FAKES])
        filed = await clinics.rig.until(lambda: clinics.desk.latest(honest))
        assert filed.status == "waiting", "the rule does not cover the founder's sites"

        id = await clinics.submit([EAST, *FAKES])
        clinics.node.change(STUDIES, id, sites=addresses(TRUE))
        assert await clinics.ending(id) == UNSIGNED
        assert clinics.desk.latest(id) is None
        assert clinics.read(AGREEMENTS, id).joins[0] is None


@pytest.mark.parametrize(
    "lie",
    [
        {"submitter": STRANGER.address},
        {"id": bytes([7]) * 32},
        {"sites": addresses([SOUTH, EAST, WEST])},
        {"sites": addresses([SOUTH, WEST, STRANGER])},
        {"messages": (None, None)},
    ],
    ids=["submitter", "id", "order of sites", "without this site", "too few places"],
)
async def test_a_record_that_differs_from_the_order_ends_the_study(clinics, lie):
    id = await clinics.submit(TRUE)
    clinics.node.change(STUDIES, id, **lie)
    assert await clinics.ending(id) == UNSIGNED
    clinics.assert_untouched(id)
    (entry,) = read_entries(SiteLog(clinics.folder), id.hex())
    assert entry.submitter == format_address(ALICE.address)


async def test_a_cohort_that_is_shown_only_at_first_does_not_select_the_rows(clinics):
    id = await clinics.submit(TRUE)
    narrow = replace(clinics.spec, cohort=draft(TRUE, "x == 3").cohort)

    def only_at_first(agreement):
        return agreement and (agreement if clinics.node.told else replace(agreement, spec=narrow))

    clinics.node.certify(AGREEMENTS, id, only_at_first)
    assert await clinics.ending(id) == UNSIGNED
    clinics.assert_untouched(id)


@pytest.mark.parametrize(
    ("sites", "why"),
    [([EAST, SOUTH, *[WEST] * 62], "names a site twice"), ([SOUTH, WEST], "not name this site")],
    ids=["copies of a partner shrink the noise", "without this site"],
)
async def test_a_signed_order_that_the_ledger_would_refuse_is_declined(clinics, caplog, sites, why):
    id = clinics.node.invent(ALICE, spec := draft(sites))
    empty, status = (None,) * len(sites), StudyStatus.JOINING
    asked = id, ALICE.address, addresses(sites), spec.kind, spec.steps_max
    record = StudyRecord(*asked, status, 1, 9999, 0, 0, ZERO_HASH, None, empty, empty)
    clinics.node.certify(STUDIES, id, lambda _: record)
    clinics.node.certify(AGREEMENTS, id, lambda _: StudyAgreement(spec, empty))
    clinics.node.change(SITE_OFFERS, EAST.address, open=(id,))
    await clinics.rig.until(lambda: read_entries(SiteLog(clinics.folder), id.hex()))
    assert why in caplog.text
    clinics.assert_untouched(id)


async def test_without_the_signed_order_nobody_is_asked(clinics, caplog):
    clinics.node.withhold(id := await clinics.submit(TRUE))
    await clinics.rig.until(lambda: "unknown_transaction" in caplog.text)
    assert (clinics.desk.latest(id), list_journals(clinics.folder)) == (None, [])
    clinics.node.stop_lying()
    assert await clinics.ending(id) is StudyStatus.DONE


async def test_a_step_with_too_few_messages_only_delays(clinics, caplog):
    id = await clinics.submit([SOUTH, WEST, EAST])
    clinics.node.certify(
        STUDY_STEPS, step_key(id, 0), lambda it: it and replace(it, messages=it.messages[:2])
    )
    await clinics.rig.until(lambda: "order_unsigned" in caplog.text)
    clinics.node.stop_lying()
    assert await clinics.ending(id) is StudyStatus.DONE


async def test_a_false_end_does_not_make_the_site_forget_its_used_rows(clinics):
    def before_the_first_sum(study):
        return study and (study if study.status.is_open else replace(study, step=0))

    clinics.node.certify(STUDIES, id := await clinics.submit(TRUE), before_the_first_sum)
    assert await clinics.ending(id) is StudyStatus.DONE
    await clinics.rig.until(lambda: not list_journals(clinics.folder))
    assert len(list((clinics.folder / USED).glob("*.used"))) == 1
    nearly_all = await clinics.submit(TRUE, "x != 3")
    filed = await clinics.rig.until(lambda: clinics.desk.latest(nearly_all))
    assert (filed.status, "single people" in filed.request.concerns) == ("waiting", True)


async def test_two_names_for_one_account_do_not_hide_that_a_site_is_asking():
    names = iter("ABCD")

    async def prove(table, _key=b""):
        member = SimpleNamespace(name=next(names)) if table is MEMBER_RECORDS else None
        return SimpleNamespace(record=member)

    circle = await prove_circle(SimpleNamespace(prove=prove), SOUTH.address, addresses(TRUE))
    assert circle.standing == "The submitter is also one of the sites."
    assert circle.submitter == circle.sites[1]


@pytest.mark.parametrize("shown", [(TRUE, ALICE), ([EAST, *FAKES], STRANGER)], ids=["sites", "who"])
async def test_an_approval_from_a_false_record_does_not_outlast_the_upgrade(tmp_path, shown):
    async with open_clinics(tmp_path, EAST, *FAKES) as clinics:
        await clinics.stop(EAST)
        clinics.approve(id := await clinics.submit([EAST, *FAKES]), *shown)
        await clinics.start(EAST)
        code, why = await clinics.ending(id)
        assert (code, "the owner was shown other sites" in why) == ("order_unsigned", True)
        assert clinics.read(AGREEMENTS, id).joins[0] is None


async def test_the_log_check_finds_an_earlier_study_with_false_partners(clinics):
    id = await clinics.submit(TRUE)
    assert await clinics.ending(id) is StudyStatus.DONE
    await clinics.stop(EAST)
    status, said = await clinics.check_log()
    assert (status, "agree with their signed orders: 1\n✓" in said) == (0, True), said

    clinics.node.withhold(id)
    status, said = await clinics.check_log()
    assert (status, "✓" in said) == (3, False)
    assert (
        f"? The node lacks the signed order, or the log the first step, of: {id.hex()[:12]}" in said
    )

    clinics.node.stop_lying()
    (clinics.folder / "requests" / id.hex()).unlink()
    clinics.approve(id, [EAST, *FAKES])
    status, said = await clinics.check_log()
    assert (status, "order_unsigned" in said, "✓" in said) == (1, True, False)
    assert f"✗ study {id.hex()[:12]}: the owner was shown other sites" in said
    status, said = await clinics.check_log("--json")
    studies = json.loads(said.splitlines()[0])["check"]["studies"]
    assert (status, studies["confirmed"], len(studies["mismatches"])) == (1, 0, 1)


async def test_the_log_check_finds_sums_that_were_masked_for_another_order(clinics):
    """0.13.0 could file and log an order with the founder's sites under the id of a true one."""
    id = await clinics.submit(TRUE)
    assert await clinics.ending(id) is StudyStatus.DONE
    await clinics.stop(EAST)
    log, first = SiteLog(clinics.folder), "WHERE kind = 'AnswerStep' AND step = 0"
    ((cid,),) = log.run(f"SELECT cid FROM entries {first}")
    used = replace(clinics.read(AGREEMENTS, id), spec=draft([EAST, *FAKES]))
    answer = read_message(AnswerStep(id, 0, first_transcript(used), parse_cid(cid)))
    log.run(f"UPDATE entries SET digest = ? {first}", answer.digest)
    clinics.node.certify(AGREEMENTS, id, lambda _: used)
    status, said = await clinics.check_log()
    assert (status, "masked its sums for another order" in said) == (1, True)

    log.run(f"DELETE FROM entries {first}")
    _, said = await clinics.check_log("--json")
    studies = json.loads(said.splitlines()[0])["check"]["studies"]
    assert studies == {"confirmed": 0, "unchecked": [id.hex()], "mismatches": []}


async def test_deleting_the_open_studies_drops_rows_that_0_13_0_has_chosen(clinics):
    """As the changelog advises: a waiting study gets new rows, and one that was joined ends."""
    await clinics.rig.solo.act((ALICE, Transfer(STRANGER.address, 50 * AIOS)))
    await clinics.stop(WEST)
    waiting = await clinics.submit(TRUE, submitter=STRANGER)
    filed = await clinics.rig.until(lambda: clinics.desk.latest(waiting))
    joined = await clinics.submit(TRUE)
    await clinics.rig.until(lambda: (it := clinics.read(AGREEMENTS, joined)) and it.joins[0])
    await clinics.stop(EAST)
    shutil.rmtree(clinics.folder / OPEN)
    await clinics.start(EAST)
    assert (await clinics.ending(joined))[0] == "study_state_lost"
    await clinics.rig.until(lambda: StudyJournal(clinics.folder, waiting).has("start"))
    assert clinics.desk.latest(waiting).request.data == filed.request.data


async def test_a_site_saves_its_result_only_with_the_signed_question(clinics, tmp_path):
    id = await clinics.submit(TRUE)
    assert await clinics.ending(id) is StudyStatus.DONE
    salted = StudyJournal(clinics.folder, id).kept_file(PLAIN_RESULT).read_bytes()
    forged = StudyAgreement(draft(FAKES, "x > 9"), (None, None))
    chain, commitment = clinics.rig.solo.chain.chain_id, clinics.read(STUDIES, id).commitment
    digest = result_digest(chain, id, first_transcript(forged), commitment)
    signatures = tuple(SiteSignature(it.public_key, it.sign_digest(digest)) for it in FAKES)
    async with Client(clinics.node.url) as client:
        await save_study(client, id, salted, tmp_path / "true")
        clinics.node.certify(AGREEMENTS, id, lambda _: forged)
        clinics.node.change(STUDIES, id, step=0, signatures=signatures)
        with pytest.raises(Invalid, match="order_unsigned"):
            await save_study(client, id, salted, tmp_path / "false")
