"""Standalone contributors that train only what their owners approve."""

import time
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

import pyarrow.csv
import pytest
import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.approval.desk import RequestDesk
from compute.contributor.approval.parties import fingerprint_of
from compute.contributor.approval.standing import StandingRule
from compute.contributor.approval.task_gate import TaskGate
from compute.contributor.assigned_jobs import AssignedJobs
from compute.contributor.log import checking
from compute.contributor.log.listing import read_entries
from compute.contributor.log.store import SiteLog
from compute.contributor.orders import OrderedRound
from compute.contributor.rounds import RoundWork
from compute.privacy.accounts import find_accounts, name_place, open_account
from compute.sdk.contributing import Consent, contribute
from compute.sdk.learning import TaskWishes, draft_task
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.learning.approvals import TASK_DECISIONS
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.lookup import read_task, read_worker
from p2p_aios.ledger.state import State
from p2p_aios.node.work.worker_duties import TrainDuty, order_training
from p2p_aios.solo.chain import open_solo
from p2p_aios.solo.rounds import find_round, inspect_updates
from p2p_aios.types.compute import JobKind
from p2p_aios.types.gateway import Terms
from p2p_aios.types.job_work import RunJob
from p2p_aios.types.learning import CommitUpdate, Verdict
from p2p_aios.types.membership import DecideMembership, MembershipParameters, NameMember
from p2p_aios.units import AIOS, ZERO_HASH
from tests.compute.contributor import test_agent as asking
from tests.compute.contributor.test_desk import REQUEST
from tests.compute.contributor.test_standalone import (
    CAROL,
    LONG,
    ROWS,
    Rig,
    follow_the_clock,
    hurry_errands,
    open_rig,
)
from tests.compute.export.training import TEST, TRAIN, register_worker
from tests.compute.lesson import examine
from tests.ledger.membership.closed import closed_editions
from tests.ledger.world import key
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, GENESIS, VALIDATOR, WORKER

EAST, SOUTH, WEST = SITES = [key(name) for name in ("East", "South", "West")]
TERMS = Terms(ZERO_HASH, 0, 0, 0)


@pytest.fixture(autouse=True)
def hurry(monkeypatch):
    hurry_errands(monkeypatch)


class Clinics(Rig):
    def file(self, site):
        return self.folder / f"{site.address.hex()}.csv"

    def desk(self, site):
        return RequestDesk(self.file(site).with_suffix(""))

    async def ask(self, named=(), table="", **wishes):
        wished, sites = (
            TaskWishes(**{"rounds": 2, "model": "linear", "protection": "default"} | wishes),
            [s.address for s in named],
        )
        draft = draft_task(
            TRAIN, "plan", wished, test=TEST, contributors=sites, purpose="Plan beds", table=table
        )
        for blob in draft.uploads:
            self.solo.blobs.put(blob)
        self.spec = replace(draft.task, **LONG, updates_min=len(named) or 1)
        (self.task,) = await self.solo.act((ALICE, self.spec))

    async def waiting(self, site):
        latest = partial(self.desk(site).latest, self.task)
        await self.until(lambda: latest() and latest().status == "waiting")
        return latest().request

    async def approve(self, site):
        request = await self.waiting(site)
        fingerprint = fingerprint_of(request.chain_id, request.sites) if request.sites else None
        self.desk(site).approve(request.digest.hex(), "test", fingerprint)
        return request

    def round(self, number=0):
        return find_round(self.solo, self.task, number)

    async def reach(self, phase, number=0):
        await self.until(lambda: self.round(number) and self.round(number).phase is phase)

    def refusal(self, site):
        with self.solo.chain.state() as state:
            told = State(state).get(TASK_DECISIONS, self.task + site.address)
        return told and told.refusal


