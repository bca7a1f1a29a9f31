"""A setting of a model is followed or refused, and stored work keeps its results."""

import json
from base64 import b64decode
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from compute.answers.api import ModelUse, open_model
from compute.answers.skills import canonical
from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows
from compute.batch.record import ReadingOptions, RequestReader
from compute.exact.transformer.sampling import TokenSampling
from compute.images.decoding import read_image
from compute.pretrained import known_settings
from compute.pretrained.api import FAMILIES, accept_bases, check_trainable, open_base
from compute.sdk.pretrained import Assistant, open_pretrained
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained.gguf_decoders import write_decoder
from tests.compute.pretrained.headed import write_classifier
from tests.compute.pretrained.tiny import LLAMA, change, write_image_model, write_pretrained

CHAT = [{"role": "user", "content": "Hello"}]
ROW = canonical({"messages": CHAT, "max_tokens": 6, "temperature": 0})


def write_llama(folder: Path, file: str = "generation_config", **settings) -> Path:
    path = write_pretrained(folder, LLAMA) / f"{file}.json"
    if not path.exists():
        path.write_text("{}")
    change(path, **settings)
    return folder


def list_usual_tokens(model: Path) -> list[int]:
    return [*Assistant(model).answer(CHAT, tokens_max=6).tokens]


@pytest.fixture
def suppressing(tmp_path):
    """A model that suppresses all tokens of its usual answer."""
    usual = list_usual_tokens(write_llama(tmp_path / "plain"))
    return write_llama(tmp_path / "suppressing", suppress_tokens=usual)


@pytest.mark.parametrize("file", ["generation_config", "config"])
def test_suppressed_tokens_give_the_answer_of_transformers(tmp_path, file):
    torch, transformers = pytest.importorskip("torch"), pytest.importorskip("transformers")
    usual = list_usual_tokens(write_llama(tmp_path / "plain"))
    folder = write_llama(tmp_path / "suppressing", file, suppress_tokens=usual)
    answer = Assistant(folder).answer(CHAT, tokens_max=6)
    peer = transformers.AutoModelForCausalLM.from_pretrained(folder, dtype=torch.float32)
    expected = peer.generate(torch.tensor([answer.prompt]), max_new_tokens=len(answer.tokens))
    assert [*answer.prompt, *answer.tokens] == expected[0].tolist()
    assert not {*usual} & {*answer.tokens}


def test_answers_of_both_ids_are_checked(suppressing):
    model = open_pretrained(suppressing)
    sampling = TokenSampling(0.1, seed=3)
    new, old = (Assistant(it).answer(CHAT, sampling, 6) for it in (model, model.unsuppressed))
    assistant = Assistant(model)
    assert new.tokens != old.tokens
    assert [assistant.check(CHAT, it) for it in (new, old)] == [True, True]
    assert not assistant.check(CHAT, replace(old, model=new.model))


def test_a_job_suppresses_only_under_the_id_that_says_so(suppressing):
    plain = suppressing.with_name("plain")
    allowed = AllowedBases((str(plain), str(suppressing)))
    task = choose_model("chat", suppressing)
    old = replace(task, model=task.model.find_former()).spec
    assert all(accept_bases(allowed).covers(spec.base) for spec in (old, task.spec))
    usual, stored, new = (
        json.loads(answer_rows(spec, (), [ROW], allowed)[0].value)["text"]
        for spec in (choose_model("chat", plain).spec, old, task.spec)
    )
    assert usual == stored != new
    assert open_model(str(suppressing), ModelUse(Skill.CHAT, recorded=old)).base == old.base


def test_suppressed_tokens_do_not_travel_but_a_stored_batch_finds_its_folder(suppressing):
    task = choose_model("chat", suppressing)
    with pytest.raises(Invalid, match="suppress_tokens cannot travel"):
        task.model.brought()
    stored = replace(task, model=task.model.find_former().brought()).spec
    reopened = open_model(str(suppressing), ModelUse(Skill.CHAT, recorded=stored))
    assert reopened.brought().cids == stored.blobs


def test_a_gguf_file_suppresses_its_tokens_and_names_an_unknown_key(tmp_path):
    def write(name, **keys):
        metadata = {f"tokenizer.ggml.{key}": value for key, value in keys.items()}
        return write_decoder(tmp_path / f"{name}.gguf", "gemma4-small", metadata=metadata)

    usual = list_usual_tokens(write("plain"))
    model = open_pretrained(write("suppressing", suppress_tokens=usual))
    assert not {*usual} & {*list_usual_tokens(model)}
    assert list_usual_tokens(model.unsuppressed) == usual
    with pytest.raises(Invalid, match="does not follow 'next_key'"):
        Assistant(write("unknown", next_key=1))


