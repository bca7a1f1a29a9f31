"""Opens a model in one version of the exact pass, after this machine has passed its test."""

from collections.abc import Iterable
from functools import partial
from typing import Any, TypeVar

import numpy as np

from compute.exact.float32 import reference
from compute.exact.float32.kernels import Kernels
from compute.exact.transformer import GGUF_VERSION
from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.bert import Bert
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.frozen import Arranged
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.exact.transformer.known import check_arithmetic, checked_kernels
from compute.exact.transformer.known_steps import are_steps_right, check_gguf_types, choose_layout
from compute.exact.transformer.layers import Tensors
from compute.exact.transformer.llama import Llama
from compute.exact.transformer.vit import Vit

_M = TypeVar("_M", Encoder, Decoder, ImageEncoder)


def open_model(
    kind: type[_M], sizes: Architecture | ImageArchitecture, tensors: Tensors, arithmetic: int
) -> _M:
    """The sizes must be of this kind of model. arithmetic: the version.

    Raises Invalid(`pretrained_unsupported`) and Unavailable(`arithmetic_differs`).
    """
    if isinstance(sizes, Architecture):
        sizes.check_version(arithmetic)
    elif arithmetic == GGUF_VERSION:
        raise unsupported(f"models for images do not run in version {arithmetic} of the exact pass")
    network: Any
    if arithmetic == 1:
        from compute.exact.transformer import v1  # It calculates its tables when it is imported.

        check_arithmetic(arithmetic)
        kinds: dict[type, Any] = {Encoder: v1.Bert, Decoder: v1.Llama, ImageEncoder: v1.Vit}
        network = kinds[kind](sizes, tensors)
    elif isinstance(sizes, ImageArchitecture):
        network = Vit(sizes, tensors, checked_kernels())
    elif sizes.is_decoder:
        network = open_llama(sizes, tensors, arithmetic)
    else:
        network = Bert(sizes, tensors, checked_kernels(), partial(_has_steps, arithmetic))
    return kind(network)


def open_llama(
    sizes: Architecture, tensors: Tensors, arithmetic: int, arranged: Arranged | None = None
) -> Llama:
    """Open a decoder's network since version 2. Raises as `open_model`."""
    kernels, has_steps = _choose_kernels(arithmetic), partial(_has_steps, arithmetic)
    network = Llama(sizes, tensors, kernels, has_steps, choose_layout, arranged)
    if arithmetic == GGUF_VERSION:
        check_gguf_types(network.type_names)
    return network


def prepare_steps(network: Llama, arithmetic: int) -> None:
    """Compile and test now what the first token would otherwise wait for."""
    for type_name in network.type_names:
        _has_steps(arithmetic, type_name)


def name_arrangement(arithmetic: int, block_types: Iterable[str]) -> str:
    """Describe all about this machine that decides the bytes of arranged matrices.

    Raises Unavailable(`arithmetic_differs`).
    """
    panels = _choose_kernels(arithmetic).pack(np.ones((1, 1), np.float16)).panels
    layouts = [(name, choose_layout(name).name) for name in sorted(block_types)]
    return repr((panels.shape, panels.dtype.name, layouts))


def _choose_kernels(arithmetic: int) -> Kernels:
    """Version 3 runs only in steps, which have a test of their own."""
    if arithmetic != GGUF_VERSION:
        return checked_kernels()
    from compute.exact.float32 import compiled

    return compiled


def _has_steps(arithmetic: int, type_name: str) -> bool:
    is_compiled = _choose_kernels(arithmetic) is not reference
    return is_compiled and are_steps_right(arithmetic, type_name)
