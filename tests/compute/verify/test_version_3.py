"""What the panel does differently under version 3 of `learning`, and what clients say before it."""

from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from compute.exact.parameters import read_model, write_parameters
from compute.exact.shard import make_shard, write_shard
from compute.features.document import DecisionRule
from compute.features.encoding import encode_features, numbered_features, stamp_features
from compute.models.evaluate import evaluate
from compute.sdk.learning import TaskDraft, check_draft
from compute.verify.answers import repeat_answer
from compute.verify.audits import answer_audit
from compute.verify.judge import judge, next_blob
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait
from p2p_aios.sdk import Client
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION
from p2p_aios.types.answers import RepeatAnswer
from p2p_aios.types.learning import Reason
from p2p_aios.types.learning_work import EarlierWork, JudgeRound
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.types.privacy import Guarantee
from p2p_aios.types.standards import CountGroups
from p2p_aios.units import FIXED_ONE, ZERO_HASH
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, GENESIS, VALIDATOR, open_solo

SPEC = ModelSpec(ModelKind.LINEAR, (2, 2))
X = np.random.default_rng(0).normal(size=(200, 2)).astype(np.float32)
SHARD = make_shard(X, (X.sum(axis=1) > 0).astype(np.int64))
ROWS = write_shard(SHARD)
PLAIN = numbered_features(2, 2)
FEATURES = encode_features(stamp_features(replace(PLAIN, decision=DecisionRule("1", "0.2"))))
GUARANTEE = Guarantee(FIXED_ONE, 10_000)


def slopes(first, second):
    return write_parameters(np.array([0, 0, first, second, 0, 0], np.int32) << 22)


BASE, BETTER, WORSE = slopes(1, 1), (slopes(1, 0), slopes(0, 1)), (slopes(-8, 0), slopes(0, -8))
BLOBS = {cid_of(blob): blob for blob in (BASE, *BETTER, *WORSE, ROWS, FEATURES)}


@pytest.fixture
def task(make_task):
    return replace(make_task(SPEC, BASE, ROWS), aggregation=DEFAULT_AGGREGATION, test_rows=len(X))


@asynccontextmanager
async def open_learning(version):
    editions = (
        replace(e, version=version) if e.chapter == "learning" else e for e in GENESIS.chapters
    )
    async with (
        open_solo(replace(GENESIS, chapters=tuple(editions)), VALIDATOR) as solo,
        serving(backend=solo) as served,
        Client(served.url) as client,
    ):
        yield client


def request(task, updates, version=3, earlier=None):
    cids, base, shards = tuple(map(cid_of, updates)), task.base, (task.test_shard,)
    return JudgeRound(task, base, cids, (53, 47), shards, ZERO_HASH, base, earlier, version=version)


@pytest.mark.parametrize(("version", "reason"), [(2, Reason.NO_CHANGE), (3, Reason.EARNED)])
def test_the_smaller_site_earns(task, version, reason):
    asked = request(task, BETTER, version)
    judged = judge(asked, BLOBS)
    assert judged.result.reasons == (Reason.EARNED, reason)
    assert next_blob(asked, BLOBS) == judged.model


def test_the_first_round_of_a_private_task_keeps_a_better_start(task):
    private = replace(task, guarantee=GUARANTEE)
    kept = judge(request(private, WORSE), BLOBS)
    assert (kept.model, kept.result.aggregate) == (BASE, task.base)
    assert kept.result.score == evaluate(SPEC, read_model(BASE, SPEC), SHARD)
    assert kept.result.reasons == (Reason.LEFT_OUT, Reason.LEFT_OUT)
    assert max(kept.result.impacts) < 0
    for moving in (
        request(private, BETTER),
        request(private, WORSE, version=2),
        request(private, WORSE, earlier=EarlierWork((task.base,), ())),
        request(task, WORSE),
    ):
        assert judge(moving, BLOBS).model != BASE


def test_newer_features_are_unfit_under_version_2(task):
    task = replace(task, features=cid_of(FEATURES))
    assert judge(request(task, BETTER), BLOBS).result.metrics
    with pytest.raises(Invalid) as caught:
        judge(request(task, BETTER, version=2), BLOBS)
    assert caught.value.code == "features_too_new"
    assert Trait.UNFIT in caught.value.traits


def test_audits_and_disputes_refuse_them_too():
    """Before they look at the audit rows or the question."""
    model = SPEC, cid_of(BASE), cid_of(FEATURES)
    standard = SimpleNamespace(rows=cid_of(ROWS), row_count=len(X))
    old, new = (
        answer_audit(CountGroups(standard, *model, version), (ROWS, BASE, FEATURES)).answer.finding
        for version in (2, 3)
    )
    assert (old.unfit, new.unfit) == ("features_too_new", "audit_rows_malformed")
    with pytest.raises(Invalid, match="features_too_new"):
        repeat_answer(RepeatAnswer(None, *model, None, learning=2), (BASE, FEATURES))


@pytest.mark.parametrize("features", [encode_features(PLAIN), FEATURES], ids=["plain", "newer"])
async def test_a_submitter_is_told_before_it_pays(task, features):
    draft = TaskDraft(replace(task, features=cid_of(features)), (features,))
    async with open_learning(6) as client:
        await check_draft(client, ALICE.address, draft)
    async with open_learning(5) as client:
        with pytest.raises(Invalid, match=r"version 6 of learning.*testnet upgrade"):
            await check_draft(client, ALICE.address, draft)
