"""Shared weights give the bits of a process's own, and no damage to their copy reaches a result."""

import errno
import fcntl
import gc
import json
import os
import shutil
import weakref
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from unittest.mock import Mock

import cloudpickle
import pytest

from compute.answers.engine import Engine
from compute.answers.skills import canonical
from compute.batch import calculating
from compute.batch.api import choose_model
from compute.cluster.afresh import FreshWork
from compute.exact.quantized.layouts import Layout
from compute.exact.transformer import frozen, opening
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.hub.batching import Batcher, BatchLimits
from compute.pretrained import hashes, sharing
from compute.pretrained.api import is_in_memory, load_shared, open_pretrained
from compute.sdk.pretrained import Assistant, Embedder
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system import memory
from p2p_aios.system.copies import folder, writing
from p2p_aios.types.answers import ModelQuestion, Skill
from p2p_aios.types.gateway import Answered, Done, Ping
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained import gguf_models, tiny
from tests.compute.pretrained.gguf_models import write_gguf
from tests.compute.pretrained.tuning import chat
from tests.sources import ROOT
from tests.system.test_copies import cut, flip

CHAT = {"messages": chat("hello"), "max_tokens": 6, "logprobs": 1}
QUESTION = ModelQuestion(Skill.CHAT, canonical(CHAT), 1, version=2)
MODELS = {
    "gguf": lambda path: write_gguf(path / "model.gguf", gguf_models.QWEN2),
    "mixed": lambda path: write_gguf(path / "model.gguf", kinds={"blk.0.attn_v.weight": "F16"}),
    "safetensors": lambda path: tiny.write_pretrained(path, tiny.QWEN3),
}
OBSTACLES = (
    *("no folder", "empty file", "read-only", "no locks", "no room", "failing write"),
    *("small", "first", "updated"),
)


@pytest.fixture(autouse=True)
def place(tmp_path, monkeypatch):
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(sharing, "SHARED_BYTES_MIN", 0)
    monkeypatch.setattr(folder, "FREE_BYTES_MIN", 0)
    yield tmp_path / "home" / folder.FOLDER
    calculating.open_engine.cache_clear()


@pytest.fixture
def model(tmp_path):
    return open_pretrained(write_gguf(tmp_path / "model.gguf"))


@pytest.fixture
def arrangings(monkeypatch):
    calls, arrange = [], sharing._arrange
    monkeypatch.setattr(sharing, "_arrange", lambda *given: calls.append(1) or arrange(*given))
    return calls


def logits(decoder):
    return decoder.next_logits([5, 6, 7], KeyValueCache()).tobytes()


def only(place):
    (path,) = place.iterdir()
    return path


