"""The ledger does not read the spec of an engine. So a worker and its auditors may get any."""

import json
from dataclasses import replace
from itertools import product
from random import Random

import pytest

from compute.batch.api import JobRecord, choose_model, identify_batch, read_record, write_record
from compute.batch.calculating import answer_rows, check_rows, make_task, open_engine
from compute.batch.parts import encode_results, encode_rows
from compute.engines import TASKS
from compute.formats.trained.model import TrainedFolder
from compute.verify.batch_audit import check_output
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import decode_part, encode_part
from p2p_aios.types.batches import BatchArguments, BatchModel, BatchTask, TrainedWeights
from p2p_aios.types.engines import EngineId, EnginePart
from p2p_aios.types.job_work import AuditPart
from p2p_aios.types.legacy_batches import model_of, released_model, spec_of, translate_part
from p2p_aios.types.model import ModelKind, ModelSpec, RecipeTerms
from p2p_aios.types.pretrained import (
    NONE_ALLOWED,
    AllowedBases,
    EmbeddingRule,
    Pooling,
    PretrainedBase,
)
from p2p_aios.units import ZERO_HASH
from tests.compute.batch.local_runs import PLAIN, predictor
from tests.compute.features.samples import DOCUMENT
from tests.compute.images.pictures import write_model
from tests.compute.pretrained import tuning
from tests.compute.pretrained.headed import write_classifier, write_reranker
from tests.compute.pretrained.tiny import BERT, write_pretrained

MODELS = ("encoder", "decoder", "classifier", "reranker", "images", "table", "tuned", "colours")
RULES = (None, *(EmbeddingRule(Pooling.MEAN, tokens, True) for tokens in (2, 17, 1 << 20)))
FOREIGN = PretrainedBase(f"nobody/nothing@{'0' * 40}", ZERO_HASH, 1000)
ROWS = [
    json.dumps(row).encode()
    for row in (
        {"text": "a [SEP]"},
        {"text": "long " * 99},
        {"query": "a", "document": "b"},
        {"messages": tuning.chat("a"), "max_tokens": 1},
        dict.fromkeys(feature.name for feature in DOCUMENT.features),
        [],
    )
]


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return tmp_path_factory.mktemp("specs")


@pytest.fixture(scope="module", autouse=True)
def tasks(root):
    encoder = write_pretrained(root / "encoder", BERT)
    tuned = TrainedFolder.of(tuning.model_of(tuning.plan(encoder, tuning.texts())))
    return {
        "encoder": choose_model("embed", encoder),
        "decoder": choose_model("chat", write_pretrained(root / "decoder")),
        "classifier": choose_model("predict", write_classifier(root / "classifier")),
        "reranker": choose_model("rerank", write_reranker(root / "reranker")),
        "colours": choose_model("predict", write_model(root / "colours")),
        "images": choose_model("embed", root / "base"),
        "table": predictor(DOCUMENT),
        "tuned": make_task("predict", 4, replace(tuned, format="trained")),
    }


@pytest.fixture(autouse=True)
def without_downloads(monkeypatch):
    monkeypatch.setattr("socket.getaddrinfo", lambda *_, **__: pytest.fail("it would download"))


@pytest.fixture
def judge(root):
    """It gives the code with which worker and auditor both refuse a part, or None if they agree."""
    usual = AllowedBases(tuple(str(file.parent) for file in root.glob("*/config.json")))

    def run(spec, blobs=(), rows=ROWS, allowed=usual):
        part, inputs = EnginePart(spec, len(rows), ZERO_HASH, 1), [encode_rows(rows), *blobs]
        try:
            check_rows(spec, blobs, len(rows), allowed)
            output = encode_results([answer_rows(spec, blobs, [row], allowed)[0] for row in rows])
        except Invalid as fault:
            if fault.code == "engine_broken":
                raise
            with pytest.raises(Invalid, match=fault.code):
                check_output(AuditPart(part, cid_of(b""), None, allowed, 600), inputs)
            return fault.code
        asked = AuditPart(part, cid_of(output), None, allowed, 600)
        assert check_output(asked, inputs).blobs == (output,), spec
        return None

    return run


def with_settings(task, rule=None, **changes):
    """changes: of the shape of a trained model."""
    if not task.blobs:
        return replace(task.spec, settings=schema.encode_as(EmbeddingRule | None, rule))
    pair = replace(task.model.trained.family.spec, **changes), rule
    settings = schema.encode_as(tuple[ModelSpec, EmbeddingRule | None], pair)
    return replace(task.spec, settings=settings)


def draw_model(chance):
    base = replace(FOREIGN, id=chance.randbytes(32), parameters=chance.randint(1, 10**8))
    weights, features, document = (cid_of(chance.randbytes(8)) for _ in range(3))
    layers = chance.randint(1, 999), chance.randint(1, 999)
    terms = RecipeTerms(document, chance.randint(1, 2**40), True, chance.choice([None, base]))
    recipe = ModelSpec(ModelKind.RECIPE, layers, size=4, recipe=terms)
    shape = chance.choice([ModelSpec(ModelKind.MLP, layers), recipe])
    source = chance.choice([(base, None), (None, TrainedWeights(shape, weights, features))])
    versions = chance.randint(1, 3), chance.randint(2, 4)
    return BatchModel(chance.choice([*BatchTask]), *source, chance.choice(RULES), *versions)


def test_a_released_model_comes_back_and_keeps_its_bytes():
    for seed in range(300):
        model = draw_model(Random(seed))
        spec, old = spec_of(model), BatchArguments(model, 1 + seed, ZERO_HASH, seed)
        is_released, part = model.arithmetic <= 2 and model.answers <= 3, translate_part(old)
        assert (model_of(spec), spec.base, spec.blobs) == (model, model.base, model.blobs), seed
        assert released_model(spec) == (model if is_released else None), seed
        assert encode_part(part) == schema.encode(old if is_released else part), seed
        assert decode_part(encode_part(part)) == part, seed


