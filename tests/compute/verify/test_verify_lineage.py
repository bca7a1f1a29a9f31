"""`aios verify model`: from a trained model back to its data. A forged step is found."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import trio
from rich.console import Console

from compute.sdk.models import export_model
from compute.verify.api import prove_model_again, verify_folder, verify_settled_round
from compute.verify.lineage import draw_trace, trace_model
from p2p_aios.ledger.datasets.queries import get_lineage
from p2p_aios.ledger.learning.models import get_model
from p2p_aios.sdk import Client
from p2p_aios.solo.chain import Solo
from p2p_aios.types.datasets import (
    DatasetId,
    DatasetRegistered,
    DataUse,
    Purpose,
    RegisterDataset,
    Use,
    UseTerms,
)
from p2p_aios.types.learning import CancelTask
from p2p_aios.units import ZERO_HASH, Hash
from tests.compute.lesson import CAST, SPEC, Lesson, honest, open_lesson, teach
from tests.node.pruning import prune_all
from tests.rpc.serving import serving
from tests.rpc.world import ALICE


class LyingClient(Client):
    """Its node shows another model, and another content of the datasets."""

    async def task(self, id: Hash, height: Any = None) -> Any:
        found = await super().task(id, height)
        return replace(found, model=found.specification.base)

    async def read(self, query: Any, asked: Any, height: Any = None) -> Any:
        found = await super().read(query, asked, height)
        if query is not get_lineage:
            return found
        return tuple(replace(record, content=Hash(b"\x01" * 32)) for record in found)


class RecordForger(Client):
    """Its node shows a model record with other weights, and without metrics."""

    async def read(self, query: Any, asked: Any, height: Any = None) -> Any:
        found = await super().read(query, asked, height)
        return replace(found, best=SPEC.base, metrics=()) if query is get_model else found


async def register(solo: Solo, client: Client, name: str, *sources: DatasetId) -> DatasetId:
    document = f'{{"name":"{name}"}}'.encode()
    terms = UseTerms((Use.RESEARCH,))
    (id,) = await solo.act((ALICE, RegisterDataset(ZERO_HASH, None, sources, document, terms)))
    receipt = (await client.transaction(id)).receipt
    assert receipt is not None
    (event,) = receipt.events
    assert isinstance(event, DatasetRegistered)
    return event.dataset


async def test_a_model_leads_back_to_its_data(backend: Solo) -> None:
    async with serving(backend=backend) as served, Client(served.url) as client:
        table = await register(backend, client, "table")
        part = await register(backend, client, "part", table)
        task = await open_lesson(backend, DataUse((part,), Purpose.RESEARCH))
        await teach(backend, task, Lesson(), (honest,) * len(CAST))
        trace = await trace_model(client, task)
        assert (trace.differences, trace.rounds) == ((), 1)
        assert trace.model == (await client.task(task)).model
        console = Console(width=120)
        with console.capture() as shown:
            console.print(draw_trace(trace, {table: "897 rows"}))
        steps = [line.strip("│├└─ ").split("  ")[0] for line in shown.get().splitlines()]
        assert steps[3:] == ["dataset part", "made from table", "897 rows"]
        async with LyingClient(served.url) as liar:
            found = (await trace_model(liar, task)).differences
        assert [each.split()[0] for each in found] == ["the", "part:", "table:"]


async def test_the_record_of_a_model_is_compared_with_its_rounds(backend: Solo) -> None:
    async with serving(backend=backend) as served, Client(served.url) as client:
        task = await open_lesson(backend)
        await teach(backend, task, Lesson(), (honest,) * len(CAST))
        await backend.act((ALICE, CancelTask(task)))
        await backend.finalize()
        assert (await client.task(task)).record is not None
        assert (await trace_model(client, task)).differences == ()
        async with RecordForger(served.url) as forger:
            differences = (await trace_model(forger, task)).differences
        assert [text.split(": ")[:2] for text in differences] == [
            ["model record", "best weights"],
            ["model record", "metrics"],
        ]


async def test_a_model_is_verified_after_its_blocks_are_pruned(
    backend: Solo, tmp_path: Path
) -> None:
    async with serving(backend=backend) as served, Client(served.url) as client:
        table = await register(backend, client, "table")
        task = await open_lesson(backend, DataUse((table,), Purpose.RESEARCH))
        await teach(backend, task, Lesson(), (honest,) * len(CAST))
        await backend.act((ALICE, CancelTask(task)))
        await backend.finalize()
        await export_model(client, task, tmp_path / "model")
        await prune_all(backend)
        trusted = replace(await client.checkpoint(), is_lasting=True)  # The chain's clock is old.
        async with Client(served.url, checked=trusted) as light:
            trace = await trace_model(light, task)
            assert (trace.differences, trace.rounds, len(trace.datasets)) == ((), 1, 1)
            assert not (await verify_settled_round(light, task, 0)).differences
            assert (await prove_model_again(light, task)).records
    found = await trio.to_thread.run_sync(verify_folder, tmp_path / "model", trusted)
    assert found.differences == ()
