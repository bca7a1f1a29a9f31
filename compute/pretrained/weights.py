"""Finds the tensors of an architecture in safetensors files."""

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import numpy as np
import safetensors

from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.tensor_names import encoder_name
from compute.pretrained.bare import as_whole
from compute.pretrained.config import malformed
from compute.pretrained.stored import FLOAT_TYPES, LFS_POINTER, StoredTensor

_WORDS: Final = "model.embed_tokens.weight"
_OUTPUT: Final = "lm_head.weight"
_NO_HEAD: Final = re.compile(r"(embeddings|encoder|model|lm_head|pooler|cls)\.|vocab_")
"""The layers, and what only pretraining has used."""


def find_tensors(
    files: Sequence[Path],
    architecture: Architecture | ImageArchitecture,
    head: Mapping[str, tuple[int, ...]] | None = None,
) -> dict[str, StoredTensor]:
    """Find the tensors, and check their shapes and types. Other tensors are left out.

    head: the shapes of further tensors to read.
    Raises Invalid: `pretrained_malformed`, `pretrained_unsupported`.
    """
    shapes = architecture.shapes() | dict(head or {})
    found: dict[str, StoredTensor] = {}
    is_tied = False
    rename: Callable[[str], str] = encoder_name
    if isinstance(architecture, ImageArchitecture):
        rename = partial(re.sub, rf"^{architecture.model_type}\.", "")
    elif architecture.is_decoder:
        is_tied, rename = not architecture.has_own_output, str
    wanted = shapes | ({_OUTPUT: shapes[_WORDS]} if is_tied else {})
    for path in files:
        start, entries = _read_header(path)
        for stored, entry in as_whole(entries, architecture).items():
            if (name := rename(stored)) in found:
                raise malformed(f"the weights have the tensor {name} twice")
            if name in wanted:
                _check(name, entry, wanted[name])
                offset, dtype = start + entry["data_offsets"][0], FLOAT_TYPES[entry["dtype"]]
                found[name] = StoredTensor(path, offset, wanted[name], dtype)
    if is_tied and (output := found.pop(_OUTPUT, None)):
        words = found.setdefault(_WORDS, output)
        if words is not output and not np.array_equal(words.read(), output.read()):
            raise malformed(f"{_OUTPUT} is its own, so tie_word_embeddings must be false")
    if missing := [name for name in shapes if name not in found]:
        raise malformed(f"the weights lack the tensor {missing[0]}")
    return found


def tensor_names(files: Sequence[Path]) -> list[str]:
    """As they are stored. Raises as `find_tensors`."""
    return [name for path in files for name in _read_header(path)[1]]


def head_among(names: Iterable[str]) -> str | None:
    """A tensor that was trained for a task, such as ranking."""
    return next((name[:60] for name in names if not _NO_HEAD.match(encoder_name(name))), None)


def _read_header(path: Path) -> tuple[int, dict[str, Any]]:
    """Read where the tensors begin, and their entries. The library checks these against the file.

    It would also read the tensors, but from a mapping whose pages stay in memory.
    """
    with path.open("rb") as file:
        if file.peek().startswith(LFS_POINTER):
            raise malformed(f"{path.name} is a pointer; run `git lfs pull`")
        try:
            with safetensors.safe_open(path, "numpy") as checked:
                header = json.loads(file.read(int.from_bytes(file.read(8), "little")))
                names = checked.keys()
                return file.tell(), {name: {**header[name]} for name in names}
        except (safetensors.SafetensorError, ValueError, TypeError, RecursionError):
            raise malformed(f"{path.name} is no safetensors file, or is not complete") from None


def _check(name: str, entry: Mapping[str, Any], shape: tuple[int, ...]) -> None:
    if (kind := str(entry["dtype"])) not in FLOAT_TYPES:
        raise unsupported(f"{name} is of the type {kind}, not {' or '.join(FLOAT_TYPES)}")
    if tuple(entry["shape"]) != shape:
        raise malformed(f"by config.json, {name} must have the shape {list(shape)}")