def test_a_spec_that_the_release_cannot_name_has_its_own_part_record_and_identity(tmp_path):
    for seed in range(20):
        usual = spec_of(draw_model(Random(seed)))
        engine = usual.engine
        others = (
            replace(usual, settings=usual.settings + b"\0"),
            replace(usual, blobs=(*usual.blobs, cid_of(b""))),
            replace(usual, engine=replace(engine, name=f"{engine.task}/other")),
            replace(usual, engine=replace(engine, name=f"other/{engine.format}")),
            replace(usual, engine=replace(engine, task_version=1)),
        )
        assert not any(map(released_model, others)), seed
        assert len({identify_batch(ZERO_HASH, spec, b"") for spec in (usual, *others)}) == 6, seed
        for spec in (usual, *others):
            part, record = EnginePart(spec, 1, ZERO_HASH, 1), JobRecord(spec, "model", "in", PLAIN)
            write_record(tmp_path / "out", record)
            assert (decode_part(encode_part(part)), read_record(tmp_path / "out")) == (part, record)


@pytest.mark.parametrize("name", MODELS)
def test_a_worker_loads_the_model_that_the_buyer_has_opened(tasks, judge, name):
    for task in (tasks[name], replace(tasks[name], version=3)):
        loaded = open_engine(task.spec, task.blobs, None)
        assert loaded.spec == task.spec == spec_of(model_of(task.spec))
        assert loaded.model.embedding == task.model.embedding == model_of(task.spec).embedding
        assert loaded.model.image == task.model.image
        assert judge(task.spec, task.blobs) is None


@pytest.mark.parametrize("name", MODELS)
def test_any_task_with_any_rule_is_refused_or_answered_alike(tasks, judge, name):
    task, codes = tasks[name], set()
    for other, rule, versions in product(TASKS, RULES, ((1, 1), (1, 2), (4, 2))):
        engine = EngineId(f"{other}/{task.model.format}", *versions)
        codes.add(judge(replace(with_settings(task, rule), engine=engine), task.blobs))
    assert {None, "skill_missing"} <= codes


@pytest.mark.parametrize("name", MODELS)
def test_damaged_settings_are_refused_or_answered_alike(tasks, judge, name):
    task, chance = tasks[name], Random(name)
    sound = task.spec.settings
    for settings in (b"", sound[:-1], sound + b"\0", b"\x81" * 2048, chance.randbytes(99)):
        assert judge(replace(task.spec, settings=settings), task.blobs)
    for _ in range(60):
        damaged = bytearray(sound)
        damaged[chance.randrange(len(sound))] ^= 1 << chance.randrange(8)
        judge(replace(task.spec, settings=bytes(damaged)), task.blobs)


def test_an_unknown_engine_is_refused(tasks, judge):
    spec = tasks["encoder"].spec
    for change in (
        *({"name": name} for name in ("embed/other", "other/transformers", "rerank/trained")),
        {"task_version": 255},
        {"format_version": 255},
    ):
        assert judge(replace(spec, engine=replace(spec.engine, **change))) == "unknown_engine"


def test_a_module_of_pytorch_is_refused(tasks, judge):
    task = tasks["table"]
    spec = with_settings(task, kind=ModelKind.TORCH, layers=(3, 2), module="a.b:c", size=8)
    assert judge(spec, task.blobs) == "model_inexact"


def test_blobs_and_base_must_be_those_of_the_settings(tasks, judge):
    tuned, encoder = tasks["tuned"], tasks["encoder"]
    for task, blobs in (
        *((tuned, tuned.blobs[:count]) for count in range(3)),
        (tuned, (*tuned.blobs[:2], b"{}")),
        (tuned, (*tuned.blobs, b"")),
        (encoder, (b"",)),
    ):
        assert judge(replace(task.spec, blobs=tuple(map(cid_of, blobs))), blobs) == "job_inputs"
    for task, base in (tuned, None), (tuned, FOREIGN), (encoder, None), (tasks["table"], FOREIGN):
        assert judge(replace(task.spec, base=base), task.blobs) == "job_inputs"
    assert judge(tuned.spec, tuned.blobs[::-1]) == "blob_mismatch"


@pytest.mark.parametrize("name", ["encoder", "tuned", "colours"])
def test_a_base_is_used_only_where_it_is_allowed(tasks, judge, name):
    task = tasks[name]
    assert judge(task.spec, task.blobs) is None
    assert judge(task.spec, task.blobs, allowed=NONE_ALLOWED) == "base_not_allowed"
    if task.blobs:
        terms = replace(task.model.trained.family.spec.recipe, pretrained=None, frozen_work=0)
        hidden = replace(with_settings(task, recipe=terms), base=None)
        assert judge(hidden, task.blobs, allowed=NONE_ALLOWED)
    else:
        assert judge(replace(task.spec, base=FOREIGN)) == "base_not_allowed"


def test_a_part_has_no_more_rows_than_the_released_rules_allow(tasks, judge, monkeypatch):
    check_rows(tasks["decoder"].spec, (), 1024, None)
    assert judge(tasks["decoder"].spec, rows=[b""] * 1025) == "part_too_large"
    table = tasks["table"]
    monkeypatch.setattr("p2p_aios.types.workload.EVALUATION_WORK_MAX", table.model.row_work)
    assert judge(table.spec, table.blobs, [b""] * 1025) == "part_too_large"
