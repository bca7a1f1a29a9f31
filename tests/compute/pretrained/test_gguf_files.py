"""GGUF files on this machine: what they calculate, and what is refused with its cause."""

import json
import shutil
import subprocess
from dataclasses import replace

import gguf
import numpy as np
import pytest

from compute.batch.api import choose_model
from compute.exact.quantized.blocks import BLOCK_TYPES, dequantize
from compute.exact.transformer.decoder import Decoder
from compute.pretrained import bases
from compute.pretrained.api import find_base, open_base
from compute.sdk.batches import open_batch
from compute.sdk.pretrained import Assistant, Embedder, open_pretrained
from compute.service.models import ServedModels
from p2p_aios.errors import Invalid
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained.gguf_models import LLAMA, QWEN2, QWEN3, WIDE, write_gguf
from tests.compute.pretrained.tiny import write_pretrained
from tests.compute.pretrained.tuning import chats, plan

STRETCH = {"rope_type": "llama3", "factor": 8, "low_freq_factor": 1, "high_freq_factor": 4}
LLAMA_3_1 = LLAMA | {"rope_scaling": STRETCH | {"original_max_position_embeddings": 96}}
VECTOR = np.ones(32, np.float32)


@pytest.fixture
def path(tmp_path, monkeypatch):
    monkeypatch.setattr(bases, "_BY_NAME", {})
    return tmp_path / "tiny.gguf"


def tensors_of(name):
    model = open_pretrained(name)
    with model.open_tensors() as read:
        return {name: read(name) for name in model.architecture.shapes()}


@pytest.mark.parametrize("config", [LLAMA, LLAMA_3_1, QWEN2, QWEN3])
def test_a_file_gives_nearly_the_logits_of_its_safetensors(path, config):
    """They differ by the cache, which is float16."""
    names = write_gguf(path, config, "F32"), write_pretrained(path.parent / "folder", config)
    decoders = (open_pretrained(name).load(Decoder) for name in names)
    ours, theirs = (np.vstack([*decoder.logits([*range(0, 240, 3)])]) for decoder in decoders)
    assert np.abs(ours - theirs).max() < 0.01 * theirs.std()


@pytest.mark.parametrize("kind", ["F32", "F16", "BF16"])
def test_floats_are_those_of_the_safetensors_also_from_several_files(path, kind):
    ours = tensors_of(write_gguf(path, kind=kind, split=8))
    widened = {name: tensor.astype(np.float32) for name, tensor in ours.items()}
    np.testing.assert_equal(widened, tensors_of(write_pretrained(path.parent / "folder", LLAMA)))


@pytest.mark.parametrize("kind", BLOCK_TYPES)
def test_blocks_have_the_weights_that_the_package_finds(path, kind):
    stored = gguf.GGUFReader(write_gguf(path, WIDE, kind)).tensors
    floats = {one.name: gguf.dequantize(one.data, one.tensor_type) for one in stored}
    theirs = tensors_of(write_gguf(path.with_name("floats.gguf"), WIDE, "F32", tensors=floats))
    for name, tensor in tensors_of(path).items():
        weights = dequantize(BLOCK_TYPES[kind], tensor) if tensor.ndim == 2 else tensor
        np.testing.assert_array_equal(weights, theirs[name])


