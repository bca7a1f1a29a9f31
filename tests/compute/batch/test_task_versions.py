"""A new batch takes the newest engine, or is refused. One that has begun keeps its own."""

import json
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from compute.answers.api import Engine
from compute.answers.skills import canonical
from compute.batch.api import RequestReader, choose_model, read_record, write_record
from compute.engines import TASKS, list_engines
from compute.pretrained.api import open_base
from compute.sdk.batches import BatchTerms, open_batch
from compute.verify.batch import verify_job
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.sdk.client import Client
from p2p_aios.types.answers import ANSWER_VERSION, ModelQuestion
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.engines import ListEngines
from p2p_aios.types.pretrained import AcceptBases, AcceptedBases
from tests.compute.batch.local_runs import ACTING, chat_line, write_chats
from tests.compute.pretrained.headed import write_classifier, write_reranker
from tests.compute.pretrained.tiny import BERT, LLAMA, write_pretrained
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, GENESIS, VALIDATOR, WORKER, open_solo

NAMES = "a [SEP] <|end|> b"


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_pretrained(tmp_path / "embed", BERT)
    write_classifier(tmp_path / "predict")
    write_reranker(tmp_path / "rerank")
    write_pretrained(tmp_path / "chat", LLAMA | {"max_position_embeddings": 2048})
    Path("plain.csv").write_text(plain := "text,query,document\na,a,a\n")
    Path("names.csv").write_text(f"{plain}{NAMES},a,{NAMES}\n")
    write_chats(Path("schema.jsonl"), chat_line("a"), ACTING["schema"])


@pytest.mark.parametrize(("task", "usual"), [("embed", 2), ("predict", 3), ("rerank", 3)])
def test_the_name_of_a_token_is_read_as_the_hub_reads_it(task, usual):
    for source in ("plain.csv", "names.csv"):
        with open_batch(task, source, task, "o.jsonl", overwrite=True) as batch:
            batch.run_here()
        record = read_record("o.jsonl")
        assert (record.spec.engine.task_version, batch.notes) == (TASKS[task].version, [])
        assert record.request_reader is max(RequestReader)
        assert not trio.run(verify_job, None, "o.jsonl").differences

    model, row = batch.task.model, json.loads(Path("o.jsonl").read_text().splitlines()[1])
    input = canonical({"query": "a", "document": NAMES} if task == "rerank" else {"text": NAMES})
    question = ModelQuestion(
        batch.task.skill.skill, input, version=ANSWER_VERSION, embedding=model.embedding
    )
    output = Engine(model.base).step({0: question})[0].output
    if task == "predict":
        row["probability"] = row[f"probability_{row['prediction']}"]
    column = {"embed": "embedding", "predict": "probability", "rerank": "score"}[task]
    assert row[column] == pytest.approx(output[column], abs=1e-6)

    write_record("o.jsonl", replace(record, spec=replace(batch.task, version=usual).spec))
    (difference,) = trio.run(verify_job, None, "o.jsonl").differences
    assert difference.startswith("row 2")


@asynccontextmanager
async def open_network(model, compute=5):
    """Yields the chain, a client, and the offer of a worker that lists no engines."""
    chapters = (
        replace(it, version=compute) if it.chapter == "compute" else it for it in GENESIS.chapters
    )
    bases, bond = AcceptedBases((open_base(model).base.id,)), GENESIS.params.worker_bond_min
    offer = RegisterWorker(
        VALIDATOR.address, 4, (JobKind.BATCH,), bond, batches=bases, arithmetic=2
    )
    async with (
        open_solo(replace(GENESIS, chapters=tuple(chapters)), VALIDATOR) as solo,
        serving(backend=solo) as served,
        Client(served.url) as client,
    ):
        await solo.act((VALIDATOR, AcceptBases(bases)), (WORKER, offer))
        yield solo, client, offer


async def refuse(client, task, source):
    with open_batch(task, source, task, "o.jsonl") as batch, pytest.raises(Invalid) as refusal:
        await batch.run(client, ALICE, BatchTerms(confidential=False))
    assert (await client.account(ALICE.address)).next_nonce == 0
    return str(refusal.value)


@pytest.mark.parametrize(("task", "source"), [("embed", "plain.csv"), ("chat", "schema.jsonl")])
async def test_a_refusal_names_who_must_upgrade(task, source):
    older = tuple(replace(it, task_version=min(4, it.task_version)) for it in list_engines())
    async with open_network(task) as (solo, client, offer):
        await solo.act((VALIDATOR, ListEngines(older)))
        validator = f"the validator {format_address(VALIDATOR.address)} must install AIOS"
        for engines in ((), older):
            await solo.act((WORKER, replace(offer, engines=engines, capacity=3)))
            told = await refuse(client, task, source)
            assert told.startswith("no_worker")
            assert f"the worker {format_address(WORKER.address)} must install AIOS" in told
            assert validator in told
        await solo.act((WORKER, replace(offer, engines=list_engines())))
        told = await refuse(client, task, source)
        assert told.startswith("base_not_accepted")
        assert format_address(WORKER.address) not in told
        assert validator in told


async def test_an_old_chain_takes_no_new_batch():
    async with open_network("embed", compute=4) as (_, client, _):
        told = await refuse(client, "embed", "plain.csv")
    assert "unknown_action: a batch needs version 5 of compute" in told


async def test_a_batch_that_has_begun_keeps_its_engine_and_its_orders():
    async def run(chosen):
        opening = open_batch("embed", "plain.csv", "embed", "o.jsonl", chosen=chosen)
        with opening as batch, trio.CancelScope() as scope:
            await batch.run(
                client, ALICE, BatchTerms(confidential=False), on_rows=lambda *_: scope.cancel()
            )
        await solo.finalize()
        return batch

    first = replace(choose_model("embed", "embed"), version=2, request_reader=RequestReader.FIRST)
    async with open_network("embed") as (solo, client, _):
        begun, resumed = await run(first), await run(None)
        assert (await client.account(ALICE.address)).next_nonce == 1
    assert (resumed.task.spec, resumed.task.request_reader) == (
        begun.task.spec,
        RequestReader.FIRST,
    )
    assert "keeps the engine embed/transformers 2.2" in " ".join(resumed.notes)
