"""Opens a model in one version of the exact pass, after this machine has passed its test."""

from collections.abc import Iterable
from functools import partial
from typing import Any

import numpy as np

from compute.exact.float32 import reference
from compute.exact.float32.kernels import Kernels
from compute.exact.transformer import GGUF_VERSION, GGUF_VERSIONS, VERSION
from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.bert import Bert
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.frozen import Arranged
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.exact.transformer.known import check_arithmetic, checked_kernels
from compute.exact.transformer.known_operations import check_operations
from compute.exact.transformer.known_steps import are_steps_right, check_gguf_types, choose_layout
from compute.exact.transformer.layers import Tensors
from compute.exact.transformer.planned import PlannedNetwork
from compute.exact.transformer.vit import Vit


def open_model[M: (Encoder, Decoder, ImageEncoder)](
    kind: type[M], sizes: Architecture | ImageArchitecture, tensors: Tensors, arithmetic: int
) -> M:
    """The sizes must be of this kind of model. arithmetic: the version.

    Raises Invalid(`pretrained_unsupported`) and Unavailable(`arithmetic_differs`).
    """
    if isinstance(sizes, Architecture):
        sizes.check_version(arithmetic)
    elif arithmetic > VERSION:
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
        network = open_decoder(sizes, tensors, arithmetic)
    else:
        network = Bert(sizes, tensors, checked_kernels(), partial(_has_steps, arithmetic))
    return kind(network)


def open_decoder(
    sizes: Architecture, tensors: Tensors, arithmetic: int, arranged: Arranged | None = None
) -> PlannedNetwork:
    """Open a decoder's network since version 2. Raises as `open_model`."""
    kernels, has_steps = _choose_kernels(arithmetic), partial(_has_steps, arithmetic)
    network = PlannedNetwork(sizes, tensors, kernels, has_steps, choose_layout, arranged)
    if arithmetic in GGUF_VERSIONS:
        check_gguf_types(network.type_names)
    if sizes.outline.is_extended and kernels is not reference:
        check_operations(sizes.is_gguf)
    return network


def prepare_steps(network: PlannedNetwork, arithmetic: int) -> None:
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
    """GGUF files run only in steps, which have a test of their own."""
    if arithmetic not in GGUF_VERSIONS:
        return checked_kernels()
    from compute.exact.float32 import compiled

    return compiled


def _has_steps(arithmetic: int, type_name: str) -> bool:
    first = GGUF_VERSION if arithmetic in GGUF_VERSIONS else VERSION
    is_compiled = _choose_kernels(arithmetic) is not reference
    return is_compiled and are_steps_right(first, type_name)
