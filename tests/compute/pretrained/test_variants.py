"""RoBERTa, XLM-RoBERTa, MPNet, Qwen2 and Qwen3: their bits, their settings, and version 1."""

import hashlib
import json

import numpy as np
import pytest
from tokenizers import Tokenizer, models

from compute.exact import compiling
from compute.exact.float32 import reference
from compute.exact.transformer import known
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.encoder import Encoder
from compute.export.scoring import score_table
from compute.fitting.api import FitOptions
from compute.planning.training_job import plan_training
from compute.pretrained.config import read_config, write_config
from compute.pretrained.files import open_pretrained
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.types.workload import evaluation_work
from tests.compute.fitting.neural_cases import last_state
from tests.compute.pretrained.tiny import (
    MPNET,
    QWEN2,
    QWEN3,
    ROBERTA,
    XLM_ROBERTA,
    write_pretrained,
)
from tests.compute.pretrained.tuning import chats, model_of, plan, texts

pytestmark = pytest.mark.xdist_group("numba")
CONFIGS = {config["model_type"]: config for config in (ROBERTA, XLM_ROBERTA, MPNET, QWEN2, QWEN3)}
PINNED = {
    "roberta": ("20f27a0e7f6de0ce", "8888f4bee89ceabd"),
    "xlm-roberta": ("20f27a0e7f6de0ce", "8888f4bee89ceabd"),
    "mpnet": ("be045850ea52da49", "87c8defd3a40ed7a"),
    "qwen2": ("0dc5509ce5a7e19f", "6994bbea66fe263a"),
    "qwen3": ("92d66ef9d67ba118", "a730edb4a6c8b3d1"),
}
"""Of one step forward and backward, and of the score after a training. They never change."""
TEXTS = [list(range(128)), [5], [0, 1, 2, 9]]
QWEN_SIZES = {
    "vocab_size": 151936,
    "rope_theta": 1e6,
    "tie_word_embeddings": True,
    "use_sliding_window": False,
}
QWEN2_5_SMALLEST = QWEN_SIZES | {
    "model_type": "qwen2",
    "hidden_size": 896,
    "intermediate_size": 4864,
    "num_hidden_layers": 24,
    "num_attention_heads": 14,
    "num_key_value_heads": 2,
    "max_position_embeddings": 32768,
    "sliding_window": 32768,
}
QWEN3_SMALLEST = QWEN_SIZES | {
    "model_type": "qwen3",
    "hidden_size": 1024,
    "intermediate_size": 3072,
    "num_hidden_layers": 28,
    "num_attention_heads": 16,
    "num_key_value_heads": 8,
    "head_dim": 128,
    "max_position_embeddings": 40960,
    "sliding_window": None,
    "rope_scaling": None,
    "attention_bias": False,
}


@pytest.fixture(scope="module", params=CONFIGS)
def base(request, tmp_path_factory):
    return open_pretrained(
        write_pretrained(tmp_path_factory.mktemp("base"), CONFIGS[request.param])
    )


def sizes_of(folder, config):
    (folder / "config.json").write_text(json.dumps(config))
    return read_config(folder / "config.json")


def load(base, arithmetic=2):
    return base.load(Decoder if base.architecture.is_decoder else Encoder, arithmetic)


def table_for(base, rows):
    return chats(rows) if base.architecture.is_decoder else texts(rows)


def test_a_step_has_one_hash_over_kernels_and_threads(base, monkeypatch):
    sizes, compiled = base.architecture, known.checked_kernels()
    monkeypatch.setattr(compiling, "THREAD_WORK_MIN", 1)
    for kernels, threads in ((reference, 1), (compiled, 1), (compiled, 3)):
        with compiling.using_threads(threads):
            assert known._hash(known._train(sizes, kernels))[:16] == PINNED[sizes.variant][0]


def test_a_text_does_not_depend_on_its_batch(base):
    model, layers = load(base), range(base.architecture.layers)
    for tokens, states in zip(TEXTS, model.through(TEXTS, layers), strict=True):
        assert states.tobytes() == model.through([tokens], layers)[0].tobytes()
    with pytest.raises(Invalid, match="has 129 tokens, but the model takes 128"):
        base.architecture.check_tokens([5] * 129)


