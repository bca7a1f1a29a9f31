"""Opens a model in one version of the exact pass, after this machine has passed its test."""

from typing import Any, Final, TypeVar

from compute.exact.transformer import v1
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.bert import Bert
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.exact.transformer.known import check_arithmetic, checked_kernels
from compute.exact.transformer.layers import Tensors
from compute.exact.transformer.llama import Llama
from compute.exact.transformer.vit import Vit

_M = TypeVar("_M", Encoder, Decoder, ImageEncoder)
_VERSION_1: Final[dict[type, Any]] = {Encoder: v1.Bert, Decoder: v1.Llama, ImageEncoder: v1.Vit}
_VERSION_2: Final[dict[type, Any]] = {Encoder: Bert, Decoder: Llama, ImageEncoder: Vit}


def open_model(
    kind: type[_M], sizes: Architecture | ImageArchitecture, tensors: Tensors, arithmetic: int
) -> _M:
    """The sizes must be of this kind of model. arithmetic: the version.

    Raises Invalid(`pretrained_unsupported`) and Unavailable(`arithmetic_differs`).
    """
    if isinstance(sizes, Architecture):
        sizes.check_version(arithmetic)
    check_arithmetic(arithmetic)
    if arithmetic == 1:
        return kind(_VERSION_1[kind](sizes, tensors))
    return kind(_VERSION_2[kind](sizes, tensors, checked_kernels()))
