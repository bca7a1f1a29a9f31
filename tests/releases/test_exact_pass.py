"""Release 0.13.0 has only version 1 of the exact pass, and works beside today's program."""

import json
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import httpx
import pytest
import trio

from compute.answers.receipts import ARITHMETIC_HEADER, parse_receipt
from compute.batch.api import choose_model, read_record, write_record
from compute.batch.calculating import answer_rows
from compute.batch.parts import encode_results
from compute.contributor import registration
from compute.contributor.agent import Agent, Policy
from compute.exact.parameters import write_parameters
from compute.features.api import encode_features
from compute.hub.agents import HubAgent
from compute.hub.following import open_served_base
from compute.models.recipe import arithmetic_in, decode_recipe, encode_recipe
from compute.pretrained.api import Pretrained, open_base
from compute.sdk.answer_checks import AnswerVerification, recompute_answer
from compute.sdk.batches import open_batch
from compute.sdk.hub_client import HubClient
from compute.sdk.learning import TaskDraft, check_draft
from compute.sdk.pretrained import Assistant, ChatAnswer
from compute.sdk.studies import fetch_study, order_study, submit_study
from compute.studies.kinds.fedavg import algorithm, algorithm_v1
from compute.studies.kinds.fedavg.planned import MarkNetwork, PlannedNetworkV4
from compute.studies.registry import find_kind, read_asked
from compute.verify.batch import verify_job
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import check_part
from p2p_aios.ledger.state import State
from p2p_aios.sdk import Client
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.batches import BatchModel, BatchTask, TrainedWeights
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.legacy_batches import spec_of
from p2p_aios.types.money import Transfer
from p2p_aios.types.pretrained import AcceptBases, AcceptedBases, AllowedBases
from p2p_aios.units import AIOS
from tests.compute.images.pictures import write_model, write_photos
from tests.compute.pretrained.tiny import BERT, write_image_model, write_pretrained
from tests.compute.pretrained.tuning import chat, model_of, plan, texts
from tests.hub.serving import hub_in_thread, open_hub
from tests.ledger.compute.test_batch_parts import CHAT, part_order
from tests.ledger.studies.sites import OFFER
from tests.ledger.world import World
from tests.releases.old_program import share_release
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB, GENESIS, PEER, VALIDATOR, WORKER, make_blocks, open_solo
from tests.studies.local import begin
from tests.studies.test_fedavg import AVERAGING, needs_peft, sites_of
from tests.studies.test_protocol import request

pytestmark = pytest.mark.xdist_group("exact pass")

