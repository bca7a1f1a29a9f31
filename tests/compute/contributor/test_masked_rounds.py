"""Masked rounds on a real chain: agents that are new for each request, as after a crash."""

import shutil
import time
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace

import numpy as np
import pytest
import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.commitments import CommitmentStore
from compute.contributor.masked_rounds import FOLDERS
from compute.contributor.orders import ProvenOrders
from compute.contributor.requests import default_handlers
from compute.contributor.trust import ChainSource
from compute.exact.parameters import read_model
from compute.models.local_data import LocalData
from compute.privacy.consent import Consent
from compute.sdk.learning import TaskDraft, follow_task, preview_task
from compute.verify.panel import inspect_round, judge_round
from compute.verify.rounds import verify_settled_round
from p2p_aios.cli.learn.rounds import _tell_wait
from p2p_aios.cli.learn.submitting import _tell_terms
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.learning.budgets import BUDGETS
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.lookup import read_task
from p2p_aios.ledger.signing import choose_terms
from p2p_aios.ledger.state import State
from p2p_aios.node.work.panel import judge_request
from p2p_aios.node.work.worker_duties import (
    MaskDuty,
    TrainDuty,
    find_mask_steps,
    find_training,
    order_mask_step,
    order_training,
)
from p2p_aios.sdk import Client
from p2p_aios.solo.chain import open_solo
from p2p_aios.solo.rounds import attest_result, find_round, inspect_updates, open_round
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.learning import Reason
from p2p_aios.types.learning_work import InspectRound, RevealRound, judged_blobs
from p2p_aios.types.masking import MaskStep
from p2p_aios.types.model import TrainingPlan
from p2p_aios.types.money import Transfer
from p2p_aios.types.privacy import cost_of
from p2p_aios.types.protection import DEFAULT_PROTECTION, NO_PROTECTION
from p2p_aios.units import AIOS, Amount, Millis
from tests.compute.lesson import blob_of
from tests.ledger.learning.masked_round import BASE, MODEL, SHARD, X, masked_task
from tests.ledger.world import key
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, GENESIS, TASK, VALIDATOR

MEMBERS = {each.address: each for each in (key(f"hospital {number}") for number in range(4))}
FIRST, *_, LAST = MEMBERS
CONSENT = Consent(submitters=frozenset({ALICE.address}), dp_sgd=None, partners=frozenset(MEMBERS))