@asynccontextmanager
async def clinics(folder, *sites, consent=None):
    chapters = closed_editions(MembershipParameters(is_private=True))
    genesis = replace(GENESIS, timestamp_ms=time.time_ns() // 10**6, chapters=chapters)
    async with (
        open_solo(genesis, VALIDATOR) as solo,
        serving(backend=solo) as served,
        trio.open_nursery() as nursery,
    ):
        follow_the_clock(solo)
        rig = Clinics(solo, None, [served.url], folder)
        members = tuple(sorted(member.address for member in (ALICE, WORKER, *sites)))
        await solo.act((VALIDATOR, DecideMembership(members, True)))
        await solo.act((ALICE, NameMember("University")))
        join = partial(
            contribute, consent=consent, checked=genesis, kinds=[JobKind.TRAIN], needs_approval=True
        )
        for number, site in enumerate(sites):
            pyarrow.csv.write_csv(TRAIN[number:], file := rig.file(site))
            nursery.start_soon(join, rig.urls, site, file, file.with_suffix(""))
        await rig.until(lambda: all(rig.read(read_worker, site.address) for site in sites))
        yield rig
        nursery.cancel_scope.cancel()


async def test_a_task_waits_for_all_sites_and_again_after_a_table_has_changed(tmp_path):
    async with clinics(tmp_path, EAST, WEST) as rig:
        await rig.ask(table="main")
        request = await rig.approve(EAST)
        assert (request.submitter.name, request.purpose) == ("University", "Plan beds")
        assert (request.data.columns[0], request.data.rows, request.guarantee) == (
            "plan",
            300,
            None,
        )
        assert "customer_id" not in request.data.columns
        assert request.readers.startswith("All members of the network can read each update")
        await rig.waiting(WEST)
        await rig.until(
            lambda: rig.read(
                lambda state, at: State(state).get(TASK_DECISIONS, at), rig.task + EAST.address
            )
        )
        await rig.solo.finalize()
        assert rig.round() is None
        rig.desk(WEST).reject(rig.task.hex(), "test")
        await rig.reach(RoundPhase.INSPECT)
        assert [seat.worker for seat in rig.round().seats] == [EAST.address]
        pyarrow.csv.write_csv(TRAIN[:200], tmp_path / "new")
        (tmp_path / "new").replace(rig.file(EAST))
        assert not (await rig.until(lambda: rig.refusal(EAST))).is_final
        await examine(rig.solo, rig.task, 0)
        await rig.solo.finalize()
        assert rig.round(1) is None
        assert (await rig.approve(EAST)).data.rows == 200
        await rig.reach(RoundPhase.INSPECT, 1)
        await examine(rig.solo, rig.task, 1)
        await rig.until(lambda: not rig.desk(EAST).latest(rig.task).is_open)
    entries = read_entries(SiteLog(rig.file(EAST).with_suffix("")), rig.task.hex())
    assert (entries[-1].purpose, entries[-1].approver) == ("Plan beds", "test")


async def test_approved_sites_share_their_noise_without_being_given_as_partners(tmp_path):
    async with clinics(tmp_path, *SITES) as rig:
        await rig.ask(SITES, masked=True, epsilon=2)
        for site in SITES:
            request = await rig.approve(site)
        assert (request.is_masked, request.guarantee.epsilon) == (True, 2 * 10**9)
        await rig.reach(RoundPhase.INSPECT)
        rig.desk(WEST).withdraw(rig.task.hex(), "test")
        await inspect_updates(rig.solo, rig.round(), [Verdict.ACCEPTED] * 3)

        def unmasking():
            return {seat.worker for seat in rig.round().seats if seat.mask.has_unmasked}

        await rig.until(lambda: rig.refusal(WEST) and len(unmasking()) >= 2)
        assert unmasking() == {EAST.address, SOUTH.address}


async def test_after_a_withdrawal_even_a_committed_update_stays_here(tmp_path, caplog):
    async with clinics(tmp_path, EAST, consent=Consent(is_private_only=False)) as rig:
        await register_worker(rig.solo)
        rig.desk(EAST).add_rule(StandingRule(kinds=("train",)))
        await rig.ask()
        await rig.until(lambda: rig.round() and any(s.commitment for s in rig.round().seats))
        blobs = set(rig.solo.blobs)
        rig.desk(EAST).withdraw(rig.task.hex(), "test")
        await rig.solo.act((WORKER, CommitUpdate(rig.task, 0, ZERO_HASH)))
        await rig.until(lambda: "approval was withdrawn" in caplog.text and rig.refusal(EAST))
        assert (set(rig.solo.blobs), rig.round().revealed) == (blobs, ())


async def test_no_rule_approves_a_task_without_masks_or_an_epsilon_but_the_owner_can(tmp_path):
    async with clinics(tmp_path, EAST) as rig:
        rig.desk(EAST).add_rule(StandingRule(kinds=("train",)))
        await rig.ask()
        assert "neither masks nor an ε" in (await rig.approve(EAST)).concerns
        await rig.until(lambda: rig.round() and any(s.commitment for s in rig.round().seats))


async def test_it_declines_by_itself_only_if_no_row_is_the_cause(tmp_path):
    async with clinics(tmp_path, EAST, consent=Consent(rows_min=1000)) as rig:
        await rig.ask(table="labs")
        await rig.until(lambda: rig.read(read_task, rig.task).ending)
        assert (rig.refusal(EAST).code, rig.desk(EAST).list_requests()) == ("table_not_offered", [])
        await rig.ask()
        assert "300 rows are too few" in (await rig.waiting(EAST)).concerns
        assert rig.refusal(EAST) is None
        await rig.approve(EAST)
        await rig.until(lambda: rig.read(read_task, rig.task).ending)
        assert rig.refusal(EAST).detail == "its table cannot serve this task"


async def test_no_order_of_the_chain_goes_beyond_the_approval(tmp_path):
    async with clinics(tmp_path, EAST, consent=Consent(epsilon_max=10**6)) as rig:
        await rig.ask()
        request, spec = await rig.waiting(EAST), rig.spec
    assert request.guarantee.epsilon > 100 * 10**9, "mild noise, over all rounds"
    gate = TaskGate(rig.file(EAST).with_suffix(""))

    def train(number=0, base=spec.base, task=spec, version=3, data=request.data):
        asked = order_training(TrainDuty(rig.task, number, EAST.address), task, base, None, TERMS)
        try:
            gate.check_order(asked, OrderedRound(ALICE.address, version, task))
            return gate.check_training(asked, data)
        except AiosError as fault:
            return fault.code

    assert train() == "approval_awaited"
    gate.signed[rig.task] = spec, request
    assert train() == "approval_awaited"
    gate.desk.approve(rig.task.hex(), "test")
    assert [train(), train(), train(1)] == [None] * 3
    other = replace(spec, protection=None)
    assert {train(0), train(1, spec.test_shard), train(2), train(1, task=other)} == {
        "order_differs"
    }
    assert train(1, version=2) == "task_not_approved"
    assert train(1, data=replace(request.data, version=ZERO_HASH)) == "approval_awaited"


async def test_the_log_gets_a_name_that_was_not_known_in_time(tmp_path, monkeypatch):
    monkeypatch.setattr(checking, "PAUSE_S", 0.3)
    log = SiteLog(tmp_path / EAST.address.hex(), EAST.address)
    log.note(ZERO_HASH, submitter=format_address(ALICE.address), submitter_name="")
    async with clinics(tmp_path, EAST) as rig:
        await rig.until(lambda: log.facts(ZERO_HASH)["submitter_name"] == "University")


async def test_a_train_job_does_not_go_round_the_approval(tmp_path):
    policy = Policy(ZERO_HASH, AIOS, (JobKind.TRAIN,), needs_approval=True)
    agent = Agent(EAST, policy, ROWS, tmp_path, None)
    assert agent.submitters == (), "strangers can ask only in a private network"
    job = RunJob(EAST.address, TERMS, ZERO_HASH, 0, JobKind.TRAIN, (), b"")
    with pytest.raises(Invalid, match="task_not_approved"):
        await AssignedJobs(agent).run(job, [])


async def test_a_restart_forgets_neither_the_approvals_nor_a_withdrawal(tmp_path):
    policy, desk = Policy(ZERO_HASH, AIOS, (JobKind.TRAIN,)), RequestDesk(tmp_path)
    Agent(EAST, replace(policy, needs_approval=True), None, tmp_path, None)
    with pytest.raises(Invalid, match="add --require-approval"):
        Agent(EAST, policy, None, tmp_path, None)
    desk.consider(replace(REQUEST, work=asking.TRAIN.task))
    desk.withdraw(asking.TRAIN.task.hex(), "test")
    (tmp_path / "requests" / "required").unlink()
    agent = Agent(asking.KEY, replace(policy, chain_id=asking.CHAIN), None, tmp_path, None)
    assert not agent.may_release(asking.TRAIN.task)
    with pytest.raises(Invalid, match="task_not_approved"):
        await RoundWork(agent).train(asking.TRAIN, [asking.BASE])


async def test_it_finds_the_order_at_its_second_node(tmp_path):
    join = partial(contribute, consent=Consent(is_any_task=True), needs_approval=True)
    async with open_rig(tmp_path) as rig, trio.open_nursery() as nursery:
        nursery.start_soon(join, rig.urls, CAROL, tmp_path / "mine.npz", tmp_path / "w")
        await rig.until(lambda: rig.read(read_worker, CAROL.address))
        rig.first.transaction = lambda _: trio.lowlevel.checkpoint()
        task = await rig.submit()
        await rig.until(lambda: RequestDesk(tmp_path / "w").latest(task))
        nursery.cancel_scope.cancel()


async def test_it_does_not_start_on_a_chain_whose_tasks_cannot_wait(tmp_path):
    older = (replace(e, version=2) if e.chapter == "learning" else e for e in FIRST_EDITIONS)
    async with open_rig(tmp_path, chapters=tuple(older)) as rig:
        with pytest.raises(Invalid, match="approval of tasks needs version 3 of learning"):
            await contribute(
                rig.urls, CAROL, tmp_path / "mine.npz", tmp_path / "w", needs_approval=True
            )


@pytest.mark.parametrize("needs_approval", [False, True])
async def test_the_start_says_that_the_budget_is_used_up(tmp_path, caplog, needs_approval):
    caplog.set_level("INFO")
    pyarrow.csv.write_csv(TRAIN, file := tmp_path / "rows.csv")
    with open_account(find_accounts(tmp_path), name_place(file)) as account:
        account.cost = 10**15
    join = partial(contribute, consent=Consent(epsilon_max=3), needs_approval=needs_approval)
    async with open_rig(tmp_path) as rig, trio.open_nursery() as nursery:
        nursery.start_soon(join, rig.urls, CAROL, file, tmp_path / "w")
        await rig.until(lambda: "of 3, so every training will be declined" in caplog.text)
        nursery.cancel_scope.cancel()
    assert "features document" not in caplog.text


async def test_partners_limit_masked_tasks_without_an_epsilon_and_the_request_says_so(tmp_path):
    consent = Consent(partners=frozenset({EAST.address, SOUTH.address}))
    async with clinics(tmp_path, *SITES, consent=consent) as rig:
        await rig.ask(SITES, masked=True)
        refusal = await rig.until(lambda: rig.refusal(EAST) or rig.refusal(SOUTH))
        assert refusal.code == "unknown_partner"
        assert not rig.desk(EAST).list_requests() + rig.desk(SOUTH).list_requests()
        (rig.task,) = await rig.solo.act((ALICE, replace(rig.spec, contributors=())))
        request = await rig.waiting(EAST)
        assert "only if each other site of its group is a --partner" in request.leaves
        assert "all other masks" not in request.concerns
        for site in SITES:
            await rig.approve(site)
        await rig.until(lambda: rig.round() and rig.round().phase is RoundPhase.VOIDED)
        refusals = {seat.worker: seat.refusal.code for seat in rig.round().seats if seat.refusal}
        assert refusals == dict.fromkeys(consent.partners, "unknown_partner")


async def test_without_partners_a_masked_task_that_names_nobody_is_a_concern(tmp_path):
    async with clinics(tmp_path, *SITES) as rig:
        await rig.ask(SITES, masked=True)
        (rig.task,) = await rig.solo.act((ALICE, replace(rig.spec, contributors=())))
        request = await rig.waiting(EAST)
        assert "could hold all other masks" in request.concerns
        assert "--partner" not in request.leaves
