"""Opens a model in one version of the exact pass, after this machine has passed its test."""

from functools import partial
from typing import Any, Final, TypeVar

from compute.exact.float32 import reference
from compute.exact.transformer import GGUF_VERSION, v1
from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.bert import Bert
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.exact.transformer.known import check_arithmetic, checked_kernels
from compute.exact.transformer.known_steps import are_steps_right, check_gguf_types, choose_layout
from compute.exact.transformer.layers import Tensors
from compute.exact.transformer.llama import Llama
from compute.exact.transformer.vit import Vit

_M = TypeVar("_M", Encoder, Decoder, ImageEncoder)
_VERSION_1: Final[dict[type, Any]] = {Encoder: v1.Bert, Decoder: v1.Llama, ImageEncoder: v1.Vit}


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
        check_arithmetic(arithmetic)
        network = _VERSION_1[kind](sizes, tensors)
    elif isinstance(sizes, Architecture):
        network = _open_for_texts(sizes, tensors, arithmetic)
    else:
        network = Vit(sizes, tensors, checked_kernels())
    return kind(network)


def _open_for_texts(sizes: Architecture, tensors: Tensors, arithmetic: int) -> Bert | Llama:
    has_steps = partial(are_steps_right, arithmetic)
    if arithmetic == GGUF_VERSION:
        from compute.exact.float32 import compiled

        network = Llama(sizes, tensors, compiled, has_steps, choose_layout)
        check_gguf_types(network.type_names)
        return network
    kind = Llama if sizes.is_decoder else Bert
    if (kernels := checked_kernels()) is reference:
        return kind(sizes, tensors, kernels)
    return kind(sizes, tensors, kernels, has_steps)