ROW = b'{"text":"abba xyz"}'
NEW_PART = part_order(replace(CHAT, arithmetic=2))
RELEASE = """
import dataclasses, json, os, sys, trio
sys.modules["compute.exact.transformer.compiled"] = None  # numpy gives its bits sooner
from compute.answers.receipts import parse_receipt
from compute.batch.calculating import answer_rows
from compute.batch.parts import encode_results
from compute.sdk.answer_checks import AnswerVerification, recompute_answer
from compute.sdk.batches import open_batch
from compute.sdk.hub_client import HubClient
from compute.sdk.pretrained import Assistant
from compute.sdk.studies import order_study
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import check_part
from p2p_aios.types.batches import BatchModel, BatchTask
from p2p_aios.types.compute import SubmitJob

os.chdir(sys.argv[1])
given = json.load(open("given.json"))

def attempt(function, *arguments):
    try:
        return function(*arguments)
    except Invalid as fault:
        return fault.code

def predict(row, model, *blobs):
    return encode_results(answer_rows(schema.decode(BatchModel, model), blobs, [row], None)).hex()

async def ask():
    async with HubClient(given["url"]) as hub:
        return (await hub.ask("encoder", "abba")).receipt

for source, model in ("texts.csv", "encoder"), ("photos", "images"):
    with open_batch(BatchTask.EMBED, source, model, model + ".jsonl") as batch:
        batch.run_here()
print(json.dumps({
    "differences": recompute_answer(AnswerVerification(()), trio.run(ask)).differences,
    "receipt": attempt(parse_receipt, given["receipt"]),
    "part": attempt(check_part, schema.decode(SubmitJob, bytes.fromhex(given["part"]))),
    "tuned": [attempt(predict, *map(bytes.fromhex, part)) for part in given["tuned"]],
    "chat": dataclasses.asdict(Assistant("decoder").answer(given["chat"], tokens_max=3)),
    "head": order_study("train-head", base="images").settings,
}))
"""
RELEASED_PLAN = """
import json, sys
from compute.features.encoding import decode_features
from compute.planning.study_network import plan_network
from compute.pretrained.bases import open_base
from p2p_aios.codec import schema

base, features, rows, wishes = json.loads(sys.argv[1])
open_base(base)
print(schema.encode(plan_network(decode_features(bytes.fromhex(features)), rows, wishes)).hex())
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("passes")
    write_pretrained(folder / "encoder", BERT)
    write_pretrained(folder / "decoder")
    write_image_model(folder / "images")
    write_photos(folder / "photos", 1)
    (folder / "texts.csv").write_text("text\nabba\nxyz zzy\n")
    return folder


@pytest.fixture(scope="module")
def encoder(folder):
    return str(folder / "encoder")


@pytest.fixture(scope="module")
def old(folder, encoder, tmp_path_factory):
    """What the release calculates, and what it says to today's hub, receipts and orders."""
    tuned = [tuned_part(encoder, arithmetic) for arithmetic in (1, 2)]
    with hub_in_thread([HubAgent("encoder", ALICE, open_served_base(encoder))]) as url:
        answer = httpx.post(f"{url}/v1/embeddings", json={"model": "encoder", "input": "a"})
        given = {
            "url": url,
            "receipt": answer.json(),
            "part": schema.encode(NEW_PART).hex(),
            "tuned": [
                [*map(bytes.hex, (ROW, schema.encode(model), *blobs))] for model, blobs in tuned
            ],
            "chat": chat("a"),
        }
        (folder / "given.json").write_text(json.dumps(given))
        return json.loads(share_release("4e71361", tmp_path_factory).run("-c", RELEASE, folder))


def tuned_part(base, arithmetic, table=None):
    """The model and the blobs of a part of version 1, whose recipe has this version."""
    model = model_of(plan(base, table or texts()))
    spec, (document,) = model.family.spec, model.family.documents
    recipe = encode_recipe(replace(decode_recipe(document), arithmetic=arithmetic))
    spec = replace(spec, recipe=replace(spec.recipe, document=cid_of(recipe)))
    blobs = write_parameters(model.parameters), encode_features(model.features)
    trained = TrainedWeights(spec, *map(cid_of, blobs))
    return BatchModel(BatchTask.PREDICT, trained=trained), (*blobs, recipe)


def editions(**versions):
    return tuple(replace(e, version=versions.get(e.chapter, e.version)) for e in GENESIS.chapters)


@asynccontextmanager
async def open_chain(**versions):
    async with (
        open_solo(replace(GENESIS, chapters=editions(**versions)), VALIDATOR) as solo,
        serving(backend=solo) as served,
        Client(served.url) as client,
    ):
        yield solo, client


def offer(kind, **more):
    return RegisterWorker(VALIDATOR.address, 1, (kind,), GENESIS.params.worker_bond_min, **more)


def accepted(encoder):
    return AcceptedBases((open_base(encoder).base.id,))


def test_the_release_calls_no_answer_of_a_new_hub_wrong(old):
    assert (old["differences"], old["receipt"]) == ([], "receipt_too_new")


