"""Finds the tensors of an architecture in safetensors files."""

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import numpy as np
import safetensors

from compute.exact.architectures import design_of
from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.tensor_names import encoder_name
from compute.pretrained.bare import as_whole
from compute.pretrained.config import malformed
from compute.pretrained.joined import cut_tensor, list_forms
from compute.pretrained.stored import FLOAT_TYPES, LFS_POINTER, StoredTensor

_WORDS: Final = "model.embed_tokens.weight"
_OUTPUT: Final = "lm_head.weight"
_NO_HEAD: Final = re.compile(
    r"(embeddings|encoder|model|lm_head|pooler|cls|mtp"
    r"|language_model|vision_tower|multi_modal_projector)\.|vocab_"
)
"""The layers, what only pretraining has used, and what reads a decoder's images."""
_WRAPPED: Final = re.compile(r"^(?:model\.language_model\.|language_model\.(model\.|lm_head\.))")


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
        is_tied = not architecture.has_own_output
        rename = partial(_decoder_name, design_of(architecture).renamed)
    wanted = shapes | ({_OUTPUT: shapes[_WORDS]} if is_tied else {})
    forms = list_forms(wanted)
    for path in files:
        start, entries = _read_header(path)
        for stored, entry in as_whole(entries, architecture).items():
            if not (parts := forms.get(name := rename(stored))):
                continue
            if not found.keys().isdisjoint(parts):
                raise malformed(f"the weights have the tensor {name} twice")
            offset, dtype = start + entry["data_offsets"][0], _find_type(name, entry)
            tensor = StoredTensor(path, offset, tuple(entry["shape"]), dtype)
            found |= cut_tensor(tensor, {part: wanted[part] for part in parts}, name, "config.json")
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
        except safetensors.SafetensorError, ValueError, TypeError, RecursionError:
            raise malformed(f"{path.name} is no safetensors file, or is not complete") from None


def _decoder_name(renamed: Mapping[str, str], stored: str) -> str:
    """What a plan calls a tensor. A model that also reads images has its decoder under a prefix."""
    name = _WRAPPED.sub(lambda match: match[1] or "model.", stored)
    for pattern, new in renamed.items():
        name = re.sub(pattern, new, name)
    return f"{name}.weight" if name.endswith("_proj") else name  # Stacked experts are no modules.


def _find_type(name: str, entry: Mapping[str, Any]) -> np.dtype[Any]:
    if (kind := str(entry["dtype"])) not in FLOAT_TYPES:
        raise unsupported(f"{name} is of the type {kind}, not {' or '.join(FLOAT_TYPES)}")
    return FLOAT_TYPES[kind]
