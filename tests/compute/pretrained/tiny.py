"""Folders of tiny models with seeded weights, as transformers stores them."""

import json
import os
from pathlib import Path

import pytest
from safetensors.numpy import save_file

from compute.exact.transformer.known import seeded_tensors
from compute.pretrained.config import read_config
from testnet.data.tiny_model import END as END
from testnet.data.tiny_model import LLAMA as LLAMA
from testnet.data.tiny_model import SIZES as SIZES
from testnet.data.tiny_model import SPECIAL as SPECIAL
from testnet.data.tiny_model import START as START
from testnet.data.tiny_model import TEMPLATE as TEMPLATE
from testnet.data.tiny_model import write_pretrained as write_pretrained
from testnet.data.tiny_model import write_tokenizer as write_tokenizer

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


def change(file: Path, **values) -> None:
    file.write_text(json.dumps(json.loads(file.read_text()) | values))


def real_cache() -> str:
    """A cache of Hugging Face with MiniLM and SmolLM2."""
    if not (cache := os.environ.get("AIOS_PRETRAINED")):
        pytest.skip("AIOS_PRETRAINED names no folder with the real models: see .ci/install")
    return cache
