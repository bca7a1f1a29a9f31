"""Tasks of version 2 on a real chain: the node asks, the agent proves, and commits or declines."""

import time
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from types import SimpleNamespace

import numpy as np
import pytest
import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.own_rows import open_rows
from compute.contributor.data.tables import TableUse
from compute.contributor.orders import ProvenOrders
from compute.contributor.refusals import NEUTRAL
from compute.contributor.rounds import RoundWork
from compute.contributor.trust import ChainSource
from compute.exact.parameters import write_parameters
from compute.features.document import CategoryFeature, ClassLabel, NumberLabel
from compute.features.encoding import encode_features
from compute.models.initial import initial_parameters
from compute.privacy.consent import Consent
from compute.privacy.dp_sgd import DpSgd
from compute.training import trainer
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.node.work.contributors import Contributors
from p2p_aios.node.work.learning import TRAIN, TrainDuty
from p2p_aios.solo.chain import open_solo
from p2p_aios.solo.rounds import find_round, open_round
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.fairness import Mitigation
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.model import (
    Activation,
    ModelKind,
    ModelSpec,
    Objective,
    RateSchedule,
    TrainingPlan,
)
from p2p_aios.types.privacy import Guarantee, least_noise
from p2p_aios.types.protection import DEFAULT_PROTECTION, NO_PROTECTION, Protection
from p2p_aios.units import AIOS, FIXED_ONE, Amount, Millis
from tests.compute.contributor.test_own_rows import DOCUMENT, GROUPED, write_clinic
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, GENESIS, TASK, VALIDATOR, WORKER

STRICT = Consent(submitters=frozenset({ALICE.address}), is_private_only=False)
OPEN = replace(STRICT, dp_sgd=None)
USE = TableUse(left_out=("name",))
PLAN = TrainingPlan(epochs=2, batch=16, learning_rate=10**8)
ONE_STEP = TrainingPlan(epochs=1, batch=1000, learning_rate=10**8)


@dataclass
class Stage:
    """A node's duty to train, whose gateway is the agent itself."""

    solo: object
    work: RoundWork
    url: str = ""
    tamper: object = staticmethod(lambda request, blobs: (request, blobs))

    def __post_init__(self):
        self.stored = {}

    async def ask(self, request, _expected, inputs, **_):
        blobs = [await inputs.load(cid) for cid in inputs.cids]
        self.asked = self.tamper(request, blobs)
        self.answer = await self.work.train(*self.asked)
        return self.answer

    async def hold(self, cid, _bytes_max):
        assert await self.fetch(cid)

    async def fetch(self, cid):
        await trio.lowlevel.checkpoint()
        return self.stored[cid]

    async def seat(self, document=DOCUMENT, **changes):
        """The worker's seat in the first round of a new task, after its answer."""
        solo, is_regression = self.solo, isinstance(document.label, NumberLabel)
        model = ModelSpec(ModelKind.LINEAR, (document.width, 2), Activation.RELU)
        if is_regression:
            model = replace(model, layers=(document.width, 1), objective=Objective.REGRESSION)
        base = write_parameters(initial_parameters(model, b"base"))
        self.stored |= {cid_of(base): base, document.cid: encode_features(document)}
        usual = {"model": model, "base": cid_of(base), "plan": PLAN, "features": document.cid}
        task = replace(TASK, seats=1, updates_min=1, budget=Amount(AIOS), **usual | changes)
        (id,) = await solo.act((ALICE, task))
        await open_round(solo, id, 0)
        contributors = Contributors(solo.chain, solo.transactions, self, self)
        tools = SimpleNamespace(chain=solo.chain, blobs=self, contributors=contributors)
        await TRAIN.perform(tools, TrainDuty(id, 0, WORKER.address))
        await solo.finalize()
        return find_round(solo, id, 0).seats[0]


@asynccontextmanager
async def staged(folder, consent=STRICT, use=USE, genesis=GENESIS):
    """The chain believes that the worker accepts everything, so its own checks decide."""
    genesis = replace(genesis, timestamp_ms=Millis(int(time.time() * 1000)))
    rows = await open_rows(DataOrigin(write_clinic(folder), use, ""), WORKER)
    async with open_solo(genesis, VALIDATOR) as solo, serving(backend=solo) as served:
        orders = ProvenOrders(ChainSource(served.url, None, chain_id(genesis), folder))
        policy = Policy(chain_id(genesis), Amount(AIOS), (JobKind.TRAIN,), consent)
        bond = genesis.params.worker_bond_min
        offer = RegisterWorker(VALIDATOR.address, 8, policy.kinds, bond, None, 0, NO_PROTECTION)
        await solo.act((WORKER, offer))
        yield Stage(solo, RoundWork(Agent(WORKER, policy, rows, folder, orders)), served.url)
        await orders.aclose()


@pytest.fixture
def trainings(monkeypatch):
    """Plan, rows and DP-SGD of each training. The training itself is the real one."""
    seen, train_update = [], trainer.train_update

    def watched(spec, plan, base, data, seed, dp_sgd):
        seen.append(SimpleNamespace(plan=plan, data=data, dp_sgd=dp_sgd))
        return train_update(spec, plan, base, data, seed, dp_sgd)

    monkeypatch.setattr(trainer, "train_update", watched)
    return seen