@pytest.mark.parametrize(
    ("file", "settings", "words"),
    [
        ("generation_config", {"bad_words_ids": [[5]]}, "'bad_words_ids' of generation_config"),
        ("generation_config", {"begin_suppress_tokens": [5]}, "'begin_suppress_tokens'"),
        ("generation_config", {"num_beams": 4, "stop_strings": ["a"]}, "'num_beams', 'stop_str"),
        ("generation_config", {"suppress_tokens": "5"}, "must be a list of numbers"),
        ("generation_config", {"next_key": False}, "'next_key' of generation_config"),
        ("config", {"forced_eos_token_id": 5}, "'forced_eos_token_id' of config"),
        ("config", {"rope_parameters": {"next_key": 2}}, "'rope_parameters.next_key' of config"),
        ("tokenizer_config", {"fix_mistral_regex": True}, "'fix_mistral_regex' of tokenizer_con"),
    ],
)
def test_new_work_is_refused_and_stored_work_runs(tmp_path, file, settings, words):
    folder = write_llama(tmp_path, file, **settings)
    for begin in (
        lambda: Assistant(folder),
        lambda: choose_model("chat", folder),
        lambda: open_model(str(folder), ModelUse()),
        lambda: open_base(str(folder), check=check_trainable),
    ):
        with pytest.raises(Invalid, match=words):
            begin()
    other = choose_model("chat", write_llama(tmp_path / "plain")).spec
    stored = replace(other, base=open_base(str(folder)).base)
    assert open_model(str(folder), ModelUse(Skill.CHAT, recorded=stored)).base == stored.base
    assert not answer_rows(stored, (), [ROW], AllowedBases((str(folder),)))[0].error


def test_a_head_and_an_image_encoder_refuse_what_they_do_not_follow(tmp_path):
    (write_classifier(tmp_path / "head") / "tokenizer_config.json").write_text('{"max_len": 4}')
    with pytest.raises(Invalid, match="rename that to model_max_length"):
        choose_model("predict", tmp_path / "head")
    change(write_image_model(tmp_path / "images") / "preprocessor_config.json", do_pad=True)
    with pytest.raises(Invalid, match="'do_pad' of preprocessor_config"):
        choose_model("embed", tmp_path / "images")


def test_a_job_embeds_the_part_of_an_image_that_transformers_keeps(tmp_path):
    transformers = pytest.importorskip("transformers")
    cropping = {"size": {"shortest_edge": 40}, "crop_size": {"height": 32, "width": 32}}
    folder = write_image_model(tmp_path / "images")
    change(
        folder / "preprocessor_config.json", image_processor_type="BitImageProcessor", **cropping
    )
    photo = Image.fromarray(np.random.default_rng(0).integers(256, size=(60, 90, 3), dtype="u1"))
    photo.save(file := tmp_path / "photo.png")
    peer = transformers.BitImageProcessorPil(**cropping, do_rescale=False, do_normalize=False)
    kept = np.asarray(peer(photo)["pixel_values"][0], np.uint8).transpose(1, 2, 0)

    def read_sent(task):
        ((question,),) = (block.questions for block in task.read(file, ReadingOptions(), []))
        return b64decode(json.loads(question)["pixels"])

    task = choose_model("embed", folder)
    assert read_sent(task) == read_sent(replace(task, model=task.model.brought())) == kept.tobytes()
    stored = replace(task, request_reader=RequestReader.THIRD)
    assert read_sent(stored) == read_image(file, 32).tobytes() != kept.tobytes()


def test_only_the_request_decides_how_tokens_are_drawn(tmp_path):
    advice = {"do_sample": True, "temperature": 2.0, "top_k": 50, "repetition_penalty": 2.0}
    advising = write_llama(tmp_path / "advising", **advice, max_new_tokens=1)
    assert list_usual_tokens(advising) == list_usual_tokens(write_llama(tmp_path / "plain"))


@pytest.mark.parametrize("family", FAMILIES)
def test_all_that_transformers_saves_of_a_family_is_known(family):
    transformers = pytest.importorskip("transformers")
    saved = transformers.CONFIG_MAPPING[family]().to_json_string(use_diff=False)
    known_settings.CONFIG.check(json.loads(saved), "config.json")


def test_the_defaults_of_transformers_for_writing_are_known():
    defaults = pytest.importorskip("transformers").GenerationConfig._get_default_generation_params()
    known_settings.GENERATION.check(defaults, "generation_config.json")
    known_settings.CONFIG.check(defaults, "config.json")
