"""Chats with GGUF models on every route, with cheating workers and with a stranger's orders."""

import json
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import openai
import pytest
from huggingface_hub import constants

from compute.batch.api import choose_model, read_record
from compute.batch.calculating import answer_rows, make_task
from compute.batch.parts import PartCodec
from compute.fitting.api import FailureCause
from compute.formats.trained.model import TrainedFolder
from compute.models.lora.recipe import LoraRecipe
from compute.models.opening import family_of
from compute.models.permission import allowing
from compute.models.recipe import encode_recipe
from compute.pretrained.api import open_base
from compute.sdk.batches import DisputeOutcome
from p2p_aios import jobs
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.ledger.lookup import read_job
from p2p_aios.types.answers import ModelQuestion, Skill
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.engines import EngineId, EnginePart
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import ZERO_HASH
from tests.compute.batch.local_runs import chat_line, write_chats
from tests.compute.fitting.neural_cases import forge, last_state, plan_case, settings_of
from tests.compute.pretrained import tuning
from tests.compute.pretrained.decoders import CONFIGS
from tests.compute.pretrained.gguf_decoders import write_decoder
from tests.compute.pretrained.gguf_models import LLAMA, QWEN3, publish, write_gguf
from tests.compute.pretrained.test_hub import Hub, serving
from tests.compute.pretrained.tiny import write_pretrained
from tests.hub.test_answers import repeated
from tests.hub.thinkers import SWITCHED, write_thinker
from tests.jobs.buying import account, alice, check_run, refusal, wait_until
from tests.jobs.confidential import Purchase, terms_for
from tests.jobs.inputs import write_inputs
from tests.jobs.json_caller import API_KEY, configure
from tests.jobs.network import job_network
from tests.jobs.orders import PAYMENT, WINDOW
from tests.jobs.test_confidential_cheats import cheat as cheat
from tests.live import openai_batches as api

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios", "worker")]
FILE, NAME = "mine.gguf", "owner/tiny:Q8_0"
CHAT = ("job", "run", "chat", "prompts.jsonl", "--model", FILE)
ROW = {"messages": tuning.chat("a"), "max_tokens": 3}


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    """All allow an owner of a hub on loopback, and FILE under another name."""
    root = tmp_path_factory.mktemp("gguf")
    write_inputs(root)
    write_gguf(root / FILE)
    publish(hub := Hub(root / "source"), QWEN3 | {"max_position_embeddings": 2048})
    allowed = write_gguf(root / "theirs" / "tiny.gguf"), root / "decoder", "owner/*"
    allowed += (write_thinker(root / "thinker", SWITCHED),)
    allowed += (write_decoder(root / "recurrent.gguf", "qwen35moe", "Q4_1"),)
    write_pretrained(root / "granite", CONFIGS["granitemoe"])
    with (
        serving(hub, "127.0.0.1") as url,
        serving(hub, "127.0.0.2") as hub.storage_url,
        pytest.MonkeyPatch.context() as patch,
    ):
        cache = str(root / "cache")
        patch.setattr("compute.pretrained.bases._BY_NAME", {})
        template = url + "/{repo_id}/resolve/{revision}/{filename}"
        patch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", template)
        patch.setattr(constants, "ENDPOINT", url)
        patch.setattr(constants, "HF_HUB_CACHE", cache)
        patch.setattr(constants, "HF_HUB_OFFLINE", False)
        for name, value in {"ENDPOINT": url, "HUB_CACHE": cache, "HUB_OFFLINE": "0"}.items():
            patch.setenv(f"HF_{name}", value)
        with job_network(root, allowed) as network:
            with network.rpc_down():
                configure(network.layout, "jobs", api_keys=[API_KEY])
            yield network


