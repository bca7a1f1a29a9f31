"""Tiny chat models as GGUF files. The `gguf` package writes them, and names their tensors.

They have the tokens and the template of `tiny`. To serve one, use `publish` with the fixture `hub`
of `test_hub`.
"""

import json
import struct
import zlib
from pathlib import Path
from tempfile import TemporaryDirectory

import gguf
import numpy as np
from gguf import GGMLQuantizationType, GGUFValueType
from tokenizers import pre_tokenizers

from compute.exact.architectures import design_of
from compute.exact.transformer.known import seeded_tensors
from compute.pretrained.config import read_config
from tests.compute.pretrained import tiny

LLAMA = tiny.LLAMA | {"intermediate_size": 64}
QWEN2 = tiny.QWEN2 | {"intermediate_size": 64}
QWEN3 = tiny.QWEN3 | {"intermediate_size": 64}
WIDE = LLAMA | {"hidden_size": 256, "intermediate_size": 256, "num_hidden_layers": 1}
"""Wide enough for the blocks of 256 weights."""
_FACTORS = {
    "Q2_K": (80, [4e-3, 6e-3]),
    "Q3_K": (108, [8e-4]),
    "Q4_K": (0, [2e-4, 15e-4]),
    "Q5_K": (0, [1e-4, 15e-4]),
    "Q6_K": (208, [5e-5]),
    "IQ4_NL": (0, [5e-4]),
    "IQ4_XS": (0, [3e-5]),
}
"""Where a block has its float16 factors, and values that give weights of a usual size."""


class _Writer(gguf.GGUFWriter):
    """It also writes an empty array, which the format allows: these models have no merges."""

    def _pack_val(self, value, *given, **named):
        if isinstance(value, list) and not value:
            return struct.pack("<IIQ", GGUFValueType.ARRAY, GGUFValueType.STRING, 0)
        return super()._pack_val(value, *given, **named)


def write_gguf(
    path: Path,
    config=LLAMA,
    kind="Q8_0",
    *,
    metadata=None,
    tensors=None,
    kinds=None,
    split=0,
    converted=None,
) -> Path:
    """Write the model that `tiny.write_pretrained` writes for this config. Gives its first file.

    kind: the type of all matrices. kinds: that of single tensors.
    metadata, tensors: added or replaced, by their names in GGUF. None removes one.
    split: the most tensors in one file. converted: all tensors, for other architectures.
    """
    with TemporaryDirectory() as folder:
        Path(folder, "config.json").write_text(json.dumps(config))
        sizes = read_config(Path(folder, "config.json"))
    path.parent.mkdir(parents=True, exist_ok=True)
    writer = _Writer(path, design_of(sizes).name, split_max_tensors=split)
    _add_sizes(writer, sizes, config["max_position_embeddings"])
    _add_tokenizer(writer)
    for key, value in (metadata or {}).items():
        writer.kv_data[0].pop(key, None)
        if value is not None:
            writer.add_key_value(key, value, GGUFValueType.get_type(value))
    for name, weights in ((converted or _convert(sizes)) | (tensors or {})).items():
        if weights is not None:
            own = GGMLQuantizationType[(kinds or {}).get(name, kind if weights.ndim > 1 else "F32")]
            writer.add_tensor(name, _quantize(weights, own), raw_dtype=own)
    finish(writer)
    return writer.format_shard_names(path)[0]


def publish(hub, config=LLAMA, kind="Q8_0", **options) -> str:
    """Make the mock hub's repository one of GGUF files, and add this one. Gives its name."""
    hub.folder = hub.folder.with_name("gguf-source")
    write_gguf(hub.folder / f"tiny-{kind.lower()}.gguf", config, kind, **options)
    return f"owner/tiny:{kind}"


def finish(writer) -> None:
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


def _add_sizes(writer, sizes, context):
    writer.add_context_length(context)
    writer.add_block_count(sizes.layers)
    writer.add_embedding_length(sizes.width)
    writer.add_feed_forward_length(sizes.inner)
    writer.add_head_count(sizes.heads)
    writer.add_head_count_kv(sizes.key_heads)
    writer.add_key_length(sizes.head_width)
    writer.add_value_length(sizes.head_width)
    writer.add_layer_norm_rms_eps(sizes.epsilon)
    writer.add_rope_freq_base(sizes.rope.theta)


def _add_tokenizer(writer):
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("gpt-2")
    writer.add_token_list(sorted(pre_tokenizers.ByteLevel.alphabet()) + tiny.SPECIAL)
    writer.add_token_types([gguf.TokenType.NORMAL] * 256 + [gguf.TokenType.CONTROL] * 2)
    writer.add_key_value(gguf.Keys.Tokenizer.MERGES, [], GGUFValueType.ARRAY)
    writer.add_bos_token_id(tiny.START)
    writer.add_eos_token_id(tiny.END)
    writer.add_add_bos_token(False)
    writer.add_chat_template(tiny.TEMPLATE)


def _convert(sizes):
    """Name and order the weights as llama.cpp's converter does."""
    names, tensors = gguf.get_tensor_name_map(gguf.MODEL_ARCH.QWEN3, sizes.layers), {}
    half, rope = sizes.head_width // 2, sizes.rope
    for name, weights in seeded_tensors(sizes).items():
        rows = np.arange(len(weights))
        if not sizes.variant and ("q_proj" in name or "k_proj" in name):
            within = rows % sizes.head_width
            rows += within // 2 + within % 2 * half - within
        tensors[names.get_name(name, (".weight", ".bias"))] = weights[rows]
    if rope.factor != 1:
        turns = rope.original_context * rope.theta ** (-np.arange(half) / half) / (2 * np.pi)
        speeds = np.interp(turns, (rope.low_frequency, rope.high_frequency), (1 / rope.factor, 1))
        tensors["rope_freqs.weight"] = (1 / speeds).astype(np.float32)
    return tensors


def _quantize(weights, kind):
    """The package cannot quantize to the K and IQ types, so these get seeded blocks instead."""
    if kind.name not in _FACTORS:
        return gguf.quantize(weights, kind)
    (block, size), (start, factors) = gguf.GGML_QUANT_SIZES[kind], _FACTORS[kind.name]
    random = np.random.default_rng(zlib.crc32(weights.tobytes()))
    blocks = random.integers(0, 256, (weights.size // block, size), np.uint8)
    blocks[:, start : start + 2 * len(factors)] = np.array(factors, "<f2").view(np.uint8)
    return blocks.reshape(len(weights), -1)
