"""Opens the blobs of a stranger's folder. Nothing is written, so they may be confidential."""

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import accumulate
from math import prod
from pathlib import Path
from typing import Any, Final, Self, cast

import numpy as np
from numpy.typing import NDArray

from compute.exact.transformer import VERSION
from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder, ImageNetwork
from compute.exact.transformer.layers import States, Tensors
from compute.exact.transformer.lora import LoraFactors
from compute.pretrained.brought.document import (
    BLOB_BYTES,
    decode_document,
)
from compute.pretrained.brought.sandboxed import SandboxedCoder
from compute.pretrained.config import (
    PREPROCESSOR,
    MemoryFile,
    malformed,
    read_config,
    read_preprocessor,
    read_settings,
)
from compute.pretrained.files import LACKING
from compute.pretrained.model import Pretrained, SafetensorsFormat, Shapes
from compute.pretrained.stored import FLOAT_TYPES
from compute.pretrained.text import TextCoder

ENCODER_WORK_MAX: Final = 1 << 40
DECODER_WORK_MAX: Final = 1 << 43
"""Multiplications for the longest row. Attention can make them many, even with few weights."""
HEAD_WIDTH_MIN: Final = 32
"""A narrower head is counted as so wide, because its softmax costs the same."""
ADDED_BYTES_MAX: Final = 2 << 30
"""Of the attention cache for the longest row, and of the padding of thin matrices."""
_PANEL_WIDTH_MAX: Final = 64


@dataclass(frozen=True, eq=False, kw_only=True)
class BroughtFolder(Pretrained):
    """A `Pretrained` without files. No other job can find it by an id."""

    contents: Mapping[str, MemoryFile] = field(repr=False)
    has_head: bool
    on_step: Callable[[], None]

    @property
    def title(self) -> str:
        return "the job's model"

    @property
    def head(self) -> str | None:
        return "classifier" if self.has_head else None

    def settings(self, file: str) -> dict[str, Any]:
        return read_settings(self.contents.get(file))

    def _open(self, kind: Any, tensors: Tensors, arithmetic: int) -> Any:
        model = super()._open(kind, tensors, arithmetic)
        stoppable = _LayerByLayer if kind is Encoder else _PassByPass
        return kind(stoppable(model.network, self.on_step))

    def load_image_encoder(self, arithmetic: int = VERSION) -> ImageEncoder:
        network = super().load_image_encoder(arithmetic).network
        return ImageEncoder(cast(ImageNetwork, _PassByPass(network, self.on_step)))


class _PassByPass:
    """The network of a decoder or of images, which can be stopped before each pass."""

    def __init__(self, network: Any, on_step: Callable[[], None]) -> None:
        self._network, self._on_step = network, on_step

    def __getattr__(self, name: str) -> Any:
        return getattr(self._network, name)

    def adapted(self, factors: LoraFactors) -> Self:
        return type(self)(self._network.adapted(factors), self._on_step)

    def embedded(self, *tokens: object) -> Any:
        self._on_step()
        return self._network.embedded(*tokens)

    def embed(self, *patches: object) -> Any:
        self._on_step()
        return self._network.embed(*patches)


class _LayerByLayer(_PassByPass):
    """An `EncoderNetwork` that can be stopped: subnormal weights make a pass far slower."""

    def run(self, x: States, lengths: Sequence[int], layers: range) -> States:
        for layer in layers:
            self._on_step()
            x = self._network.run(x, lengths, range(layer, layer + 1))
        return x


@dataclass(frozen=True, slots=True, kw_only=True)
class _BlobWeights(SafetensorsFormat):
    blobs: Sequence[bytes] = field(repr=False)
    places: Mapping[str, tuple[int, tuple[int, ...], np.dtype[Any]]]
    """The offset, shape and type of each tensor."""

    def size(self, _model: Pretrained) -> int:
        return sum(map(len, self.blobs))

    def reader(self, _model: Pretrained, _head: Shapes) -> Tensors:
        return self._read

    def _read(self, name: str) -> NDArray[Any]:
        start, shape, dtype = self.places[name]
        end = start + prod(shape) * dtype.itemsize
        pieces = [
            np.frombuffer(blob, np.uint8)[max(0, start - first) : end - first]
            for first, blob in zip(range(0, end, BLOB_BYTES), self.blobs, strict=False)
        ]
        return np.concatenate(pieces).view(dtype).reshape(shape)


