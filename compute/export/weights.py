"""Weights as safetensors.

The tensors are float64, because it holds every fixed-point parameter exactly and float32 does not.
So the same file serves other tools, and gives the CID that the chain has recorded.
"""

from collections.abc import Sequence
from math import prod
from pathlib import Path
from typing import Any, Final

import numpy as np
import numpy.typing as npt
import safetensors
import safetensors.numpy

from compute.exact.parameters import write_parameters
from compute.exact.quantize import ONE, Float64s, Int32s, quantize
from compute.export.manifest import NamedShape, damaged
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
from p2p_aios.errors import Invalid
from p2p_aios.types.model import PARAMETERS_MAX
from p2p_aios.units import Cid

FILE_BYTES_MAX: Final = 8 * PARAMETERS_MAX + (8 << 20)
_FLOATS: Final = {"F64": "<f8", "F32": "<f4", "F16": "<f2", "BF16": "<u2"}


def encode_weights(tensors: Sequence[NamedShape], parameters: Int32s) -> bytes:
    """The content of a .safetensors file."""
    ends = np.cumsum([prod(tensor.shape) for tensor in tensors])
    parts = np.split(parameters / ONE, ends[:-1])
    named = {t.name: part.reshape(t.shape) for t, part in zip(tensors, parts, strict=True)}
    return bytes(safetensors.numpy.save(named))


def read_weights(path: Path, tensors: Sequence[NamedShape], cid: Cid) -> Int32s:
    """The flat parameters, whose blob has this CID. Raises Invalid(`model_folder_damaged`)."""
    values, parameters = _read_values(path, tensors)
    if cid_of(write_parameters(parameters)) != cid or (parameters / ONE != values).any():
        raise damaged(
            path,
            f"these are not the weights {format_cid(cid)}; if you have changed them on purpose, "
            "`aios model import` records them as a new model",
        )
    return parameters


def read_changed_weights(path: Path, tensors: Sequence[NamedShape]) -> Int32s:
    """Any weights with these tensors, rounded to fixed point. Raises as `read_weights`."""
    return _read_values(path, tensors)[1]


def _read_values(path: Path, tensors: Sequence[NamedShape]) -> tuple[Float64s, Int32s]:
    try:
        content = read_file(path, FILE_BYTES_MAX)
        # Not `safetensors.numpy.load`: it fails with KeyError for a type that numpy lacks.
        stored = dict(safetensors.deserialize(content))  # type: ignore[no-untyped-call]
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise damaged(path, str(fault)) from None
    except safetensors.SafetensorError:
        raise damaged(path, "it is not a safetensors file") from None
    if others := sorted(stored.keys() - {tensor.name for tensor in tensors}):
        raise damaged(path, f"the model has no tensor {others[0][:80]!r}")
    for tensor in tensors:
        view = stored.get(tensor.name)
        if view is None or tuple(view["shape"]) != tensor.shape or view["dtype"] not in _FLOATS:
            raise damaged(path, f"it needs {tensor.name!r}, as floats of shape {tensor.shape}")
    values = np.concatenate([_floats_of(stored[tensor.name]) for tensor in tensors], dtype=float)
    try:
        return values, quantize(values)
    except Invalid as fault:
        raise damaged(path, fault.message) from None


def _floats_of(view: dict[str, Any]) -> npt.NDArray[Any]:
    stored = np.frombuffer(view["data"], _FLOATS[view["dtype"]])
    # A bfloat16 is the upper half of a float32.
    return (stored.astype(np.uint32) << 16).view(np.float32) if view["dtype"] == "BF16" else stored
