"""Makes the GGUF files of the benchmark, and keeps them in Hugging Face's cache."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import ml_dtypes
import numpy as np
import numpy.typing as npt
from huggingface_hub import cached_assets_path
from safetensors import safe_open

from compute.exact.quantized.blocks import BLOCK_TYPES
from compute.pretrained.api import Pretrained
from testnet.lab.bench.gguf.peer import import_peer, quantize

Report = Callable[[str], None]
_Tensor = tuple[str, npt.NDArray[Any], str]
"""Its name, its values, and the name of its type."""
SHAPE_8B: Final = {
    "num_hidden_layers": 32,
    "hidden_size": 4096,
    "intermediate_size": 14336,
    "num_attention_heads": 32,
    "num_key_value_heads": 8,
    "vocab_size": 128256,
}
"""That of Llama 3 8B."""
_KEYS: Final = {
    "num_hidden_layers": "block_count",
    "max_position_embeddings": "context_length",
    "hidden_size": "embedding_length",
    "intermediate_size": "feed_forward_length",
    "num_attention_heads": "head_count",
    "num_key_value_heads": "head_count_kv",
    "rope_theta": "rope_freq_base",
    "rms_norm_eps": "layer_norm_rms_eps",
    "bos_token_id": "bos_token_id",
    "eos_token_id": "eos_token_id",
}
_GRANITE_KEYS: Final = {
    "num_local_experts": "expert_count",
    "num_experts_per_tok": "expert_used_count",
    "attention_multiplier": "attention_scale",
    "embedding_multiplier": "embedding_scale",
    "residual_multiplier": "residual_scale",
    "logits_scaling": "logit_scale",
}
_RANDOM_FACTORS: Final = {"Q4_K": (1e-4, 7.5e-4), "Q6_K": (2e-5,)}
"""They give random blocks the size of real weights, about ±0.03."""


def quantized_file(model: Pretrained, report: Report, mix: str = "Q4_K_M") -> Path:
    """A SmolLM2 or a Granite that llama.cpp has quantized. mix: as `llama-quantize` names it."""
    path = _folder() / f"{model.base.id.hex()[:16]}-{mix.lower()}.gguf"
    if not path.exists():
        report(f"quantizing, only this once: {path}")
        with _replacing(path) as draft:
            convert(model.folder, whole := draft.with_name("bfloat16"))
            quantize(whole, draft, mix)
    return path


def random_file(model: Pretrained, report: Report) -> Path:
    """Random blocks in the shape of an 8B model in Q4_K_M. model: lends its tokenizer."""
    path = _folder() / "random-8b-q4_k_m.gguf"
    if not path.exists():
        report(f"writing 5 GB, only this once: {path}")
        with _replacing(path) as draft:
            _write(draft, model.folder, _read_config(model.folder) | SHAPE_8B, _random_tensors())
    return path


def convert(folder: Path, path: Path) -> None:
    """Write a SmolLM2, or a Granite with experts, as a GGUF file in bfloat16."""
    config = _read_config(folder)
    _write(path, folder, config, _real_tensors(folder, config))


def _folder() -> Path:
    return Path(cached_assets_path("aios", "bench", "gguf"))


@contextmanager
def _replacing(path: Path) -> Iterator[Path]:
    """A draft that gets this name only when it is whole."""
    with TemporaryDirectory(dir=path.parent) as folder:
        yield (draft := Path(folder, "draft"))
        draft.replace(path)


def _read_config(folder: Path) -> dict[str, Any]:
    config: dict[str, Any] = json.loads((folder / "config.json").read_bytes())
    return config


def _write(path: Path, folder: Path, config: Mapping[str, Any], tensors: Iterable[_Tensor]) -> None:
    gguf = import_peer("gguf")
    writer, is_llama = gguf.GGUFWriter(path, config["model_type"]), config["model_type"] == "llama"
    for key, name in (_KEYS if is_llama else _KEYS | _GRANITE_KEYS).items():
        getattr(writer, f"add_{name}")(config[key])
    _add_tokenizer(writer, folder, config["vocab_size"])
    writer.add_tokenizer_pre("smollm" if is_llama else "refact")
    for name, values, kind in tensors:
        writer.add_tensor(name, values.view(np.uint8), raw_dtype=gguf.GGMLQuantizationType[kind])
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


def _add_tokenizer(writer: Any, folder: Path, vocabulary: int) -> None:
    kinds = import_peer("gguf").TokenType
    tokenizer = json.loads((folder / "tokenizer.json").read_bytes())
    tokens = [(f"[PAD{number}]", kinds.UNUSED) for number in range(vocabulary)]
    for name, number in tokenizer["model"]["vocab"].items():
        tokens[number] = name, kinds.NORMAL
    for added in tokenizer["added_tokens"]:
        tokens[added["id"]] = added["content"], kinds.CONTROL
    writer.add_tokenizer_model("gpt2")
    writer.add_token_list([name for name, _ in tokens])
    writer.add_token_types([kind.value for _, kind in tokens])
    merges = tokenizer["model"]["merges"]
    writer.add_token_merges([pair if isinstance(pair, str) else " ".join(pair) for pair in merges])
    settings = json.loads((folder / "tokenizer_config.json").read_bytes())
    writer.add_chat_template(settings["chat_template"])


def _real_tensors(folder: Path, config: Mapping[str, Any]) -> Iterator[_Tensor]:
    gguf = import_peer("gguf")
    kind = gguf.MODEL_ARCH.LLAMA if config["model_type"] == "llama" else gguf.MODEL_ARCH.GRANITE_MOE
    names = gguf.get_tensor_name_map(kind, config["num_hidden_layers"])
    half = config["hidden_size"] // config["num_attention_heads"] // 2
    with safe_open(folder / "model.safetensors", "numpy") as file:
        for old in sorted(file.keys()):
            name, values = names.get_name(old, (".weight",)), file.get_tensor(old)
            if "input_linear" in old:  # The gates of all experts, and what passes them.
                for part, own in zip(("gate", "up"), np.split(values, 2, axis=1), strict=True):
                    name = f"blk.{old.split('.')[2]}.ffn_{part}_exps.weight"
                    yield name, own.astype(ml_dtypes.bfloat16), "BF16"
                continue
            if "q_proj" in old or "k_proj" in old:  # GGUF has the rows of a rotation side by side.
                halves = values.reshape(-1, 2, half, values.shape[1])
                values = halves.swapaxes(1, 2).reshape(values.shape)
            if values.ndim == 1 or "router" in old:
                yield name, values.astype(np.float32), "F32"
            else:
                yield name, values.astype(ml_dtypes.bfloat16, copy=False), "BF16"


def _random_tensors() -> Iterator[_Tensor]:
    """In the types that llama.cpp chooses. Layers repeat values, but share no memory when run."""
    layers, width, inner, heads, key_heads, vocabulary = SHAPE_8B.values()
    keys, random = width // heads * key_heads, np.random.default_rng(0)
    gains = np.ones(width, np.float32), "F32"

    @cache
    def matrix(outputs: int, inputs: int, name: str = "Q4_K") -> tuple[npt.NDArray[Any], str]:
        kind = BLOCK_TYPES[name]
        shape = outputs, inputs // kind.weights * kind.dtype.itemsize
        blocks: Any = random.integers(0, 256, shape, np.uint8).view(kind.dtype)
        blocks["factors"] = _RANDOM_FACTORS[name]
        return blocks, name

    yield "token_embd.weight", *matrix(vocabulary, width)
    yield "output.weight", *matrix(vocabulary, width, "Q6_K")
    yield "output_norm.weight", *gains
    for layer in range(layers):
        is_inner = layers // 8 <= layer < 7 * layers // 8
        finer = "Q4_K" if is_inner and (layer - layers // 8) % 3 != 2 else "Q6_K"
        tensors = {
            "attn_norm": gains,
            "attn_q": matrix(width, width),
            "attn_k": matrix(keys, width),
            "attn_v": matrix(keys, width, finer),
            "attn_output": matrix(width, width),
            "ffn_norm": gains,
            "ffn_gate": matrix(inner, width),
            "ffn_up": matrix(inner, width),
            "ffn_down": matrix(width, inner, finer),
        }
        yield from ((f"blk.{layer}.{name}.weight", *own) for name, own in tensors.items())
