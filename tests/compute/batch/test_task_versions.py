"""A batch takes version 4 of its task only if a row needs it, and falls back on older networks."""

import json
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from compute.answers.api import Engine
from compute.answers.skills import canonical
from compute.batch.api import choose_model, read_record, write_record
from compute.engines import list_engines
from compute.sdk.batches import open_batch
from compute.verify.batch import verify_job
from p2p_aios.types.answers import ANSWER_VERSION, ModelQuestion
from p2p_aios.types.compute import JobKind
from p2p_aios.types.engines import ListEngines
from p2p_aios.types.pretrained import AcceptBases
from p2p_aios.units import AIOS
from tests.compute.batch.local_runs import ACTING, PLAIN, chat_line, write_chats
from tests.compute.pretrained.headed import write_classifier, write_reranker
from tests.compute.pretrained.tiny import BERT, LLAMA, write_pretrained
from tests.releases.test_exact_pass import accepted, offer, open_chain
from tests.rpc.world import ALICE, VALIDATOR, WORKER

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
    chosen = None
    for source, version in ("plain.csv", usual), ("names.csv", 4):
        with open_batch(task, source, task, "o.jsonl", overwrite=True, chosen=chosen) as batch:
            batch.run_here()
        chosen, record = batch.chosen, read_record("o.jsonl")
        assert (record.spec.engine.task_version, batch.notes) == (version, [])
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


def test_a_chat_needs_version_4_only_for_a_grammar():
    task = choose_model("chat", "chat")
    for line, version in (
        (chat_line("b", NAMES, tools=[]), 3),
        (chat_line("b", response_format={"type": "text"}), 3),
        (chat_line("b", response_format={"type": "json_object"}), 4),
        (ACTING["schema"], 4),
        (ACTING["forced"], 4),
    ):
        source = write_chats(Path("in.jsonl"), chat_line("a"), "no JSON", line)
        assert task.with_oldest_rules(source, PLAIN).version == version, line


@pytest.mark.parametrize(
    ("task", "source", "older", "warning"),
    [("embed", "names.csv", 2, "special token"), ("chat", "schema.jsonl", 3, "less fully")],
)
async def test_a_batch_falls_back_until_all_have_upgraded(task, source, older, warning):
    async def begin(out):
        with open_batch(task, source, task, out) as batch, trio.CancelScope() as scope:
            unpaid = (await batch.quote(client, ALICE.address)).unpaid_parts
            await batch.run(client, ALICE, on_rows=lambda *_: scope.cancel())
        await solo.finalize()
        return batch.task.version, unpaid, " ".join(batch.notes)

    bases = accepted(task)
    worker = replace(offer(JobKind.BATCH, batches=bases), capacity=4)
    upgraded = replace(worker, arithmetic=2, engines=list_engines())
    async with open_chain() as (solo, client):
        await solo.act((VALIDATOR, AcceptBases(bases)))
        for out, registration, expected, why in (
            ("a.jsonl", worker, 2, "version 1 of the exact pass"),
            ("b.jsonl", replace(worker, arithmetic=2), older, "the running workers"),
            ("c.jsonl", upgraded, older, "too few validators"),
        ):
            await solo.act((ALICE, registration))
            version, _, notes = await begin(out)
            assert version == expected
            assert warning in notes
            assert why in notes
        await solo.act((VALIDATOR, ListEngines(list_engines())))
        version, unpaid, notes = await begin("d.jsonl")
        assert (version, unpaid, warning in notes) == (4, 1, False)
        for out, expected in ("b.jsonl", older), ("d.jsonl", 4):
            version, unpaid, notes = await begin(out)
            assert (version, unpaid, warning in notes) == (expected, 0, expected < 4)
        dear, cheap = replace(upgraded, price_min=AIOS), replace(worker, arithmetic=2)
        await solo.act((ALICE, dear), (WORKER, cheap))
        version, _, notes = await begin("e.jsonl")
        assert (version, "more than the usual price" in notes) == (older, True)
