"""Opens a model in one version of the exact pass, after this machine has passed its test."""

from typing import Any, Final, TypeVar

from compute.exact.transformer import v1
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.exact.transformer.known import check_arithmetic
from compute.exact.transformer.layers import Tensors

_M = TypeVar("_M", Encoder, Decoder, ImageEncoder)
_VERSION_1: Final[dict[type, Any]] = {Encoder: v1.Bert, Decoder: v1.Llama, ImageEncoder: v1.Vit}


def open_model(
    kind: type[_M], sizes: Architecture | ImageArchitecture, tensors: Tensors, arithmetic: int
) -> _M:
    """The sizes must be of this kind of model. arithmetic: the version.

    Raises Invalid(`pretrained_unsupported`) and Unavailable(`arithmetic_differs`).
    """
    check_arithmetic(arithmetic)
    return kind(_VERSION_1[kind](sizes, tensors))