@pytest.mark.parametrize(("rows", "model"), [("prompts.jsonl", FILE), ("acting.jsonl", NAME)])
def test_a_batch_is_audited_and_verified(net, aios, monkeypatch, tmp_path, rows, model):
    command, before = ("job", "run", "chat", rows, "--model", model, "--public"), account(net)
    out = str(Path(f"out-{rows}").absolute())
    check_run(net, aios, command, aios(*command, "-o", out, "--yes"), before)
    spec = read_record(out).spec
    assert (spec.engine.name, spec.engine.format_version) == ("chat/gguf", 3)
    assert spec.base.name == (f"{NAME}@{'c' * 40}" if model == NAME else "")
    assert "not the recorded model" in refusal(aios, "verify", "job", out, "--model", "decoder")
    monkeypatch.chdir(tmp_path)
    verified = aios("verify", "job", out, "--all")
    assert (verified["unaudited_parts"], verified["repeated"] > 0) == (0, True)


@pytest.mark.parametrize(("model", "listed"), [(FILE, "tiny.gguf"), (NAME, NAME)])
def test_python_json_and_the_batch_api_give_one_answer(net, node, model, listed):
    table = jobs.chat(["a"], model=model, request={"max_tokens": 3}, max_cost=50)
    wanted = json.loads(table["response"][0].as_py())["choices"]
    (row,) = node.end(node.start(task="chat", model=listed, rows=[ROW]))["rows"]
    assert row["response"]["body"]["choices"] == wanted
    with openai.OpenAI(base_url=f"{net.plan.nodes[0].url}/v1", api_key=API_KEY["key"]) as client:
        file = api.upload(client, api.request("a", api.CHAT, listed, **ROW))
        id = api.order(client, file, api.CHAT)
        wait_until(lambda: api.has_ended(client, id))
        lines = api.lines_of(client, api.retrieve(client, id).output_file_id)
    assert lines["a"]["response"]["body"]["choices"] == wanted


def test_an_audit_catches_a_liar(net, aios, worker):
    before = account(net)
    with ThreadPoolExecutor() as pool, net.working() as liar, liar.lying():
        worker.stop()
        try:
            buying = pool.submit(aios, *CHAT, "--public", "-o", "audited.jsonl", "--yes")
            wait_until(lambda: not liar.has_bond)
        finally:
            worker.start()
    summary = buying.result()
    assert (summary["struck"], summary["workers"]) == ([liar.name], [worker.name])
    check_run(net, aios, CHAT, summary, before)


def test_a_dispute_catches_the_liar_of_a_confidential_batch(net, aios, worker, cheat):
    with cheat.lying():
        summary = Purchase(net, "secret.jsonl", ("chat", "prompts.jsonl", NAME)).finish(terms_for())
    assert [dispute.outcome for dispute in summary.disputes] == [DisputeOutcome.STRUCK]
    assert (cheat.has_bond, worker.has_bond) == (False, True)
    aios("verify", "job", "secret.jsonl")


def test_thoughts_and_samplers_are_audited_and_travel_in_secret(net, aios):
    asked = {"reasoning_effort": "low", "max_tokens": 12, "temperature": 1, "top_k": 1}
    write_chats(Path("think.jsonl"), chat_line("a", **asked), chat_line("b", **asked))
    command, before = (
        ("job", "run", "chat", "think.jsonl", "--model", "thinker", "--public"),
        account(net),
    )
    check_run(net, aios, command, aios(*command, "-o", "open.jsonl", "--yes"), before)
    assert aios("verify", "job", "open.jsonl", "--all")["unaudited_parts"] == 0
    Purchase(net, "closed.jsonl", ("chat", "think.jsonl", "thinker")).finish(terms_for())
    assert Path("closed.jsonl").read_text() == Path("open.jsonl").read_text()
    assert Path("open.jsonl").read_text().count('"reasoning_content": "Hm"') == 2