async def test_a_hub_loads_version_1_only_for_a_caller_that_needs_it(encoder, monkeypatch):
    loaded, load = [], Pretrained.load

    def note(pretrained, kind, arithmetic):
        loaded.append(arithmetic)
        return load(pretrained, kind, arithmetic)

    monkeypatch.setattr(Pretrained, "load", note)
    async with (
        open_hub([HubAgent("encoder", ALICE, open_served_base(encoder))]) as url,
        HubClient(url) as hub,
        httpx.AsyncClient(headers={ARITHMETIC_HEADER: "1"}) as http,
    ):
        receipts = [(await hub.ask("encoder", "a")).receipt]
        assert loaded == [2]
        for _ in range(2):
            answer = await http.post(
                f"{url}/v1/embeddings", json={"model": "encoder", "input": "a"}
            )
            receipts.append(parse_receipt(answer.json()))
    assert loaded == [2, 1]
    assert [receipt.claim.arithmetic for receipt in receipts] == [2, 1, 1]
    for receipt in receipts:
        assert recompute_answer(AnswerVerification(()), receipt).differences == ()


def test_a_chat_of_the_release_is_checked_in_its_version(old, folder):
    assistant = Assistant(folder / "decoder")
    assert assistant.check(chat("a"), ChatAnswer.from_json(json.dumps(old["chat"])))
    assert assistant.answer(chat("a"), tokens_max=1).arithmetic == 2


@pytest.mark.usefixtures("old")
@pytest.mark.parametrize("model", ["encoder", "images"])
async def test_a_batch_of_the_release_keeps_its_bits_and_its_record(folder, tmp_path, model):
    out = folder / f"{model}.jsonl"
    checked = await verify_job(None, out)
    assert checked.repeated == checked.rows > 0
    assert not checked.differences
    write_record(tmp_path / "again", read_record(out))
    assert (tmp_path / "again.job.json").read_text() == Path(f"{out}.job.json").read_text()
    assert choose_model("embed", folder / model).spec.engine.format_version == 2


def test_old_rules_refuse_a_new_part_as_the_release_does(old):
    with pytest.raises(Invalid) as refused:
        check_part(State(World(chapters=editions(compute=3)).state), NEW_PART)
    assert refused.value.code == old["part"]


def test_both_programs_judge_a_part_of_version_1_alike(old, encoder):
    model, blobs = tuned_part(encoder, 1)
    first = answer_rows(spec_of(model), blobs, [ROW], None)
    model, blobs = tuned_part(encoder, 2)
    with pytest.raises(Invalid) as refused:
        answer_rows(spec_of(model), blobs, [ROW], None)
    assert old["tuned"] == [encode_results(first).hex(), refused.value.code]
    (second,) = answer_rows(spec_of(replace(model, arithmetic=2)), blobs, [ROW], None)
    assert second.value not in (b"", first[0].value)


@pytest.mark.parametrize(("compute", "why"), [(3, "version 4 of compute"), (4, "must upgrade")])
async def test_a_batch_falls_back_and_says_why(folder, encoder, tmp_path, compute, why):
    bases = accepted(encoder)
    async with open_chain(compute=compute) as (solo, client):
        await solo.act(
            (ALICE, offer(JobKind.BATCH, batches=bases)), (VALIDATOR, AcceptBases(bases))
        )
        with open_batch(
            BatchTask.EMBED, folder / "texts.csv", encoder, tmp_path / "a.jsonl"
        ) as batch:
            await batch.quote(client, ALICE.address)
    assert batch.chosen.model.arithmetic == 1
    assert why in batch.notes[0]


async def test_a_begun_batch_keeps_its_version_when_workers_upgrade(folder, encoder, tmp_path):
    bases, given = accepted(encoder), (BatchTask.EMBED, folder / "texts.csv", encoder)
    async with open_chain() as (solo, client):
        await solo.act(
            (ALICE, offer(JobKind.BATCH, batches=bases)), (VALIDATOR, AcceptBases(bases))
        )
        with open_batch(*given, tmp_path / "begun.jsonl") as batch, trio.CancelScope() as scope:
            await batch.run(client, ALICE, on_rows=lambda *_: scope.cancel())
        await solo.finalize()
        await solo.act((ALICE, offer(JobKind.BATCH, batches=bases, arithmetic=2)))
        for name, expected in ("begun.jsonl", (1, 0)), ("new.jsonl", (2, 1)):
            with open_batch(*given, tmp_path / name) as batch:
                quote = await batch.quote(client, ALICE.address)
            assert (batch.chosen.model.arithmetic, quote.unpaid_parts) == expected


