"""Version 1 of the exact pass keeps the bits of release 0.13.0, and new work never gets it."""

import json
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import httpx
import pytest

from compute.answers.receipts import parse_receipt
from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows
from compute.batch.parts import encode_results
from compute.exact.parameters import write_parameters
from compute.features.api import encode_features
from compute.hub.agents import HubAgent
from compute.hub.following import open_served_base
from compute.models.recipe import decode_recipe, encode_recipe
from compute.pretrained.api import Pretrained, open_base
from compute.sdk.answer_checks import AnswerVerification, recompute_answer
from compute.sdk.hub_client import HubClient
from compute.sdk.learning import TaskDraft, check_draft, submit_task
from compute.sdk.pretrained import Assistant, ChatAnswer
from compute.verify.batch import verify_job
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import check_part
from p2p_aios.ledger.state import State
from p2p_aios.sdk import Client
from p2p_aios.types.batches import BatchModel, BatchTask, TrainedWeights
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.learning import NamedContributor
from p2p_aios.types.legacy_batches import spec_of
from p2p_aios.types.money import Transfer
from p2p_aios.types.pretrained import AcceptedBases
from tests.compute.images.pictures import write_photos
from tests.compute.pretrained.tiny import BERT, write_image_model, write_pretrained
from tests.compute.pretrained.tuning import chat, model_of, plan, texts
from tests.hub.serving import open_hub
from tests.ledger.compute.test_batch_parts import CHAT, part_order
from tests.ledger.world import World
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB, GENESIS, PEER, VALIDATOR, WORKER, open_solo

pytestmark = pytest.mark.xdist_group("exact pass")

ROW = b'{"text":"abba xyz"}'
NEW_PART = part_order(replace(CHAT, arithmetic=2))
STORED = json.loads((Path(__file__).parent / "data/4e71361/exact_pass.json").read_text())
"""What that release has calculated with the models and the inputs of `folder`."""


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


async def test_a_plain_call_gets_the_newest_pass_from_the_one_loaded_model(encoder, monkeypatch):
    loaded, load = [], Pretrained.load

    def note(pretrained, kind, arithmetic):
        loaded.append(arithmetic)
        return load(pretrained, kind, arithmetic)

    monkeypatch.setattr(Pretrained, "load", note)
    async with (
        open_hub([HubAgent("encoder", ALICE, open_served_base(encoder))]) as url,
        HubClient(url) as hub,
        httpx.AsyncClient(base_url=url, trust_env=False, timeout=None) as http,
    ):
        receipts = [(await hub.ask("encoder", "a")).receipt]
        for headers in ({}, {"AIOS-Arithmetic": "1", "AIOS-Answers": "3"}):
            answer = await http.post("/agents/encoder", json={"message": "a"}, headers=headers)
            receipts.append(parse_receipt(answer.json()))
    assert loaded == [2]
    assert [(own.claim.arithmetic, own.claim.rules) for own in receipts] == [(2, 5)] * 3
    for receipt in receipts:
        assert recompute_answer(AnswerVerification(()), receipt).differences == ()


def test_a_chat_of_the_release_is_checked_in_its_version(folder):
    assistant = Assistant(folder / "decoder")
    assert assistant.check(chat("a"), ChatAnswer.from_json(json.dumps(STORED["chat"])))
    assert assistant.answer(chat("a"), tokens_max=1).arithmetic == 2


@pytest.mark.parametrize("model", ["encoder", "images"])
async def test_a_batch_of_the_release_keeps_its_bits(folder, model):
    out = folder / f"{model}.jsonl"
    for name in (out.name, f"{out.name}.job.json"):
        (folder / name).write_text(STORED["files"][name].replace("FOLDER", str(folder)))
    checked = await verify_job(None, out)
    assert checked.repeated == checked.rows > 0
    assert not checked.differences
    assert choose_model("embed", folder / model).spec.engine.format_version == 2


def test_old_rules_refuse_a_new_part_as_the_release_does():
    with pytest.raises(Invalid) as refused:
        check_part(State(World(chapters=editions(compute=3)).state), NEW_PART)
    assert refused.value.code == "arguments_malformed"


def test_a_part_of_version_1_is_judged_as_the_release_does(encoder):
    model, blobs = tuned_part(encoder, 1)
    first = answer_rows(spec_of(model), blobs, [ROW], None)
    model, blobs = tuned_part(encoder, 2)
    with pytest.raises(Invalid) as refused:
        answer_rows(spec_of(model), blobs, [ROW], None)
    assert encode_results(first).hex() == STORED["prediction"]
    assert refused.value.code == "recipe_too_new"
    (second,) = answer_rows(spec_of(replace(model, arithmetic=2)), blobs, [ROW], None)
    assert second.value not in (b"", first[0].value)


@pytest.mark.parametrize(
    ("versions", "stated", "refusal"),
    [
        ({}, 2, None),
        ({}, 1, f"worker_unfit.*{format_address(BOB.address)} must install"),
        ({"compute": 3}, 1, "unknown_action.*of compute.*`aios chapter upgrade`"),
        ({"learning": 5}, 2, "unknown_action.*of learning.*`aios chapter upgrade`"),
    ],
)
async def test_a_task_gets_the_newest_pass_or_is_refused(encoder, versions, stated, refusal):
    planned = plan(encoder, texts())
    draft = TaskDraft(planned.task, planned.uploads)
    terms = {"protection": planned.task.protection, "bases": accepted(encoder)}
    async with open_chain(**versions) as (solo, client):
        await solo.act((ALICE, Transfer(BOB.address, 2 * GENESIS.params.worker_bond_min)))
        await solo.act((BOB, offer(JobKind.TRAIN, arithmetic=stated, **terms)))
        if refusal is None:
            assert (await check_draft(client, ALICE.address, draft)).uploads == draft.uploads
        else:
            with pytest.raises(Invalid, match=refusal):
                await submit_task(client, ALICE, draft)
            assert not set(solo.blobs)


async def test_an_old_worker_without_a_seat_holds_up_no_task(encoder):
    planned = plan(encoder, texts())
    terms = {"protection": planned.task.protection, "bases": accepted(encoder)}
    draft = TaskDraft(planned.task, planned.uploads)
    naming = replace(planned.task, contributors=(NamedContributor(WORKER.address),))
    async with open_chain() as (solo, client):
        await solo.act((ALICE, offer(JobKind.TRAIN, submitters=(PEER.address,), **terms)))
        await check_draft(client, BOB.address, draft)
        await check_draft(client, PEER.address, replace(draft, task=naming))
        with pytest.raises(Invalid, match="worker_unfit"):
            await check_draft(client, PEER.address, draft)
