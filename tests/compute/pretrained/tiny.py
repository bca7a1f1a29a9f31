"""Folders of tiny models with seeded weights, as transformers stores them."""

import json
import os
from pathlib import Path

import pytest
from safetensors.numpy import save_file
from tokenizers import Tokenizer, decoders, models, pre_tokenizers, processors

from compute.exact.transformer.known import seeded_tensors
from compute.exact.transformer.tensor_names import own_name
from compute.pretrained.config import read_config

SPECIAL = ["<|start|>", "<|end|>"]
START, END = 256, 257
TEMPLATE = (
    "{% for message in messages %}"
    "{{ bos_token + message['role'][:1] + message.content + eos_token }}"
    "{% endfor %}{% if add_generation_prompt %}{{ bos_token }}a{% endif %}"
)
SIZES = {
    "vocab_size": 258,
    "hidden_size": 32,
    "intermediate_size": 48,
    "num_hidden_layers": 2,
    "num_attention_heads": 4,
    "max_position_embeddings": 128,
}
LLAMA = {"model_type": "llama", "num_key_value_heads": 2, "eos_token_id": END, **SIZES}
BERT = {"model_type": "bert", **SIZES}
QWEN2 = LLAMA | {"model_type": "qwen2", "tie_word_embeddings": True}
QWEN3 = LLAMA | {"model_type": "qwen3", "head_dim": 16}
MPNET = BERT | {"model_type": "mpnet", "max_position_embeddings": 130, "layer_norm_eps": 1e-5}
ROBERTA = MPNET | {"model_type": "roberta", "type_vocab_size": 1}
XLM_ROBERTA = ROBERTA | {"model_type": "xlm-roberta"}
_IMAGE_SIZES = {"hidden_size": 32, "num_hidden_layers": 2, "num_attention_heads": 4}
VIT = {"model_type": "vit", "intermediate_size": 48, "patch_size": 4, "image_size": 16}
VIT |= _IMAGE_SIZES
DINOV2 = {"model_type": "dinov2", "mlp_ratio": 2, "patch_size": 4, "image_size": 20}
DINOV2 |= _IMAGE_SIZES
COLOURS = {"image_mean": [0.485, 0.456, 0.406], "image_std": [0.229, 0.224, 0.225]}


def write_image_model(folder: Path, config=DINOV2) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "preprocessor_config.json").write_text(json.dumps(COLOURS))
    (folder / "config.json").write_text(json.dumps(config))
    tensors = seeded_tensors(read_config(folder / "config.json"))
    # Smaller, or all images would look alike to it.
    small = {name: t / 8 for name, t in tensors.items() if t.ndim > 2 or name.endswith("bias")}
    save_file(tensors | small, folder / "model.safetensors")
    return folder


def write_pretrained(folder: Path, config=LLAMA) -> Path:
    write_tokenizer(folder)
    (folder / "config.json").write_text(json.dumps(config))
    sizes = read_config(folder / "config.json")
    tensors = {own_name(sizes.variant, name): t for name, t in seeded_tensors(sizes).items()}
    save_file(tensors, folder / "model.safetensors")
    return folder


def write_tokenizer(folder: Path) -> None:
    """One token for each byte."""
    alphabet = sorted(pre_tokenizers.ByteLevel.alphabet())
    tokenizer = Tokenizer(models.BPE({letter: n for n, letter in enumerate(alphabet)}, []))
    tokenizer.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False)
    tokenizer.decoder = decoders.ByteLevel()
    tokenizer.add_special_tokens(SPECIAL)
    tokenizer.post_processor = processors.TemplateProcessing(
        "<|start|> $A <|end|>", special_tokens=list(zip(SPECIAL, (START, END), strict=True))
    )
    folder.mkdir(parents=True, exist_ok=True)
    tokenizer.save(str(folder / "tokenizer.json"))
    settings = {"bos_token": {"__type": "AddedToken", "content": SPECIAL[0]}}
    settings |= {"eos_token": SPECIAL[1], "chat_template": TEMPLATE}
    (folder / "tokenizer_config.json").write_text(json.dumps(settings))


def change(file: Path, **values) -> None:
    file.write_text(json.dumps(json.loads(file.read_text()) | values))


def real_cache() -> str:
    """A cache of Hugging Face with MiniLM and SmolLM2."""
    if not (cache := os.environ.get("AIOS_PRETRAINED")):
        pytest.skip("AIOS_PRETRAINED names no folder with the real models: see .ci/install")
    return cache