@pytest.mark.parametrize(
    ("model", "engine"), [("recurrent.gguf", ("gguf", 5)), ("granite", ("folder", 4))]
)
def test_a_later_architecture_is_audited_and_travels_in_secret(net, aios, model, engine):
    command, before = (*CHAT[:-1], model), account(net)
    public, secret = f"open-{engine[0]}.jsonl", f"closed-{engine[0]}.jsonl"
    check_run(net, aios, command, aios(*command, "-o", public, "--yes", "--public"), before)
    used = read_record(public).spec.engine
    assert (used.format, used.format_version) == engine
    assert aios("verify", "job", public, "--all")["unaudited_parts"] == 0
    aios(*command, "-o", secret, "--yes")
    assert Path(secret).read_text() == Path(public).read_text()


def test_a_file_that_nobody_has_allowed_costs_nothing(net, aios):
    before, file = account(net), write_gguf(Path("other.gguf"), LLAMA | {"num_hidden_layers": 1})
    assert "no_worker" in refusal(
        aios, *CHAT[:-1], str(file), "-o", "no.jsonl", "--yes", "--public"
    )
    assert account(net).balance == before.balance


def check_handed_back(net, worker, spec, blobs=()):
    """The engine of workers and validators refuses the part, which costs its worker no bond."""
    part, bond = EnginePart(spec, 1, ZERO_HASH, 0), worker.record.bond
    inputs = PartCodec(part).encode_rows([json.dumps(ROW).encode()]), *blobs
    cids = tuple(map(net.parts.chain.blobs.put, inputs))
    with pytest.raises(Invalid, match="pretrained_unsupported"):
        answer_rows(spec, blobs, [], AllowedBases(net.plan.batches))
    arguments = schema.encode(part) if spec.base.name else encode_part(part)
    id = net.act(alice(net), SubmitJob(JobKind.BATCH, cids, arguments, PAYMENT, WINDOW))
    wait_until(lambda: not net.read(read_job, id).status.is_open)
    job = net.read(read_job, id)
    assert (job.code, job.missed, worker.record.bond) == ("job_declined", (), bond)


@pytest.mark.parametrize(
    ("model", "format", "version"),
    [
        (FILE, "transformers", 1),
        (FILE, "transformers", 2),
        (NAME, "transformers", 2),
        (FILE, "gguf", 2),
        ("decoder", "gguf", 2),
        ("decoder", "gguf", 3),
    ],
)
def test_a_wrong_format_or_version_is_handed_back(net, worker, model, format, version):
    engine = EngineId(f"chat/{format}", 2, version)
    check_handed_back(net, worker, replace(choose_model("chat", model).spec, engine=engine))


def test_no_adapter_runs_on_a_gguf_base(net, worker):
    base, model = open_base(FILE).base, tuning.model_of(tuning.plan("decoder", tuning.chats()))
    recipe = encode_recipe(replace(model.family.recipe_of(LoraRecipe), base=base))
    terms = replace(model.family.spec.recipe, document=cid_of(recipe), pretrained=base)
    family = replace(
        model.family, spec=replace(model.family.spec, recipe=terms), documents=(recipe,)
    )
    features = replace(model.features, features=(replace(model.features.features[0], base=base),))
    forged = replace(model, family=family, features=features)
    with pytest.raises(Invalid, match="GGUF"):  # No finding against an agent with a bond.
        repeated(forged, ModelQuestion(Skill.CHAT, b"{}"), AllowedBases(net.plan.batches))
    with (
        allowing((), (recipe,), bases=AllowedBases(net.plan.batches)),
        pytest.raises(Invalid, match="GGUF"),
    ):
        family_of(family.spec).check_allowed()  # A contributor asks this before it stakes a bond.
    task = make_task("chat", 3, replace(TrainedFolder.of(forged), format="trained"))
    check_handed_back(net, worker, task.spec, task.blobs)


def test_a_training_on_a_gguf_base_fails_by_its_recipe(tmp_path):
    base, settings = open_base(FILE).base, settings_of(plan := plan_case("chats", tmp_path))
    plan = forge(plan, replace(settings, model=replace(settings.model, base=base)))
    trial = replace(plan.trials[0], work=replace(plan.trials[0].work, base=base))
    assert last_state(replace(plan, trials=(trial,))).failure is FailureCause.RECIPE