@pytest.mark.parametrize(
    ("key", "value", "said"),
    [
        ("general.architecture", "gpt-oss", "unsupported.*architecture is gpt-oss"),
        ("general.architecture", None, "unsupported.*not named"),
        ("general.type", "adapter", "unsupported.*is adapter"),
        ("llama.expert_count", 8, "unsupported.*expert_count is 8"),
        ("llama.pooling_type", 3, "unsupported.*pooling_type"),
        ("llama.attention.causal", False, "unsupported.*causal"),
        ("llama.attention.scale", 0.5, "unsupported.*llama.attention.scale"),
        ("llama.attention.value_length", 4, "unsupported.*value_length is 4"),
        ("llama.attention.head_count_kv", [2, 1], "unsupported.*is a list"),
        ("llama.rope.dimension_count", 4, "unsupported.*dimension_count"),
        ("llama.rope.scaling.type", "longrope", "unsupported.*is longrope"),
        ("llama.rope.scaling.factor", 0.5, "unsupported.*factor of positions is 0.5"),
        ("llama.rope.freq_base", float("nan"), "unsupported.*rope_theta"),
        ("prism.hadamard.version", 1, "unsupported.*hadamard"),
        ("llama.block_count", 10**9, "unsupported.*layers"),
        ("llama.block_count", 1, "unsupported.*the tensor blk.1"),
        ("llama.block_count", 3, "malformed.*lack the tensor blk.2"),
        ("llama.block_count", None, "malformed.*block_count is missing"),
        ("llama.attention.head_count", 0, "malformed.*head_count"),
        ("llama.rope.freq_base", "1", "malformed.*must be a number"),
        ("llama.feed_forward_length", 32, "malformed.*must have the shape"),
        ("split.count", 1000, "malformed.*1,000 files"),
        ("split.count", "2", "malformed.*split.count"),
        ("split.tensors.count", 22, "malformed.*do not belong together"),
        ("tokenizer.ggml.pre", "novel", "unsupported.*novel"),
    ],
)
def test_metadata_is_refused_by_name(path, key, value, said):
    with pytest.raises(Invalid, match=f"pretrained_{said}"):
        open_pretrained(write_gguf(path, metadata={key: value}))


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"tensors": {"blk.0.attn_q.bias": VECTOR}}, "has the tensor blk.0.attn_q.bias"),
        ({"config": QWEN2, "tensors": {"rope_freqs.weight": VECTOR[:4]}}, "has the tensor rope"),
        ({"tensors": {"token_embd.weight": None}}, "lack the tensor token_embd"),
        ({"kinds": {"output_norm.weight": "Q8_0"}}, "output_norm.weight is quantized"),
    ],
)
def test_a_tensor_is_refused_by_name(path, options, said):
    with pytest.raises(Invalid, match=said):
        open_pretrained(write_gguf(path, **options))


@pytest.mark.parametrize("split", [0, 8])
@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({}, "type MXFP4; AIOS runs its architecture.*Choose another file"),
        ({"metadata": {"general.architecture": "novel"}}, "architecture is novel"),
        ({"metadata": {"llama.attention.novel": 1}}, "attention.novel"),
        ({"metadata": {"tokenizer.ggml.pre": "novel"}}, "novel"),
        ({"tensors": {"blk.0.novel.bias": VECTOR}}, "tensor blk.0.novel.bias"),
    ],
)
def test_another_type_is_advised_only_if_it_would_run(path, options, said, split):
    first = write_gguf(path, kinds={"blk.1.ffn_down.weight": "MXFP4"}, split=split, **options)
    with pytest.raises(Invalid, match=f"pretrained_unsupported.*{said}") as refusal:
        open_pretrained(first)
    assert ("Q4_K_M" in str(refusal.value)) == (not options)


def test_a_q4_0_file_with_the_q4_1_of_an_importance_matrix_is_near_its_floats(path):
    stored = gguf.GGUFReader(write_gguf(path, kind="Q4_0", kinds={"blk.0.ffn_down.weight": "Q4_1"}))
    floats = {one.name: gguf.dequantize(one.data, one.tensor_type) for one in stored.tensors}
    names = path, write_gguf(path.with_name("floats.gguf"), kind="F32", tensors=floats)
    decoders = (open_pretrained(name).load(Decoder) for name in names)
    ours, theirs = (np.vstack([*decoder.logits([*range(0, 240, 3)])]) for decoder in decoders)
    assert (ours - theirs).std() < 0.1 * theirs.std()


def test_the_context_is_the_models_own_unless_it_has_a_window(path):
    keys = {"llama.context_length": 131072, "llama.expert_count": 0, "quantize.imatrix.file": "a"}
    assert open_pretrained(write_gguf(path, metadata=keys)).architecture.context == 131072
    keys["llama.attention.sliding_window"] = 100
    assert open_pretrained(write_gguf(path, metadata=keys)).architecture.context == 100


def test_the_id_covers_the_contents_and_not_the_names(path):
    command = "for file in *.gguf; do sha256sum < $file; done | sha256sum"
    split = open_pretrained(write_gguf(path, split=8))
    assert split.id == subprocess.check_output(command, shell=True, cwd=path.parent)[:64].decode()
    copy = shutil.copy(write_gguf(path), path.with_name("no suffix"))
    assert open_pretrained(copy).id == open_pretrained(path).id


def test_a_split_model_needs_all_its_files_and_is_named_by_the_first(path):
    first, second, third = open_pretrained(write_gguf(path, split=8)).weights
    for other in (second, shutil.copy(first, path)):
        with pytest.raises(Invalid, match="name the first, which ends in -00001-of-00003"):
            open_pretrained(other)
    second.unlink()
    with pytest.raises(Invalid, match=f"{second.name} is missing"):
        open_pretrained(first)
    shutil.copy(third, second)
    with pytest.raises(Invalid, match="is not file 2 of 3"):
        open_pretrained(first)