@pytest.mark.parametrize("base", ["qwen2", "qwen3"], indirect=True)
def test_decoding_with_a_cache_gives_the_bits_of_one_pass(base):
    decoder, cache, tokens = load(base), KeyValueCache(), TEXTS[0]
    whole = np.concatenate(list(decoder.logits(tokens)))
    for count in (1, 2, 3, 60, 61, 128):
        assert decoder.next_logits(tokens[:count], cache).tobytes() == whole[count - 1].tobytes()


def test_a_training_learns_and_has_pinned_bits(base):
    table = table_for(base, 200)
    options = FitOptions(base=str(base.folder), label=table.column_names[-1])
    result = last_state(plan_training(table, options)).result
    assert result.test.score.loss < result.baseline.score.loss / 2
    digest = hashlib.sha256(schema.encode(result.test.score)).hexdigest()
    assert digest[:16] == PINNED[base.architecture.variant][1]


def test_version_1_refuses_the_model_and_its_recipe(base, monkeypatch):
    told = "pretrained_unsupported.*needs version 2 of the exact pass"
    with pytest.raises(Invalid, match=told):
        load(base, 1)
    monkeypatch.setattr("compute.exact.transformer.VERSION", 1)
    table = table_for(base, 30)
    with pytest.raises(Invalid, match=told):
        score_table(model_of(plan(base.folder, table)), table)


@pytest.mark.parametrize("base", ["qwen2"], indirect=True)
def test_the_planned_batch_of_chats_fits_into_a_step(base, monkeypatch):
    task = plan(base.folder, chats()).task
    row_work = evaluation_work(task.model, 1)
    monkeypatch.setattr("compute.planning.defaults.STEP_WORK_MAX", 2 * row_work)
    assert task.plan.batch > plan(base.folder, chats()).task.plan.batch == 2


def test_a_text_brings_no_special_token_of_a_unigram_vocabulary(tmp_path):
    write_pretrained(tmp_path, XLM_ROBERTA)
    pieces = [("<unk>", 0.0), ("</s>", 0.0), *((letter, -5.0) for letter in "</s>")]
    tokenizer = Tokenizer(models.Unigram(pieces, 0))
    tokenizer.add_special_tokens(["</s>"])
    tokenizer.save(str(tmp_path / "tokenizer.json"))
    assert open_pretrained(tmp_path).coder.encode_texts(["</s>"], 16) == ([[2, 3, 4, 5]], 0)


def test_a_written_config_gives_the_same_sizes(base, tmp_path):
    assert sizes_of(tmp_path, write_config(base.architecture)) == base.architecture


@pytest.mark.parametrize(
    ("config", "parameters"), [(QWEN2_5_SMALLEST, 494_032_768), (QWEN3_SMALLEST, 596_049_920)]
)
def test_the_published_sizes_of_qwen_are_within_the_limits(tmp_path, config, parameters):
    sizes = sizes_of(tmp_path, config)
    assert (sizes.parameters, sizes.context) == (parameters, 8192)
    token_bytes = 8 * sizes.layers * sizes.key_heads * sizes.head_width
    assert sizes.context * token_bytes <= 2 << 30


@pytest.mark.parametrize(("is_used", "context"), [(False, 128), (True, 16)])
def test_only_a_sliding_window_in_use_bounds_the_context(tmp_path, is_used, context):
    window = {"sliding_window": 16, "use_sliding_window": is_used}
    assert sizes_of(tmp_path, QWEN2 | window).context == context


@pytest.mark.parametrize(
    ("config", "told"),
    [
        (QWEN2 | {"rope_scaling": {"type": "longrope"}}, "rope_type is longrope"),
        (QWEN2 | {"layer_types": ["sliding_attention"]}, "layer_types is sliding_attention"),
        (QWEN2 | {"is_causal": False}, "is_causal"),
        (QWEN3 | {"attention_bias": True}, "attention_bias"),
        (QWEN3 | {"model_type": "qwen2_moe"}, "architecture is qwen2_moe"),
        (ROBERTA | {"pad_token_id": None}, "pad_token_id"),
        (ROBERTA | {"pad_token_id": 129}, "pad_token_id"),
        (ROBERTA | {"position_embedding_type": "rotary"}, "position_embedding_type"),
        (MPNET | {"relative_attention_num_buckets": 16}, "relative_attention_num_buckets"),
        (MPNET | {"max_position_embeddings": 4098}, "context is 4096"),
    ],
)
def test_what_is_not_built_is_refused_by_name(tmp_path, config, told):
    with pytest.raises(Invalid, match=told):
        sizes_of(tmp_path, config)
