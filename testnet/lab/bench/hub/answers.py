"""Measure the agent hub: answers with receipts, the check of a receipt, and a hub under overload.

A testnet of four validators trains two models on the invented census, and keeps running. Both are
registered as agents, and one `aios agent serve` answers for them. `small` is the usual model for
this table. `heavy` is so large that its calculation is the bottleneck: only then can one machine
offer ten times what the hub serves.
"""

import json
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa
import trio

from compute.answers.receipts import AnswerReceipt
from compute.answers.skills import Json
from compute.planning.api import TaskWishes
from compute.sdk import agents
from p2p_aios.errors import Unavailable, require
from p2p_aios.node.identity import load_genesis
from p2p_aios.sdk import Client
from p2p_aios.system.children import python_command
from testnet.data.census import LABEL, invent_census
from testnet.demo.answering import BOND
from testnet.demo.progress import Progress, follow
from testnet.demo.servers import RunningServer, serving, serving_agents
from testnet.ensemble.temporary import temporary_layout
from testnet.folder.layout import Layout, Plan
from testnet.lab.bench import Measured
from testnet.lab.bench.hub.load import LoadOutcome, send_load
from testnet.lab.bench.usage import usage_of
from testnet.network import LocalNetwork, NetworkSpec, open_local_network
from testnet.quantiles import quantile
from testnet.trials.preparation import PreparedTraining, prepare_training
from testnet.trials.request import TrainingRequest
from testnet.trials.training import TrainingRun
from testnet.trials.training_network import create_network

VALIDATORS: Final = 4
SECONDS: Final = 10.0
WARM_UP_S: Final = 1.0
CONNECTIONS: Final = 32
OVERLOAD: Final = 10
OVERLOAD_CONNECTIONS: Final = 600
"""More than the queue of an agent has places, and fewer than a hub accepts."""
ROWS: Final = 4000
QUESTIONS: Final = 500
NOISE_COLUMNS: Final = 120
"""Only `heavy` reads them. For its reasons, each costs one more pass through the model."""
HEAVY_HIDDEN: Final = (768, 768)
BARE: Final = "testnet.lab.bench.hub.bare"


@dataclass(frozen=True, slots=True)
class BenchModel:
    prepared: PreparedTraining
    bodies: list[Json]
    """Requests, each about another row that the model has not seen."""


def measure(
    seconds: float = SECONDS,
    chat: Path | None = None,
    recommend: Path | None = None,
    report: Callable[[str], None] = lambda _: None,
    only_chat: bool = False,
) -> Measured:
    """seconds: of each load. chat, recommend: see `measure_chat`, `measure_recommendation`."""
    figures: dict[str, float] = {}
    if chat is not None or only_chat:
        from testnet.lab.bench.hub.chat import measure_chat

        report("chatting")
        figures |= trio.run(measure_chat, chat)
    if recommend is not None:
        from testnet.lab.bench.learning.recommend import measure_recommendation

        report("training a recommendation")
        rates = asdict(measure_recommendation(recommend))
        figures |= {f"recommend_{name}": value for name, value in rates.items()}
    if not only_chat:
        figures = trio.run(_measure_tables, seconds, report) | figures
    return {name: round(value, 2) for name, value in figures.items()}, {}


async def _measure_tables(seconds: float, report: Callable[[str], None]) -> dict[str, float]:
    with temporary_layout("aios-bench-", report) as layout:
        small, heavy = _prepare(folder := layout.root / ".model")
        spec = NetworkSpec(partial(create_network, prepared=heavy.prepared), layout.root)
        async with open_local_network(spec) as network:
            plan, client = network.plan, network.client
            for model in (small, heavy):
                report(f"training `{model.prepared.planned.task.name}` on a testnet")
                await _train_and_register(model.prepared, network)
            async with serving_agents(layout, plan, "small", "heavy") as hub:
                report("asking the hub, and a bare endpoint")
                async with serving(layout, plan, "bare", python_command(BARE, folder)) as bare:
                    path = "/agents/small"
                    figures, receipts = await compare_with_bare(
                        hub.url + path, bare.url + path, small.bodies, seconds
                    )
                figures |= await _check_receipts(layout, plan, receipts)
                report("overloading the hub")
                return figures | await _overload(hub, client, heavy.bodies, seconds)


def _prepare(out: Path) -> tuple[BenchModel, BenchModel]:
    """out: for the folder of the small model."""
    narrow = wide = invent_census().given.slice(0, ROWS + QUESTIONS)
    noise = np.random.default_rng(0).normal(size=(NOISE_COLUMNS, len(narrow))).round(2)
    for number, column in enumerate(noise):
        wide = wide.append_column(f"n{number}", pa.array(column))

    def prepare(table: pa.Table, wishes: TaskWishes, out: Path | None) -> BenchModel:
        given = (table.slice(0, ROWS),)
        request = TrainingRequest(
            given, LABEL, wishes, contributors=1, validators=VALIDATORS, out=out
        )
        rows = table.slice(ROWS).drop_columns([LABEL, *wishes.groups]).to_pylist()
        bodies = [{"arguments": row} for row in rows]
        return BenchModel(prepare_training(request, lambda _: None), bodies)

    small = TaskWishes(name="small", rounds=2, groups=("sex",))
    heavy = replace(small, name="heavy", rounds=1, epochs=1, hidden=HEAVY_HIDDEN)
    return prepare(narrow, small, out), prepare(wide, heavy, None)