async def test_a_table_serves_each_task_with_its_features_and_protection(tmp_path, trainings):
    regression = replace(
        DOCUMENT, label=NumberLabel("age", "40", "10"), features=DOCUMENT.features[1:]
    )
    stricter = Protection(DEFAULT_PROTECTION.clip // 2, DEFAULT_PROTECTION.noise * 2)
    falling = replace(PLAN, schedule=RateSchedule.LINEAR)
    async with staged(tmp_path) as stage:
        assert (await stage.seat(plan=falling)).commitment
        assert (await stage.seat(regression, protection=stricter)).commitment
    first, second = trainings
    assert (first.dp_sgd, first.plan, first.data.x.shape) == (DpSgd(), PLAN, (60, DOCUMENT.width))
    assert (second.dp_sgd, second.data.y.dtype) == (DpSgd(2, 0.5), np.float32)


@pytest.mark.parametrize("epsilon_max", [None, 10**6])
async def test_by_default_an_update_leaves_only_with_an_epsilon(tmp_path, trainings, epsilon_max):
    def with_epsilon(epsilon):
        guarantee = Guarantee(epsilon * FIXED_ONE)
        noise = least_noise(guarantee, TASK.rounds * PLAN.epochs)
        return {"guarantee": guarantee, "protection": replace(DEFAULT_PROTECTION, noise=noise)}

    consent = Consent(STRICT.submitters, epsilon_max=epsilon_max)
    async with staged(tmp_path, consent) as stage:
        for terms in ({}, {"protection": DEFAULT_PROTECTION}, with_epsilon(21)):
            refusal = (await stage.seat(**terms)).refusal
            declined = refusal and (refusal.code, refusal.is_final)
            assert declined == (None if epsilon_max else ("task_not_private", True))
        assert len(trainings) == (3 if epsilon_max else 0)
        assert (await stage.seat(**with_epsilon(20))).commitment


async def test_without_protection_only_the_owners_own_limits_hold(tmp_path, trainings):
    async with staged(tmp_path, replace(OPEN, passes_max=20)) as stage:
        assert (await stage.seat(plan=ONE_STEP, protection=NO_PROTECTION)).commitment
        assert (await stage.seat(plan=replace(PLAN, epochs=20))).commitment
        assert (await stage.seat(plan=replace(PLAN, epochs=21))).refusal.code == "too_many_passes"
        assert (await stage.seat(plan=ONE_STEP, protection=DEFAULT_PROTECTION)).refusal == NEUTRAL
    assert [training.dp_sgd for training in trainings] == [None, None]


async def test_a_public_cause_reaches_the_chain(tmp_path):
    def reading(*names):
        return replace(DOCUMENT, features=tuple(CategoryFeature(n, (), False) for n in names))

    other_label = replace(reading("age"), label=ClassLabel("town", ("Bonn", "Köln")))
    async with staged(tmp_path, use=replace(USE, label="state")) as stage:
        refusals = [
            (await stage.seat(protection=NO_PROTECTION)).refusal,
            (await stage.seat(other_label)).refusal,
            (await stage.seat(features=None)).refusal,
            (await stage.seat(reading("name", "nme"))).refusal,
            (await stage.seat(reading(*(f"{number}{'ü' * 99}" for number in range(9))))).refusal,
        ]
    codes = ["protection_too_weak", "label_not_allowed", "features_needed", *["column_missing"] * 2]
    assert [refusal.code for refusal in refusals] == codes
    assert all(refusal.is_final for refusal in refusals)
    assert refusals[3].detail == "it does not offer these columns: 'name', 'nme'"
    assert "clinic" not in str(refusals)


async def test_other_causes_stay_in_the_log(tmp_path, caplog, monkeypatch):
    def crash(*_):
        raise ValueError("row 7 is odd")

    async with staged(tmp_path) as stage:
        strange = replace(DOCUMENT, label=ClassLabel("state", ("a", "b")))
        assert (await stage.seat(strange)).refusal == NEUTRAL
        monkeypatch.setattr(trainer, "train_update", crash)
        assert (await stage.seat()).refusal == NEUTRAL
    assert "60 of these values are none of 'a', 'b'" in caplog.text
    assert "ValueError: row 7 is odd" in caplog.text


async def test_no_seat_is_declined_for_a_wrong_request_or_a_passing_trouble(tmp_path, monkeypatch):
    def unprotected(request, blobs):
        weaker = replace(request.specification, protection=NO_PROTECTION)
        return replace(request, specification=weaker), blobs

    def too_slow(*_):
        raise Unavailable("training_too_slow", "the round has ended")

    async with staged(tmp_path) as stage:
        monkeypatch.setattr(trainer, "train_update", too_slow)
        with pytest.raises(Unavailable, match="training_too_slow"):
            await stage.seat()
        for stage.tamper, code in (
            (unprotected, "order_differs"),
            (lambda asked, blobs: (replace(asked, specification=None), blobs[:1]), "order_differs"),
            (lambda asked, blobs: (asked, [blobs[0], b"other features"]), "blob_mismatch"),
        ):
            with pytest.raises(Invalid, match=code):
                await stage.seat()


@pytest.mark.parametrize("left_out", [(), ("town",)])
async def test_only_mitigation_needs_the_sensitive_columns(tmp_path, trainings, left_out):
    plan = replace(PLAN, mitigation=Mitigation(1, (), 10**9))
    async with staged(tmp_path, use=TableUse(left_out=left_out)) as stage:
        measuring = await stage.seat(GROUPED, fairness=GROUPED.fairness)
        mitigating = await stage.seat(GROUPED, fairness=GROUPED.fairness, plan=plan)
        fewer = replace(GROUPED.fairness, columns=GROUPED.fairness.columns[:1])
        probing = await stage.seat(GROUPED, fairness=fewer, plan=plan)
    assert probing.refusal.code == "features_misfit", "before any row could decide it"
    assert (measuring.refusal, trainings[0].data.groups) == (None, None)
    if left_out:
        assert mitigating.refusal.detail == "it does not offer these columns: 'town'"
    else:
        assert mitigating.commitment
        assert trainings[1].data.groups.shape == (60, 2)
