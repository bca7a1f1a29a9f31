"""A round of a PyTorch module on a chain in one process, from training to verification."""

from importlib.util import find_spec
from pathlib import Path

import pytest

from compute.exact.parameters import write_parameters
from compute.exact.shard import make_shard, write_shard
from compute.models.initial import initial_parameters
from compute.models.permission import allowing
from compute.privacy.budget import PrivacyBudget
from compute.privacy.consent import Consent
from compute.training.trainer import Trainer
from compute.verify.judge import Judgement, judge
from compute.verify.rounds import verify_settled_round
from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.lookup import read_round, read_task
from p2p_aios.node.work.panel import judge_request
from p2p_aios.sdk import Client
from p2p_aios.solo.chain import Solo
from p2p_aios.solo.rounds import attest_result, inspect_updates, open_round, submit_updates
from p2p_aios.types.learning import SubmitTask, TaskId, Verdict
from p2p_aios.types.model import ModelKind, ModelSpec, TrainingPlan
from p2p_aios.units import Cid
from testnet.data.digits import load_digits_split
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, TASK, WORKER, register_worker

PATH = "tests.compute.torch_nets:digits"
MODULE = ModelSpec(ModelKind.TORCH, (64, 10), module=PATH, size=4810)
PLAN = TrainingPlan(epochs=6, batch=32, learning_rate=100_000_000)


def task_of(base: bytes, shard: bytes) -> SubmitTask:
    terms = {name: getattr(TASK, name) for name in TASK.__slots__}
    changed = {"model": MODULE, "base": cid_of(base), "plan": PLAN, "test_shard": cid_of(shard)}
    return SubmitTask(**terms | changed)


def judge_task(solo: Solo, task: TaskId, blobs: dict[Cid, bytes]) -> Judgement:
    with solo.chain.state() as state:
        record, round_ = read_task(state, task), read_round(state, task, 0)
        assert record is not None
        assert round_ is not None
        request = judge_request(state, record, round_)
    with allowing([PATH]):
        return judge(request, blobs)


@pytest.mark.slow
@pytest.mark.skipif(find_spec("torch") is None, reason="PyTorch is not installed")
async def test_the_model_is_verified_but_not_its_score(backend: Solo, tmp_path: Path) -> None:
    train, test = load_digits_split()
    with allowing([PATH]):
        start = initial_parameters(MODULE, b"first")
    base, shard = write_parameters(start), write_shard(make_shard(test.x, test.y))
    budget = PrivacyBudget(tmp_path / "privacy.json", None)
    trainer = Trainer(train, Consent(modules=frozenset({PATH})), budget)
    update = write_parameters(trainer.train(MODULE, PLAN, start))
    blobs = {cid_of(each): each for each in (base, shard, update)}
    await register_worker(backend)
    (task,) = await backend.act((ALICE, task_of(base, shard)))
    opened = await open_round(backend, task, 0)
    await submit_updates(backend, opened, {WORKER: cid_of(update)})
    await inspect_updates(backend, opened, (Verdict.ACCEPTED,))
    judged = judge_task(backend, task, blobs)
    await attest_result(backend, opened, judged.result)
    for blob in (*blobs.values(), judged.model):
        backend.blobs.put(blob)
    async with serving(backend=backend) as served, Client(served.url) as client:
        seen = await client.task(task)
        assert seen.score is not None
        assert seen.score.correct / seen.score.rows > 0.8
        found = await verify_settled_round(client, task, 0)
    assert (found.differences, found.result) == ((), None)
    assert "not replayable" in found.confirmed
