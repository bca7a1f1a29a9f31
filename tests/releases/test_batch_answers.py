"""Batches beside release 0.13.0, which knows no schemas, tools, heads or newer architectures."""

import json
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
import trio

from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows, open_engine
from compute.batch.parts import encode_results
from compute.pretrained.api import open_base
from compute.sdk.batches import open_batch
from compute.sdk.buying.journal import journal_place, open_part_journal
from compute.verify.batch import verify_job
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import check_part
from p2p_aios.ledger.state import State
from p2p_aios.types.batches import BatchModel, BatchTask
from p2p_aios.types.compute import JobKind
from p2p_aios.types.legacy_batches import model_of, spec_of
from p2p_aios.types.pretrained import AcceptBases, EmbeddingRule, Pooling
from tests.compute.batch.local_runs import ACTING, write_chats
from tests.compute.pretrained.headed import write_classifier, write_reranker, write_vocabulary
from tests.compute.pretrained.tiny import BERT, LLAMA, MPNET, write_pretrained, write_tokenizer
from tests.compute.pretrained.tuning import chat, chats
from tests.ledger.compute.test_batch_parts import CHAT, part_order
from tests.ledger.world import World
from tests.releases.old_program import share_release
from tests.releases.test_exact_pass import accepted, editions, offer, open_chain, tuned_part
from tests.rpc.world import ALICE, VALIDATOR

pytestmark = pytest.mark.xdist_group("exact pass")

PLAIN = {"messages": chat("a"), "max_tokens": 3}
ROWS = [
    json.dumps(row).encode()
    for row in (
        PLAIN,
        PLAIN | {"schema": '{"const":7}'},
        PLAIN | {"tools": [{"name": "f"}]},
        PLAIN | {"tool_choice": "none"},
        PLAIN | {"messages": [*chat("a"), {"role": "assistant", "content": "", "tool_calls": []}]},
        {"text": "abba"},
    )
]
ORDERS = [
    part_order(replace(CHAT, task=task, answers=answers))
    for task in (BatchTask.CHAT, BatchTask.PREDICT, BatchTask.RERANK)
    for answers in (2, 3)
]
RELEASE = """
import json, os, sys
sys.modules["compute.exact.transformer.compiled"] = None  # numpy gives its bits sooner
from compute.batch.calculating import answer_rows
from compute.batch.parts import encode_results
from compute.sdk.batches import open_batch
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import check_part
from p2p_aios.types.batches import BatchModel, BatchTask
from p2p_aios.types.compute import SubmitJob

os.chdir(sys.argv[1])
rows, orders, parts = json.load(open("given.json"))

def attempt(function, *arguments):
    try:
        return function(*arguments)
    except Invalid as fault:
        return fault.code

def answer(base, encoded):
    os.environ["AIOS_BASES"] = base
    model, *blobs = map(bytes.fromhex, encoded)
    results = answer_rows(schema.decode(BatchModel, model), blobs, [*map(str.encode, rows)], None)
    return encode_results(results).hex()

with open_batch(BatchTask.CHAT, "chats.jsonl", "decoder", "old.jsonl") as batch:
    batch.run_here()
print(json.dumps({
    "orders": [attempt(check_part, schema.decode(SubmitJob, bytes.fromhex(o))) for o in orders],
    "parts": [attempt(answer, *part) for part in parts],
}))
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("answers")
    write_pretrained(folder / "decoder", LLAMA | {"max_position_embeddings": 2048})
    write_pretrained(folder / "mpnet", MPNET)
    write_vocabulary(write_pretrained(folder / "wordpiece", BERT))
    write_tokenizer(write_classifier(folder / "classifier"))
    write_reranker(folder / "reranker")
    write_chats(folder / "chats.jsonl", *ACTING.values())
    write_chats(folder / "schema.jsonl", ACTING["schema"])
    (folder / "texts.csv").write_text("text,query,document\na,b,c\n")
    return folder


@pytest.fixture(scope="module")
def parts(folder):
    """The base's folder, the model and the blobs of parts that an older worker may get."""
    tuned, blobs = tuned_part(folder / "decoder", 1, chats())
    parts = [
        ("decoder", replace(tuned, task=BatchTask.CHAT), blobs),
        ("decoder", model_of(choose_model("chat", folder / "decoder").fallbacks[0].spec), ()),
    ]
    for name in ("classifier", "mpnet", "wordpiece"):
        base, rule = open_base(str(folder / name)).base, EmbeddingRule(Pooling.MEAN, 64, True)
        parts.append((name, BatchModel(BatchTask.EMBED, base, embedding=rule), ()))
    return parts