async def _train_and_register(prepared: PreparedTraining, network: LocalNetwork) -> None:
    run, client = TrainingRun(prepared, network, lambda _: None), network.client
    await run.train()
    await run.save()
    name = prepared.planned.task.name
    action = await agents.draft_agent(client, run.key, name, "http://127.0.0.1", bond=BOND)
    await client.send_and_wait(run.key, action)


async def compare_with_bare(
    hub: str, bare: str, bodies: list[Json], seconds: float
) -> tuple[dict[str, float], list[AnswerReceipt]]:
    """Figures, and some receipts. hub, bare: the URLs of an agent.

    Raises Unavailable(`check_failed`), also if the two give different outputs.
    """
    figures: dict[str, float] = {}
    outputs, receipts = [], []
    for prefix, url in (("", hub), ("bare_", bare)):
        warming = (await _send(url, bodies[:1], CONNECTIONS, min(seconds, WARM_UP_S))).require(200)
        outputs.append(json.loads(warming.bodies[0])["output"])
        single = (await _send(url, bodies, 1, seconds / 2)).require(200)
        many = (await _send(url, bodies, CONNECTIONS, seconds)).require(200)
        figures |= _tails(f"{prefix}latency", single.times_ms[200])
        figures |= _tails(f"{prefix}busy_latency", many.times_ms[200])
        figures[f"{prefix}answers_per_s"] = many.answers_per_s
        if url == hub:
            receipts = [agents.parse_receipt(json.loads(body)) for body in many.bodies]
    if outputs[0] != outputs[1]:
        raise Unavailable("check_failed", "the hub and the bare endpoint give different answers")
    figures["answers_to_bare"] = figures["answers_per_s"] / figures["bare_answers_per_s"]
    return figures, receipts


async def _check_receipts(
    layout: Layout, plan: Plan, receipts: list[AnswerReceipt]
) -> dict[str, float]:
    """The first check also connects, and proves the committee from the genesis."""
    times_ms = []
    async with Client(plan.nodes[-1].url, checked=load_genesis(layout.genesis_file)) as light:
        for receipt in receipts:
            begun_s = time.perf_counter()
            for difference in (await agents.verify_answer(light, receipt)).differences:
                raise Unavailable("check_failed", f"a receipt is false: {difference}")
            times_ms.append(1000 * (time.perf_counter() - begun_s))
    median_ms = require(quantile(times_ms, 0.5), "the hub has answered")
    return {"receipt_check_ms": median_ms, "receipt_first_check_ms": times_ms[0]}


async def _overload(
    hub: RunningServer, client: Client, bodies: list[Json], seconds: float
) -> dict[str, float]:
    """The memory is read before the overload, after its first third, and at its end."""
    url, quiet, loaded = f"{hub.url}/agents/heavy", Progress(), Progress()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow, client, quiet, lambda: None, trio.Event())
        await trio.sleep(seconds)
        nursery.cancel_scope.cancel()
    capacity = (await _send(url, bodies, 4 * CONNECTIONS, seconds / 2)).require(200).answers_per_s
    figures = {"overload_capacity_per_s": capacity}

    async def read_memory(when: str, after_s: float = 0) -> None:
        await trio.sleep(after_s)
        figures[f"overload_memory_{when}_mb"] = usage_of([hub.pid]).rss_mb

    await read_memory("start")
    length_s = 3 * seconds
    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow, client, loaded, lambda: None, trio.Event())
        nursery.start_soon(read_memory, "early", seconds)
        flood = await _send(url, bodies, OVERLOAD_CONNECTIONS, length_s, OVERLOAD * capacity)
        nursery.cancel_scope.cancel()
    await read_memory("end")
    return figures | {
        "overload_offered_per_s": flood.sent / length_s,
        "overload_offered_to_capacity": flood.sent / length_s / capacity,
        "overload_answers_per_s": flood.require(200, 429).answers_per_s,
        "overload_refusals_per_s": len(flood.times_ms[429]) / length_s,
        **_tails("overload_429", flood.times_ms[429]),
        **_tails("overload_latency", flood.times_ms[200]),
        **_tails("block_interval", quiet.intervals_ms),
        **_tails("overload_block_interval", loaded.intervals_ms),
    }


async def _send(
    url: str, bodies: list[Json], connections: int, seconds: float, per_s: float | None = None
) -> LoadOutcome:
    send = partial(send_load, url, bodies, connections, seconds, per_s)
    return await trio.to_thread.run_sync(send, abandon_on_cancel=True)  # type: ignore[call-arg]


def _tails(name: str, times_ms: list[float]) -> dict[str, float]:
    values = {f"{name}_p{rank}_ms": quantile(times_ms, rank / 100) for rank in (50, 99)}
    return {key: value for key, value in values.items() if value is not None}