async def test_a_worker_states_its_version_once_the_chain_takes_it(tmp_path, monkeypatch):
    monkeypatch.setattr(registration, "PLACE_S", 0.01)
    async with open_chain(compute=3) as (solo, client), trio.open_nursery() as nursery:
        agent = Agent(ALICE, Policy(solo.chain_id, AIOS, (JobKind.BATCH,)), None, tmp_path, None)
        await solo.act(
            (ALICE, offer(JobKind.BATCH, protection=agent.protection)),
            (VALIDATOR, AdoptChapter(Edition("compute", 4), 2)),
        )
        nursery.start_soon(registration.watch_place, agent, client)
        with trio.fail_after(60):
            while (await client.workers())[0].arithmetic != 2:
                await solo.finalize()
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(("learning", "stated", "expected"), [(3, 2, 1), (4, 1, 1), (4, 2, 2)])
async def test_a_task_gets_the_version_that_all_have(encoder, learning, stated, expected):
    planned, warnings = plan(encoder, texts()), []
    terms = {"protection": planned.task.protection, "bases": accepted(encoder)}
    async with open_chain(learning=learning) as (solo, client):
        await solo.act((ALICE, offer(JobKind.TRAIN, arithmetic=stated, **terms)))
        draft = await check_draft(client, TaskDraft(planned.task, planned.uploads), warnings.append)
    recipes = [blob for blob in draft.uploads if cid_of(blob) == draft.task.model.recipe.document]
    assert (len(recipes), arithmetic_in(recipes)) == (1, expected)
    assert any("version 1 of the exact pass" in text for text in warnings) == (expected == 1)


async def test_sites_of_the_release_get_the_encoder_that_they_plan(old, folder, tmp_path):
    sites, order = (BOB, PEER, WORKER), order_study("train-head", base=folder / "images")
    kinds = tuple(find_kind(name).versions[0] for name in ("score", "train-head"))
    offered, named = replace(OFFER, kinds=kinds, submitters=(ALICE.address,)), request(ALICE, sites)
    async with open_chain() as (solo, client), trio.open_nursery() as nursery:

        def tell(news):
            if news.event == "submitted":
                nursery.start_soon(make_blocks, solo, 1)

        await solo.act(*((ALICE, Transfer(site.address, AIOS)) for site in sites))
        await solo.act(*((site, offered) for site in sites))
        id = await submit_study(client, ALICE, order, named.sites, tell=tell)
        spec = (await fetch_study(client, id)).agreement.spec
        scoring = order_study("score", model=write_model(tmp_path / "colours"))
        with pytest.raises(Invalid, match=r"version 2 of the exact pass.*needs an upgrade"):
            await submit_study(client, ALICE, scoring, named.sites)
    assert spec.settings == old["head"]
    read_asked(spec).encoder.open(None)
    assert json.loads(order.settings)["images"]["recipe"]["arithmetic"] == 2


@needs_peft
def test_a_site_plans_the_lora_that_sites_of_the_release_plan(encoder, tmp_path_factory):
    def plan_under(version):
        settings = version.make("intent", model="lora", base=encoder, text="text")
        frames = [texts(seed=seed).to_pandas() for seed in range(3)]
        sites = sites_of(frames, settings, bases=AllowedBases((encoder,)))
        steps = begin(version, settings, len(sites), AVERAGING).run_locally(sites)
        marking = next(question for question, _ in steps if isinstance(question, MarkNetwork))
        return marking, marking.plan(sites[0])

    marking, first = plan_under(algorithm_v1.ALGORITHM)
    given = encoder, encode_features(marking.features).hex(), marking.rows, marking.settings.wishes
    release = share_release("4e71361", tmp_path_factory)
    assert first.hex() == release.run("-c", RELEASED_PLAN, json.dumps(given)).strip()
    _, second = plan_under(algorithm.ALGORITHM)
    assert arithmetic_in(schema.decode(PlannedNetworkV4, second).recipes) == 2