@pytest.fixture(scope="module")
def old(folder, parts, tmp_path_factory):
    given = (
        [row.decode() for row in ROWS],
        [schema.encode(order).hex() for order in ORDERS],
        [(name, [*map(bytes.hex, (schema.encode(model), *blobs))]) for name, model, blobs in parts],
    )
    (folder / "given.json").write_text(json.dumps(given))
    return json.loads(share_release("4e71361", tmp_path_factory).run("-c", RELEASE, folder))


def attempt(function, *arguments):
    try:
        return function(*arguments)
    except Invalid as fault:
        return fault.code


@asynccontextmanager
async def with_old_worker(model, compute=4):
    bases = accepted(str(model))
    async with open_chain(compute=compute) as (solo, client):
        await solo.act(
            (ALICE, offer(JobKind.BATCH, batches=bases)), (VALIDATOR, AcceptBases(bases))
        )
        yield solo, client


def test_both_programs_answer_and_refuse_an_old_part_alike(old, parts):
    def answer(model, blobs):
        return encode_results(answer_rows(spec_of(model), blobs, ROWS, None)).hex()

    assert [attempt(answer, model, blobs) for _, model, blobs in parts] == old["parts"]
    assert old["parts"].index("pretrained_unsupported") == 3


def test_old_rules_judge_orders_as_the_release_does(old):
    state = State(World(chapters=editions(compute=3)).state)
    assert [attempt(check_part, state, order) for order in ORDERS] == old["orders"]


def test_an_older_tuned_model_follows_a_schema_only_on_a_new_worker(parts):
    _, model, blobs = parts[0]
    task = open_engine(spec_of(replace(model, answers=3)), blobs, None)
    first, newest = (model_of(own.spec) for own in task.fallbacks)
    assert (first, newest.arithmetic, newest.worker_arithmetic) == (model, 1, 2)
    before, after = (answer_rows(spec_of(own), blobs, ROWS[:2], None) for own in (first, newest))
    assert (before[0], before[1].error) == (after[0], "question_malformed")
    assert json.loads(after[1].value)["text"] == "7"


@pytest.mark.usefixtures("old")
async def test_chats_of_the_release_are_verified_with_its_refusals(folder):
    checked = await verify_job(None, folder / "old.jsonl")
    assert (checked.differences, checked.repeated, checked.bad_rows) == ((), 1, 4)


@pytest.mark.parametrize(("compute", "why"), [(3, "version 4 of compute"), (4, "must upgrade")])
@pytest.mark.parametrize(
    ("task", "source", "model"),
    [
        (BatchTask.CHAT, "schema.jsonl", "decoder"),
        (BatchTask.PREDICT, "texts.csv", "classifier"),
        (BatchTask.RERANK, "texts.csv", "reranker"),
        (BatchTask.EMBED, "texts.csv", "mpnet"),
        (BatchTask.EMBED, "texts.csv", "wordpiece"),
    ],
)
async def test_an_old_network_gets_nothing_new(folder, task, source, model, compute, why):
    async with with_old_worker(folder / model, compute) as (_, client):
        with (
            open_batch(task, folder / source, folder / model, folder / "none.jsonl") as batch,
            pytest.raises(Invalid, match=f"no_worker.*--local.*{why}"),
        ):
            await batch.quote(client, ALICE.address)


async def test_chats_run_on_old_workers_and_keep_their_version(folder, tmp_path):
    model = folder / "decoder"
    given = BatchTask.CHAT, folder / "chats.jsonl", model

    async def begin(name):
        with open_batch(*given, tmp_path / name) as batch, trio.CancelScope() as scope:
            await batch.run(client, ALICE, on_rows=lambda *_: scope.cancel())
        await solo.finalize()
        return " ".join(batch.notes)

    async with with_old_worker(model) as (solo, client):
        notes = await begin("old.jsonl")
        assert "rows with unused tools: 1." in notes
        assert "refused and not sent: 3," in notes
        with open_part_journal(journal_place(tmp_path / "old.jsonl")) as journal:
            journal.note_fact("answers", b"")  # The release has not noted it.
        await solo.act((ALICE, offer(JobKind.BATCH, batches=accepted(str(model)), arithmetic=2)))
        await begin("new.jsonl")
        for name, expected in ("old.jsonl", (2, 4, 0)), ("new.jsonl", (3, 1, 0)):
            with open_batch(*given, tmp_path / name) as batch:
                quote = await batch.quote(client, ALICE.address)
            assert (batch.chosen.model.answers, quote.bad_rows, quote.unpaid_parts) == expected
