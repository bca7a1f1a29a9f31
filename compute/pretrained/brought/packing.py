"""Turns a local folder into blobs, with only those files, keys and tensors that have an effect.

A check of a batch packs the folder again and compares hashes. So these bytes must never change.
"""

import json
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from rich.filesize import decimal

from compute.exact.transformer.architecture import unsupported
from compute.pretrained.brought.document import (
    BLOB_BYTES,
    FolderDocument,
    encode_document,
)
from compute.pretrained.brought.repeatable import RepeatableCoder
from compute.pretrained.brought.unpacking import check_travels, head_shapes, unpack_folder
from compute.pretrained.config import PREPROCESSOR, MemoryFile, read_text
from compute.pretrained.heads import CROSS_ENCODER
from compute.pretrained.model import Pretrained
from compute.pretrained.stored import FLOAT_TYPES
from compute.pretrained.text import ADDED_TOKENS, TEMPLATE, TOKENIZER, TOOL_TEMPLATE, TextCoder
from compute.pretrained.weights import find_tensors
from compute.pretrained.wordpiece import VOCABULARY
from p2p_aios.errors import Invalid
from p2p_aios.types.engines import MODEL_BLOBS_MAX

WEIGHT_BYTES_MAX: Final = (MODEL_BLOBS_MAX - 1) * BLOB_BYTES
_WHOLE_FILES: Final = (TOKENIZER, VOCABULARY, ADDED_TOKENS, TEMPLATE, TOOL_TEMPLATE)
_TOKENIZER_KEYS: Final = r"""
    add_prefix_space added_tokens_decoder additional_special_tokens chat_template do_lower_case
    extra_special_tokens legacy model_input_names model_max_length split_special_tokens
    strip_accents tokenize_chinese_chars tokenizer_class truncation_side
    (?!.*(auth|access|api|hf|hub)_token).*_token
"""
_KEYS: Final = {
    "config.json": """
        architectures dim eos_token_id head_dim hidden_dim hidden_size id2label image_size
        intermediate_size layer_norm_eps max_position_embeddings mlp_ratio model_type n_heads
        n_layers num_attention_heads num_hidden_layers num_key_value_heads num_labels
        original_max_position_embeddings pad_token_id patch_size qkv_bias rms_norm_eps
        rope_parameters rope_scaling rope_theta sbert_ce_default_activation_function
        sentence_transformers sliding_window tie_word_embeddings tokenizer_class type_vocab_size
        use_sliding_window vocab_size
        attention_multiplier embedding_multiplier logits_scaling no_rope_layer_interval
        no_rope_layers num_experts_per_tok num_local_experts residual_multiplier
    """,
    "generation_config.json": "eos_token_id",
    "tokenizer_config.json": _TOKENIZER_KEYS,
    "special_tokens_map.json": _TOKENIZER_KEYS,
    CROSS_ENCODER: "activation_fn",
    PREPROCESSOR: """
        do_normalize do_rescale feature_extractor_type image_mean image_processor_type image_std
        rescale_factor
    """,
}
"""Patterns of the keys that are sent. Others can hold the user's paths, or a token of the hub."""


def pack_folder(model: Pretrained) -> tuple[bytes, ...]:
    """Make the blobs of a model of safetensors files, and check that workers will take them.

    Raises Invalid(`pretrained_unsupported`), and as `Pretrained.load`.
    """
    check_travels(model.sizes)
    if model.suppressed_tokens:  # Workers of earlier releases would ignore them.
        raise unsupported(
            "its suppress_tokens cannot travel with a job; operators must allow the model by name"
        )
    head = head_shapes(model)
    stored = dict(sorted(find_tensors(model.weights, model.sizes, head).items()))
    _check_size("weights", sum(tensor.size for tensor in stored.values()), WEIGHT_BYTES_MAX)
    files = {file.name: file for file in _needed_files(model)}
    _check_size(
        "tokenizer files", sum(len(file.content) for file in files.values()), BLOB_BYTES - (1 << 20)
    )
    type_names = {dtype: name for name, dtype in FLOAT_TYPES.items()}
    types = tuple(type_names[tensor.dtype] for tensor in stored.values())
    document = FolderDocument(files, types, bool(head), name_in_outputs(model))
    with model.open_tensors(head) as read:
        blobs = encode_document(document), *_join(map(read, stored))
    if not _is_same(model, unpack_folder(blobs), document):
        raise unsupported("it depends on a setting that cannot travel with a job")
    return blobs


def name_in_outputs(model: Pretrained) -> str:
    """Name a decoder as a local folder, also if this process knows its files from the hub."""
    is_decoder = not model.takes_images and model.architecture.is_decoder
    return replace(model.base, name="").title if is_decoder else ""


def _check_size(what: str, size: int, size_max: int) -> None:
    if size > size_max:
        raise unsupported(
            f"its {what} have {decimal(size)}, and only {decimal(size_max)} can travel "
            "with a job; operators must allow a larger model by its name"
        )


def _needed_files(model: Pretrained) -> Iterator[MemoryFile]:
    for name in model.hashes:
        if name in _WHOLE_FILES:
            yield MemoryFile(name, read_text(model.folder / name, BLOB_BYTES).encode())
        elif name in _KEYS:
            wanted = re.compile("|".join(_KEYS[name].split()))
            kept = {key: own for key, own in model.settings(name).items() if wanted.fullmatch(key)}
            yield MemoryFile(name, json.dumps(kept, default=float).encode())


def _join(tensors: Iterable[NDArray[Any]]) -> Iterator[bytes]:
    rest = bytearray()
    for tensor in tensors:
        rest += tensor.reshape(-1).view(np.uint8).data
        while len(rest) > BLOB_BYTES:
            yield bytes(rest[:BLOB_BYTES])
            del rest[:BLOB_BYTES]
    yield bytes(rest)


def _is_same(model: Pretrained, sent: Pretrained, document: FolderDocument) -> bool:
    if sent.sizes != model.sizes or (document.has_head and sent.read_head() != model.read_head()):
        return False
    if model.takes_images:
        return True
    coder = RepeatableCoder(document.files, model.architecture)
    return coder.rules == model.coder.rules and _probe(coder) == _probe(model.coder)


def _probe(coder: TextCoder) -> object:
    with suppress(Invalid):
        return coder.encode_chat([{"role": "user", "content": "a"}]), coder.call_syntax
    return None