@pytest.mark.parametrize("split", [0, 20])
def test_a_download_whose_second_half_is_still_zeros_is_refused(path, split):
    first = write_gguf(path, LLAMA | {"num_hidden_layers": 4}, split=split)
    last = max(path.parent.glob("*.gguf"))
    whole = last.read_bytes()
    last.write_bytes(whole[: len(whole) // 2].ljust(len(whole), b"\0"))
    with pytest.raises(Invalid, match=f"malformed: .*{last.name} has only zeros.*unfinished"):
        open_pretrained(first)


def test_a_wrong_place_gets_advice(path):
    with pytest.raises(Invalid, match="unknown_pretrained: the model's file does not exist"):
        open_pretrained(str(path))
    with pytest.raises(Invalid, match=r"GGUF files in this folder: tiny.gguf$"):
        open_pretrained(write_gguf(path).parent)


def test_a_file_is_found_as_a_base(path, monkeypatch):
    monkeypatch.chdir(write_gguf(path).parent)
    wanted = open_base(path.name).base
    assert find_base(wanted, AllowedBases((str(path),))).path == path
    moved = path.rename(path.with_name("moved.gguf"))
    with pytest.raises(Invalid, match="base_missing"):
        find_base(wanted)
    monkeypatch.setenv("AIOS_BASES", f"{path}:{moved}")
    assert find_base(wanted).path == moved


def test_an_assistant_loads_with_progress_and_its_answer_is_checked(path):
    told, messages = [], [{"role": "user", "content": "Hi"}]
    assistant = Assistant(write_gguf(path), on_progress=lambda *step: told.append(step))
    shares = [share for step, share in told if not step.startswith("compiling")]
    assert (shares, shares[0], shares[-1]) == (sorted(set(shares)), 0, 1)
    answer = assistant.answer(messages, tokens_max=5)
    assert answer.arithmetic == 3
    assert Assistant(path).check(messages, answer)


def test_a_file_only_writes_text_and_only_in_version_3(path):
    with pytest.raises(Invalid, match=r"pretrained_misfit: a GGUF file.*cannot embed"):
        Embedder(write_gguf(path))
    with pytest.raises(Invalid, match=r"pretrained_misfit: a GGUF file.*cannot be fine-tuned"):
        plan(path, chats())
    with pytest.raises(Invalid, match="GGUF files do not run in version 2"):
        Assistant(path, arithmetic=2)


@pytest.mark.parametrize("task", ["embed", "predict", "rerank"])
def test_the_refusal_of_another_task_names_the_format(path, task):
    with pytest.raises(Invalid, match="pretrained_misfit: a GGUF file only writes text"):
        choose_model(task, write_gguf(path))


def test_a_local_batch_shows_the_loading_before_its_rows(path, monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.windows.LARGE_PARAMETERS", 0)
    body, told = {"messages": [{"role": "user", "content": "a"}], "max_tokens": 1}, []
    (rows := path.with_name("in.jsonl")).write_text(json.dumps({"custom_id": "a", "body": body}))
    with open_batch("chat", [rows], write_gguf(path), path.with_name("out.jsonl")) as batch:
        batch.on_step = lambda step, share: told.append((step.split()[0], share))
        batch.run_here(lambda done, _: told.append(("rows", done)))
    assert told.index(("loading", 0)) < told.index(("loading", 1)) < told.index(("rows", 0))


def test_a_word_far_beyond_the_context_is_not_merged(path, monkeypatch):
    coder = open_pretrained(write_gguf(path)).coder
    monkeypatch.delattr("compute.pretrained.gguf.token_merging._merge")
    with pytest.raises(Invalid, match="context_exceeded"):
        coder.encode_prompt("a" * 100_000)


def test_an_allowed_owner_opens_no_file_of_this_machine(path, monkeypatch):
    monkeypatch.chdir(path.parent)
    name, allowed = "owner/private.gguf", AllowedBases(("owner/*",))
    base = open_pretrained(write_gguf(path.parent / name)).base
    with pytest.raises(Invalid, match="base_missing"):
        find_base(replace(base, name=f"{name}@{'c' * 40}"), allowed)
    with pytest.raises(Invalid, match="unknown_model"):
        ServedModels(client=None, allowed=allowed, root=path.parent).resolve_base(name)