def scramble(path):
    """Change many weights, as a failing disk would: the file's size and times stay.

    It hits the high byte of a third of the factors, so the answer changes in any layout.
    """
    for offset in range(1, path.stat().st_size // 2, 6):
        flip(path, offset, is_silent=True)


@pytest.mark.parametrize("kind", MODELS)
def test_shared_weights_are_arranged_once_and_give_the_same_bits(tmp_path, arrangings, kind):
    model, steps = open_pretrained(MODELS[kind](tmp_path / "model")), []
    wanted = logits(model.load(Decoder))
    assert not is_in_memory(model)
    first = load_shared(model, on_progress=lambda step, _: steps.append(step.split()[0]))
    second = load_shared(model)
    assert [logits(first), logits(second), len(arrangings)] == [wanted, wanted, 1]
    assert {"arranging", "writing"} <= set(steps)
    assert is_in_memory(model)
    own = cloudpickle.loads(cloudpickle.dumps(second))
    del first, second
    assert (logits(own), is_in_memory(model)) == (wanted, False)


def test_a_first_start_keeps_no_weights_of_its_own_until_a_collection(model, monkeypatch):
    arrays, allocate = [], frozen._Arena.allocate

    def watch(*given):
        arrays.append(weakref.ref(array := allocate(*given)))
        return array

    opening.choose_layout("Q8_0")
    monkeypatch.setattr(frozen._Arena, "allocate", watch)
    gc.disable()
    try:
        load_shared(model)
        assert {array() is None for array in arrays} == {True}
        assert not is_in_memory(model)
    finally:
        gc.enable()


def test_those_that_start_at_once_arrange_once(model, arrangings, place):
    with ThreadPoolExecutor(4) as pool:
        decoders = list(pool.map(load_shared, [model] * 4))
    assert set(map(logits, decoders)) == {logits(model.load(Decoder))}
    assert (len(arrangings), only(place).suffix) == (1, ".weights")


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_without_a_copy_the_model_is_arranged_in_memory(tmp_path, monkeypatch, place, obstacle):
    model = open_pretrained(tiny.write_pretrained(tmp_path / "model"))
    arithmetic = 1 if obstacle == "first" else 2
    if obstacle == "no folder":
        place.parent.touch()
    elif obstacle == "empty file":
        place.parent.mkdir()
        place.touch()
    elif obstacle == "read-only":
        monkeypatch.setattr(writing, "open_handle", Mock(side_effect=OSError(errno.EROFS, "")))
    elif obstacle == "no locks":
        monkeypatch.setattr(fcntl, "flock", Mock(side_effect=OSError(errno.ENOLCK, "")))
    elif obstacle == "updated":
        monkeypatch.setattr(sharing, "_hash_code", lambda: b"not what this process runs")
    elif obstacle == "no room":
        monkeypatch.setattr(folder, "FOLDER_BYTES_MAX", 1000)
    elif obstacle == "failing write":
        monkeypatch.setattr(writing.PartialCopy, "publish", lambda *_: False)
    elif obstacle == "small":
        monkeypatch.setattr(sharing, "SHARED_BYTES_MIN", model.weights_bytes + 1)
    assert logits(load_shared(model, arithmetic)) == logits(model.load(Decoder, arithmetic))
    assert not any(path.stat().st_size for path in place.glob("*"))


def test_the_folder_may_be_a_link_and_a_copy_is_named_after_its_model(model, tmp_path, place):
    for own in (place.parent, other := tmp_path / "other disk"):
        own.mkdir()
    place.symlink_to(other)
    load_shared(model)
    assert only(other).name.startswith(model.id[:16])
    assert 1 <= only(other).stat().st_size / model.weights_bytes < 1.2


def test_encoders_and_those_who_train_write_no_copy(tmp_path, model, place):
    Embedder(tiny.write_pretrained(tmp_path / "encoder", tiny.BERT)).embed(["hello"])
    model.load(Decoder)
    assert not place.exists()


def test_other_weights_code_or_layouts_get_a_copy_of_their_own(model, monkeypatch, arrangings):
    wanted = logits(load_shared(model))
    monkeypatch.setattr(sharing, "__version__", "another release")
    monkeypatch.setattr(sharing, "_IMPORTED_CODE", sharing._hash_code())
    assert logits(load_shared(model)) == wanted
    layout = opening.choose_layout("Q8_0")
    other = Layout(layout.tiles, 1 if layout.streams > 1 else 2)
    monkeypatch.setattr(opening, "choose_layout", lambda _: other)
    assert logits(load_shared(model)) == wanted
    flip(model.path, model.format.tensors["model.layers.0.mlp.up_proj.weight"].offset + 1)
    with pytest.raises(Invalid, match="has changed"):
        load_shared(model)
    changed = open_pretrained(model.path)
    assert logits(load_shared(changed)) == logits(changed.load(Decoder)) != wanted
    assert len(arrangings) == 4


def test_a_file_that_has_changed_unseen_is_not_kept_under_its_old_id(model, monkeypatch, place):
    monkeypatch.setattr(hashes, "REMEMBERED_BYTES_MIN", 0)
    monkeypatch.setattr(hashes, "_recall", lambda _: model.hashes[model.path.name])
    flip(model.path, model.format.tensors["model.layers.0.mlp.up_proj.weight"].offset + 5)
    with pytest.raises(Invalid, match="has changed"):
        load_shared(model)
    assert not list(place.iterdir())


def test_damage_before_the_start_only_costs_time(model, place, arrangings):
    wanted = logits(load_shared(model))
    scramble(only(place))
    assert (logits(load_shared(model)), len(arrangings)) == (wanted, 2)


@pytest.mark.parametrize("damage", [flip, cut])
def test_no_pass_reads_a_copy_that_was_written_or_cut(model, place, damage):
    decoder = load_shared(model)
    damage(only(place))
    with pytest.raises(Unavailable, match="weights_damaged"):
        logits(decoder)


@pytest.mark.parametrize("damage", [scramble, cut, lambda path: shutil.rmtree(path.parent)])
def test_a_worker_or_validator_gets_the_right_rows_all_the_same(model, place, damage):
    spec, rows = choose_model("chat", model.path).spec, [json.dumps(CHAT).encode()] * 2
    wanted = calculating.answer_rows(spec, (), rows, None)
    damage(only(place))
    assert calculating.answer_rows(spec, (), rows, None) == wanted
    assert not wanted[0].error


def test_an_engine_never_ends_an_answer_with_damaged_weights(model, place):
    engine = Engine(choose_model("chat", model.path).model)
    scramble(only(place))
    with pytest.raises(Unavailable, match="weights_damaged"):
        engine.answer(QUESTION)
    with pytest.raises(Unavailable, match="weights_damaged"):
        engine.step({})


async def test_a_hub_answers_with_new_weights_unless_wrong_text_is_out(model, place, nursery):
    batcher = Batcher(partial(Engine, choose_model("chat", model.path).model), BatchLimits(2, 8))
    await nursery.start(batcher.run)
    (wanted,), pieces = await batcher.answer([QUESTION]), []
    scramble(only(place))
    assert (await batcher.answer([QUESTION]))[0].digest == wanted.digest

    async def on_piece(piece):
        pieces.append(piece)

    scramble(only(place))
    with pytest.raises(Unavailable, match="agent_failed"):
        await batcher.answer([QUESTION], on_piece)
    assert not wanted.output["text"].startswith("".join(pieces))


def test_an_assistant_neither_answers_nor_judges_with_damaged_weights(model, place):
    assistant, messages = Assistant(model), chat("hello")
    answer = partial(assistant.answer, messages, tokens_max=4)
    wanted = answer()
    for use, result in ((answer, wanted), (partial(assistant.check, messages, wanted), True)):
        scramble(only(place))
        with pytest.raises(Unavailable, match="weights_damaged"):
            use()
        assert use() == result


def test_an_overflow_of_damaged_weights_is_not_blamed_on_the_question(model, place, monkeypatch):
    assistant = Assistant(model)
    scramble(only(place))
    with monkeypatch.context() as patch:
        patch.setattr(Decoder, "next_logits", Mock(side_effect=Invalid("pass_overflow", "")))
        for fault in ("weights_damaged", "pass_overflow"):
            with pytest.raises((Invalid, Unavailable), match=fault):
                assistant.answer(chat("hello"))


@pytest.mark.parametrize("damage", [scramble, cut])
def test_a_damaged_draft_model_changes_no_answer(model, tmp_path, place, damage):
    draft, opened = model, choose_model("chat", MODELS["mixed"](tmp_path / "large")).model
    wanted, engine = Engine(opened).answer(QUESTION), Engine(opened, draft=draft)
    (path,) = place.glob(f"{draft.id[:16]}*")
    damage(path)
    assert engine.answer(QUESTION).digest == wanted.digest


def load_and_list(_request, inputs):
    sharing.SHARED_BYTES_MIN = 0
    decoder = load_shared(open_pretrained(os.fsdecode(inputs[0])))
    return Answered(Done(), (logits(decoder), b"%d" % folder.count_mapped_bytes()))


def test_a_fresh_process_uses_no_copy(model, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT), prepend=os.pathsep)
    wanted = logits(load_shared(model))
    answered = FreshWork(load_and_list, 600)(Ping(), [bytes(model.path)])
    assert answered == Answered(Done(), (wanted, b"0"))


def test_a_brought_model_is_never_written(tmp_path, place):
    task = choose_model("chat", tiny.write_pretrained(tmp_path / "model"))
    task, rows = replace(task, model=task.model.brought()), [json.dumps(CHAT).encode()]
    (result,) = calculating.answer_rows(task.spec, task.blobs, rows, AllowedBases(brought_mib=8))
    assert not result.error
    assert not place.exists()


def test_a_second_process_needs_no_memory_for_the_weights(model, monkeypatch):
    spec = choose_model("chat", model.path).spec
    monkeypatch.setattr(calculating, "is_large", lambda _: True)
    monkeypatch.setattr(memory, "free_bytes", lambda: model.weights_bytes // 2)
    with pytest.raises(Unavailable, match="memory_exhausted"):
        calculating.answer_rows(spec, (), [], None)
    first = load_shared(model)
    assert calculating.answer_rows(spec, (), [], None) == []
    first.verify_weights()