def unpack_folder(blobs: Sequence[bytes], on_step: Callable[[], None] = lambda: None) -> Pretrained:
    """Check and open what `pack_folder` has made. The sandbox starts with the first text.

    on_step: called before each text, pass, and layer of a text encoder. It may raise to stop them.
    Raises Invalid: `pretrained_malformed`, `pretrained_unsupported`, and as `schema.decode`.
    """
    document = decode_document(blobs[0])
    files = document.files
    sizes = read_config(_require(files, "config.json"))
    check_travels(sizes)
    architecture, coder, images = LACKING, LACKING, None
    if isinstance(sizes, ImageArchitecture):
        images = read_preprocessor(_require(files, PREPROCESSOR), sizes)
    else:
        architecture, coder = sizes, cast(TextCoder, SandboxedCoder(blobs[0], on_step))
    _check_work(sizes)
    _check_memory(sizes)
    model = BroughtFolder(
        *(Path(os.devnull), None, architecture, {}, coder),
        images=images,
        contents=files,
        has_head=document.has_head,
        on_step=on_step,
    )
    shapes = {**sizes.shapes(), **head_shapes(model)}
    return replace(model, format=_find_weights(shapes, document.types, blobs[1:]))


def check_travels(sizes: Architecture | ImageArchitecture) -> None:
    """Refuse an architecture that operators must name. Raises Invalid(`pretrained_unsupported`)."""
    if isinstance(sizes, Architecture) and sizes.needs_naming:
        raise unsupported(
            f"its architecture {sizes.variant} has run only with random weights, so it cannot "
            "travel with a job; operators must allow the model by its name"
        )


def head_shapes(model: Pretrained) -> Shapes:
    """List the tensors of an encoder's head, if it has one. Raises as `Pretrained.read_head`."""
    if not model.head or model.architecture.is_decoder:
        return {}
    head = model.read_head()
    return head.layout.shapes(model.architecture.width, len(head.classes))


def _require(files: Mapping[str, MemoryFile], name: str) -> MemoryFile:
    if name not in files:
        raise malformed(f"{name} is missing")
    return files[name]


def _check_work(sizes: Architecture | ImageArchitecture) -> None:
    if isinstance(sizes, Architecture):
        tokens, head_width, is_decoder = sizes.context, sizes.head_width, sizes.is_decoder
    else:
        tokens = (sizes.default_side // sizes.patch) ** 2 + 1
        head_width, is_decoder = sizes.width // sizes.heads, False
    attention = 2 * sizes.layers * sizes.heads * max(head_width, HEAD_WIDTH_MIN) * tokens
    work = tokens * (sizes.parameters + attention)
    if work > (DECODER_WORK_MAX if is_decoder else ENCODER_WORK_MAX):
        raise unsupported(
            f"a row of its {tokens:,} tokens is too much work for a model that travels with a job"
        )


def _check_memory(sizes: Architecture | ImageArchitecture) -> None:
    matrices = (shape for shape in sizes.shapes().values() if len(shape) == 2)
    values = sum(-outputs % _PANEL_WIDTH_MAX * inputs for outputs, inputs in matrices)
    if isinstance(sizes, Architecture) and sizes.is_decoder:
        head = max(sizes.head_width, _PANEL_WIDTH_MAX) * max(sizes.context, _PANEL_WIDTH_MAX)
        values += 2 * sizes.layers * sizes.key_heads * head
    if 4 * values > ADDED_BYTES_MAX:
        raise unsupported("its shapes need too much memory for a model that travels with a job")


def _find_weights(shapes: Shapes, types: Sequence[str], blobs: Sequence[bytes]) -> _BlobWeights:
    """Every weight must have its bytes, so that the size of the blobs bounds the memory."""
    if len(types) != len(shapes) or not FLOAT_TYPES.keys() >= set(types):
        raise malformed("the types of the tensors do not fit config.json")
    names = sorted(shapes)
    forms = [(shapes[name], FLOAT_TYPES[kind]) for name, kind in zip(names, types, strict=True)]
    *starts, size = accumulate((prod(shape) * dtype.itemsize for shape, dtype in forms), initial=0)
    if list(map(len, blobs)) != [min(BLOB_BYTES, size - at) for at in range(0, size, BLOB_BYTES)]:
        raise malformed("the size of the weights does not fit config.json")
    places = {name: (at, *form) for name, at, form in zip(names, starts, forms, strict=True)}
    return _BlobWeights(VERSION, blobs=blobs, places=places)
