"""Decoders that were saved without their head for words, as models for embeddings are.

The names of their tensors lack the prefix `model.`.
"""

import re
from collections.abc import Collection
from typing import Any, Final

from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.image_architecture import ImageArchitecture

_WORDS: Final = "embed_tokens.weight"
_OF_LAYERS: Final = re.compile(r"embed_tokens|layers\.|norm\.|per_layer_")


def is_bare(tensors: Collection[str]) -> bool:
    """Tell whether these are the tensors of such a decoder."""
    return _WORDS in tensors


def with_prefix(tensor: str) -> str:
    """Name a tensor as a whole decoder does."""
    return f"model.{tensor}" if _OF_LAYERS.match(tensor) else tensor


def as_whole(entries: dict[str, Any], sizes: Architecture | ImageArchitecture) -> dict[str, Any]:
    """Give the header of a safetensors file the names of a whole decoder.

    The table of words stands in for a head that is missing. No embedding reads it.
    """
    if isinstance(sizes, ImageArchitecture) or not sizes.is_decoder:
        return entries
    head = {"lm_head.weight": entries[_WORDS]} if is_bare(entries) and sizes.has_own_output else {}
    return head | {with_prefix(name): entry for name, entry in entries.items()}