class Hospitals:
    def __init__(self, solo, url, folder, orders):
        self.solo, self.url, self.folder, self.orders = solo, url, folder, orders
        self.consents = dict.fromkeys(MEMBERS, CONSENT)

    async def submit(self, **changes):
        windows = {name: getattr(TASK, name) for name in ("reveal_blocks", "attest_blocks")}
        self.spec = masked_task(list(MEMBERS.values()), **windows, **changes)
        (self.task,) = await self.solo.act((ALICE, self.spec))
        await open_round(self.solo, self.task, 0)
        self.number = 0

    @property
    def record(self):
        return find_round(self.solo, self.task, self.number)

    def terms(self, worker):
        chain = self.solo.chain
        nonce = self.solo.transactions.next_nonce(worker)
        return choose_terms(chain.chain_id, chain.params, chain.tip.height, nonce)

    def request(self, duty):
        if isinstance(duty, MaskDuty):
            return order_mask_step(duty, None, self.terms(duty.worker))
        return order_training(duty, self.spec, self.record.base, None, self.terms(duty.worker))

    @property
    def inputs(self):
        return [blob_of(self.solo, self.record.base)]

    def agent(self, worker, is_proven=True, has_data=True):
        x = np.random.default_rng(worker[0]).normal(size=(100, 8)).astype(np.float32)
        chain, folder = self.solo.chain.chain_id, self.folder / worker.hex()
        policy = Policy(chain, AIOS // 10, (JobKind.TRAIN,), self.consents[worker])
        data = LocalData(x, 1 * (x[:, 0] > 0)) if has_data else None
        return Agent(MEMBERS[worker], policy, data, folder, self.orders if is_proven else None)

    def secret(self, worker):
        store = CommitmentStore(self.folder / worker.hex() / FOLDERS[MaskStep.KEYS])
        return store.find_last(self.task, self.number)

    def spent(self, worker):
        """By its own account, and by the chain."""
        with self.solo.chain.state() as state:
            recorded = State(state).require(BUDGETS, worker)
        return self.agent(worker).budget.statement.spent, recorded.spent

    async def ask(self, request, is_proven=True):
        handlers = default_handlers(self.agent(request.worker, is_proven))
        return await handlers[type(request)](request, self.inputs)

    async def step(self, silent=()):
        """Each is asked twice, and must give the same answer."""
        before = self.record
        for duty in (*find_training(before), *find_mask_steps(before)):
            if duty.worker not in silent:
                answered = await self.ask(request := self.request(duty))
                assert await self.ask(request) == answered
                for blob in answered.blobs:
                    self.solo.blobs.put(blob)
                await self.solo.transactions.submit(answered.answer.raw)
        while (self.record.phase, self.record.step) == (before.phase, before.step):
            await self.solo.finalize()

    async def finish(self):
        """From INSPECT on."""
        await self.inspect()
        await self.step()
        return await self.judge()

    async def inspect(self):
        solo, updates = self.solo, tuple(seat.update for seat in self.record.revealed)
        asked = InspectRound(MODEL, self.spec.update_limit, updates, is_masked=True)
        inspected = inspect_round(asked, [blob_of(solo, cid) for cid in updates])
        await inspect_updates(solo, self.record, inspected.answer.verdicts)

    async def judge(self):
        solo = self.solo
        with solo.chain.state() as state:
            request = judge_request(state, read_task(state, self.task), self.record)
        judged = judge_round(request, [blob_of(solo, cid) for cid in judged_blobs(request)])
        solo.blobs.put(*judged.blobs)
        await attest_result(solo, self.record, judged.answer.result)
        return judged.answer.result


@asynccontextmanager
async def hospitals(folder):
    genesis = replace(GENESIS, timestamp_ms=Millis(int(time.time() * 1000)))
    async with AsyncExitStack() as stack:
        solo = await stack.enter_async_context(open_solo(genesis, VALIDATOR))
        served = await stack.enter_async_context(serving(backend=solo))
        orders = ProvenOrders(ChainSource(served.url, None, chain_id(genesis), folder))
        stack.push_async_callback(orders.aclose)
        bond = genesis.params.worker_bond_min
        offer = RegisterWorker(VALIDATOR.address, 8, (JobKind.TRAIN,), bond, None, 0, NO_PROTECTION)
        await solo.act(*((ALICE, Transfer(each, Amount(bond + 10 * AIOS))) for each in MEMBERS))
        await solo.act(*((each, offer) for each in MEMBERS.values()))
        for blob in (BASE, SHARD):
            solo.blobs.put(blob)
        yield Hospitals(solo, served.url, folder, orders)


@pytest.mark.parametrize("has_guarantee", [False, True])
async def test_rounds_with_a_drop_out_learn_and_anybody_can_repeat_them(tmp_path, has_guarantee):
    async with hospitals(tmp_path) as world:
        await world.submit(has_guarantee=has_guarantee)
        for world.number in range(2):
            await open_round(world.solo, world.task, world.number)
            await world.step()
            await world.step()
            await world.step(silent=[LAST] * world.number)
            for seat in world.record.revealed:
                masked = read_model(blob_of(world.solo, seat.update), MODEL)
                assert np.abs(masked / 2**31).mean() > 0.1
            result = await world.finish()
            assert Reason.SUM_GARBAGE not in result.reasons
            assert len(result.impacts) == 4 - world.number
            async with Client(world.url) as client:
                verified = await verify_settled_round(client, world.task, world.number)
            assert (verified.differences, verified.sums) == ((), 1)
        with world.solo.chain.state() as state:
            recorded = State(state).get(BUDGETS, FIRST)
        cost = 2 * cost_of(world.spec.protection, 1) if has_guarantee else None
        assert (recorded and recorded.spent) == cost
        assert result.aggregate != cid_of(BASE)
        assert has_guarantee or result.score.correct > 0.8 * len(X)


async def test_no_request_gets_the_update_or_a_step_before_its_time(tmp_path):
    async with hospitals(tmp_path) as world:
        await world.submit(has_guarantee=True)
        training = world.request(TrainDuty(world.task, 0, FIRST))
        with pytest.raises(Invalid, match="order_unproven"):
            await world.ask(training, is_proven=False)
        unmasked = replace(world.spec, masking=None)
        with pytest.raises(Invalid, match="order_differs"):
            await world.ask(replace(training, specification=unmasked))
        await world.step()
        with pytest.raises(Invalid, match="not_committed"):
            await world.ask(RevealRound(FIRST, training.terms, world.task, 0, world.record.base))
        for step in (MaskStep.KEYS, MaskStep.INPUT, MaskStep.UNMASK, MaskStep.SUMS):
            with pytest.raises(Unavailable, match="unknown_order"):
                await world.ask(world.request(MaskDuty(world.task, 0, FIRST, step)))


async def test_a_contributor_that_has_lost_its_secrets_drops_out(tmp_path):
    async with hospitals(tmp_path) as world:
        await world.submit()
        duty = TrainDuty(world.task, 0, FIRST)
        first = await world.ask(world.request(duty))
        shutil.rmtree(tmp_path / FIRST.hex())
        # It trains again, with new keys. But the first ones reach the chain.
        assert await world.ask(world.request(duty)) != first
        await world.solo.transactions.submit(first.answer.raw)
        await world.step(silent=[FIRST])
        with pytest.raises(Invalid, match="not_committed"):
            await world.ask(world.request(MaskDuty(world.task, 0, FIRST, MaskStep.SHARES)))


async def test_nobody_shares_its_noise_with_strangers_or_against_too_few_colluders(tmp_path):
    async with hospitals(tmp_path) as world:
        world.consents[FIRST] = replace(CONSENT, partners=CONSENT.partners - {LAST})
        world.consents[LAST] = replace(CONSENT, colluders=2)
        await world.submit(has_guarantee=True)
        await world.step()
        refusals = {seat.worker: seat.refusal.code for seat in world.record.seats if seat.refusal}
        assert refusals == {FIRST: "unknown_partner", LAST: "colluders_too_few"}
        assert world.record.phase is RoundPhase.VOIDED


async def test_a_submitter_sees_whose_budget_does_not_last_for_another_task(tmp_path, capsys):
    async with hospitals(tmp_path) as world, Client(world.url) as client:
        world.consents[FIRST] = replace(CONSENT, epsilon_max=1)
        await world.submit(has_guarantee=True)
        draft = TaskDraft(world.spec, ())
        for _ in (MaskStep.KEYS, MaskStep.SHARES, MaskStep.INPUT):
            assert not (await preview_task(client, ALICE.address, draft)).obstacles
            await world.step()
        preview = await preview_task(client, ALICE.address, draft)
        assert preview.obstacles == {FIRST: "privacy_budget_spent"}
        _tell_terms(world.spec, preview)
        said = capsys.readouterr().err
        assert "its privacy budget lasts for 2 of 3 rounds" in said
        assert "cannot, because" not in said


async def test_a_follower_hears_that_a_round_waits(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr("compute.sdk.following.LOOK_S", 0)
    async with hospitals(tmp_path) as world, Client(world.url) as client:
        (task,) = await world.solo.act((ALICE, replace(TASK, seats=8, updates_min=8)))
        with trio.CancelScope() as scope:
            await follow_task(client, task, on_wait=lambda view: (_tell_wait(view), scope.cancel()))
    assert "round 0 waits for contributors" in capsys.readouterr().err


def without_partner(stranger):
    return replace(CONSENT, partners=CONSENT.partners - {stranger})


def refusals_of(world):
    return {seat.worker: seat.refusal.code for seat in world.record.seats if seat.refusal}


@pytest.mark.parametrize("changes", [{}, {"contributors": ()}], ids=["named", "open"])
async def test_partners_bind_a_masked_task_without_an_epsilon(tmp_path, changes):
    async with hospitals(tmp_path) as world:
        world.consents[FIRST] = without_partner(LAST)
        world.consents[LAST] = replace(CONSENT, partners=frozenset())
        await world.submit(**changes)
        await world.step()
        assert refusals_of(world) == {FIRST: "unknown_partner"}
        assert world.secret(FIRST) is None, "it has not trained"
        await world.step()
        await world.step()
        assert len((await world.finish()).impacts) == 3


@pytest.mark.parametrize("changes", [{}, {"contributors": ()}], ids=["named", "open"])
async def test_by_default_masks_without_an_epsilon_need_partners(tmp_path, changes):
    usual = Consent(CONSENT.submitters)
    agreements = ({}, {"partners": None}, {"partners": CONSENT.partners}, {"epsilon_max": 1000})
    async with hospitals(tmp_path) as world:
        for worker, agreement in zip(MEMBERS, agreements, strict=True):
            world.consents[worker] = replace(usual, **agreement)
        plan = TrainingPlan(epochs=1, batch=25, learning_rate=10**7)
        await world.submit(protection=DEFAULT_PROTECTION, plan=plan, **changes)
        await world.step()
        assert refusals_of(world) == {FIRST: "unknown_partner"}
        assert world.secret(FIRST) is None, "it has not trained"
    assert replace(usual, is_private_only=False).accepts_terms(world.spec)


@pytest.mark.parametrize("has_guarantee", [False, True])
async def test_no_later_step_goes_to_a_group_with_a_stranger(tmp_path, has_guarantee):
    async with hospitals(tmp_path) as world:
        await world.submit(has_guarantee=has_guarantee)
        for step in (MaskStep.SHARES, MaskStep.INPUT, MaskStep.UNMASK):
            await world.step()
            if step is MaskStep.UNMASK:
                await world.inspect()
            world.consents[FIRST] = without_partner(LAST)
            with pytest.raises(Invalid, match="unknown_partner"):
                await world.ask(world.request(MaskDuty(world.task, 0, FIRST, step)))
            world.consents[FIRST] = CONSENT


async def test_partners_do_not_bind_a_task_without_masks(tmp_path):
    async with hospitals(tmp_path) as world:
        world.consents[FIRST] = without_partner(LAST)
        await world.submit(masking=None)
        await world.step()
        assert all(seat.commitment for seat in world.record.seats)
