"""A validator calculates without Ray, and when its Ray does not work. Ray itself: `tests/live`."""

import logging
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio
from prometheus_client import generate_latest

from compute.exact.parameters import write_parameters
from compute.models.initial import initial_parameters
from compute.verify.panel import judge_round, repeat_job
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.node.doctor.judging import judge_work
from p2p_aios.node.metrics import measure_calculator
from p2p_aios.node.work.calculator import Calculator, open_calculator
from p2p_aios.node.work.gateway import Gateway, GatewayConfig, Inputs, open_gateway
from p2p_aios.types.compute import EvaluateArguments, JobKind
from p2p_aios.types.gateway import Done, Ping
from p2p_aios.types.job_work import JobRepeated, RepeatJob
from p2p_aios.types.learning_work import Judged, JudgeRound, judged_blobs
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.types.views import WorkView
from p2p_aios.units import ZERO_HASH
from tests.live.test_gateway_ray import BASE, SHARD, SPEC, TASK_SPEC
from tests.node.work.test_gateway_supervision import VILLAIN, WORKER, load_from
from tests.rpc.world import STATUS

UPDATE = write_parameters(initial_parameters(SPEC, b"update") // 16)
BLOBS = {cid_of(blob): blob for blob in (BASE, SHARD, UPDATE)}
LOAD = load_from(*BLOBS.values())
ROUND = JudgeRound(
    TASK_SPEC,
    cid_of(BASE),
    (cid_of(UPDATE),),
    (1,),
    (cid_of(SHARD),),
    ZERO_HASH,
    cid_of(BASE),
    None,
)
MODULE = ModelSpec(ModelKind.TORCH, (6, 3), module="nets:small", size=6 * 8 + 8 + 8 * 3 + 3)
FOREIGN_ROUND = replace(ROUND, task=replace(TASK_SPEC, model=MODULE))


@asynccontextmanager
async def open_beside(mood: str | None, folder: Path) -> AsyncIterator[tuple[Calculator, Gateway]]:
    """With the real gateway without Ray. mood: of the gateway with Ray, if there is one."""
    async with AsyncExitStack() as stack:
        ray = Gateway(None)
        if mood is not None:
            config = GatewayConfig(folder / "log", command=(sys.executable, str(VILLAIN), mood))
            ray = await stack.enter_async_context(open_gateway(config))
            await ray.wait_up()
        yield (
            await stack.enter_async_context(open_calculator(ray, GatewayConfig(folder / "log"))),
            ray,
        )


async def judge_by(calculator: Calculator, request: JudgeRound):
    return await calculator.ask(request, Judged, Inputs(judged_blobs(request), LOAD))


def judged_here():
    return judge_round(ROUND, [BLOBS[cid] for cid in judged_blobs(ROUND)])


def diagnose(calculator: Calculator):
    text = generate_latest(SimpleNamespace(collect=lambda: measure_calculator(calculator))).decode()
    return list(judge_work(replace(STATUS, work=(WorkView("seal", 0, 0, 0, 0),)), text))


async def test_without_ray_a_child_is_started_for_the_first_work(tmp_path: Path) -> None:
    async with open_beside(None, tmp_path) as (calculator, _):
        await trio.testing.wait_all_tasks_blocked()
        assert not (tmp_path / "log").exists()
        assert await judge_by(calculator, ROUND) == judged_here()
        inputs = (cid_of(BASE), cid_of(SHARD))
        job = RepeatJob(JobKind.EVALUATE, inputs, schema.encode(EvaluateArguments(SPEC)))
        repeated = await calculator.ask(job, JobRepeated, Inputs(inputs, LOAD))
        assert repeated == repeat_job(job, (BASE, SHARD))
        with pytest.raises(Invalid, match="job_inputs") as caught:
            await calculator.ask(job, JobRepeated, Inputs(inputs[:1], LOAD))
        assert caught.value.has(Trait.UNFIT), "only this counts against a worker"
        pid = calculator.local.status().pid
        assert "/ray/" not in Path(f"/proc/{pid}/maps").read_text()
        with pytest.raises(Unavailable, match="worker_gone"):
            await calculator.local.ask(Ping(), Done, worker=WORKER)

        assert [finding.state for finding in diagnose(calculator)] == ["ok"]
        with pytest.raises(Invalid, match="module_not_allowed") as caught:
            await judge_by(calculator, FOREIGN_ROUND)
        assert caught.value.has(Trait.UNFIT)
        (finding,) = diagnose(calculator)
        assert (finding.state, "compute.modules" in finding.remedy) == ("warning", True)
    assert not Path(f"/proc/{pid}").exists()


async def test_while_ray_works_no_second_child_is_started(tmp_path: Path) -> None:
    async with open_beside("honest", tmp_path) as (calculator, ray):
        calculator.prepare()
        await calculator.ask(Ping(), Done)
        await trio.testing.wait_all_tasks_blocked()
        assert (ray.status().calls, calculator.local.status().pid) == (1, None)


async def test_if_ray_fails_the_child_judges_but_ends_no_task(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with open_beside("dies", tmp_path) as (calculator, _):
        with caplog.at_level(logging.WARNING):
            for _ in range(2):
                assert await judge_by(calculator, ROUND) == judged_here()
        assert caplog.text.count("Ray does not work, so a child process judges") == 1
        with pytest.raises(Unavailable, match="module_not_allowed"):
            await judge_by(calculator, FOREIGN_ROUND)
