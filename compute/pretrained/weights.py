"""Finds the tensors of an architecture in safetensors files."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

import ml_dtypes  # noqa: F401  It gives numpy the bfloat16 that safetensors asks for.
import numpy as np
import safetensors

from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.layers import Tensors
from compute.exact.transformer.tensor_names import encoder_name
from compute.pretrained.config import malformed

_TYPES: Final = ("F32", "F16", "BF16")
_WORDS: Final = "model.embed_tokens.weight"
_OUTPUT: Final = "lm_head.weight"
_LFS_POINTER: Final = b"version https://git-lfs"
_NO_HEAD: Final = re.compile(r"(embeddings|encoder|model|lm_head|pooler|cls)\.|vocab_")
"""The layers, and what only pretraining has used."""


@contextmanager
def open_tensors(
    files: Sequence[Path],
    architecture: Architecture | ImageArchitecture,
    head: Mapping[str, tuple[int, ...]] | None = None,
) -> Iterator[Tensors]:
    """Checks names, shapes and types at once. Other tensors are left out.

    head: the shapes of further tensors to read.
    Raises Invalid: `pretrained_malformed`, `pretrained_unsupported`.
    """
    shapes = architecture.shapes() | dict(head or {})
    found: dict[str, tuple[Any, str]] = {}
    is_tied = False
    rename: Callable[[str], str] = encoder_name
    if isinstance(architecture, ImageArchitecture):
        rename = partial(re.sub, rf"^{architecture.model_type}\.", "")
    elif architecture.is_decoder:
        is_tied, rename = not architecture.has_own_output, str
    wanted = shapes | ({_OUTPUT: shapes[_WORDS]} if is_tied else {})

    def read(name: str) -> Any:
        file, stored = found[name]
        return file.get_tensor(stored)

    with ExitStack() as stack:
        for path in files:
            file = stack.enter_context(_open(path))
            for stored in file.keys():  # noqa: SIM118
                name = rename(stored)
                if name in found:
                    raise malformed(f"the weights have the tensor {name} twice")
                if name in wanted:
                    _check(name, file.get_slice(stored), wanted[name])
                    found[name] = file, stored
        if is_tied and _OUTPUT in found:
            found.setdefault(_WORDS, found[_OUTPUT])
            if not np.array_equal(read(_WORDS), read(_OUTPUT)):
                raise malformed(f"{_OUTPUT} is its own, so tie_word_embeddings must be false")
        if missing := [name for name in shapes if name not in found]:
            raise malformed(f"the weights lack the tensor {missing[0]}")
        yield read


def tensor_names(files: Sequence[Path]) -> list[str]:
    """As they are stored. Raises as `open_tensors`."""
    names: list[str] = []
    for path in files:
        with _open(path) as file:
            names += file.keys()
    return names


def head_among(names: Iterable[str]) -> str | None:
    """A tensor that was trained for a task, such as ranking."""
    return next((name[:60] for name in names if not _NO_HEAD.match(encoder_name(name))), None)


def _open(path: Path) -> Any:
    try:
        return safetensors.safe_open(path, "numpy")
    except safetensors.SafetensorError:
        with path.open("rb") as file:
            if file.read(len(_LFS_POINTER)) == _LFS_POINTER:
                raise malformed(f"{path.name} is a pointer; run `git lfs pull`") from None
        raise malformed(f"{path.name} is no safetensors file, or is not complete") from None


def _check(name: str, tensor: Any, shape: tuple[int, ...]) -> None:
    if tensor.get_dtype() not in _TYPES:
        raise unsupported(f"{name} is of the type {tensor.get_dtype()}, not {' or '.join(_TYPES)}")
    if tuple(tensor.get_shape()) != shape:
        raise malformed(f"by config.json, {name} must have the shape {list(shape)}")
