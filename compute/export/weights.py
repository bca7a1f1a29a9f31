"""Weights as safetensors.

The tensors are float64, because it holds every fixed-point parameter exactly and float32 does not.
So the same file serves other tools, and gives the CID that the chain has recorded.
"""

from collections.abc import Sequence
from math import prod
from pathlib import Path
from typing import Final

import numpy as np
import safetensors
import safetensors.numpy

from compute.exact.parameters import write_parameters
from compute.exact.quantize import ONE, Int32s, quantize
from compute.export.manifest import NamedShape, damaged
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
from p2p_aios.errors import Invalid
from p2p_aios.types.model import PARAMETERS_MAX
from p2p_aios.units import Cid

FILE_BYTES_MAX: Final = 8 * PARAMETERS_MAX + (8 << 20)


def encode_weights(tensors: Sequence[NamedShape], parameters: Int32s) -> bytes:
    """The content of a .safetensors file."""
    ends = np.cumsum([prod(tensor.shape) for tensor in tensors])
    parts = np.split(parameters / ONE, ends[:-1])
    named = {t.name: part.reshape(t.shape) for t, part in zip(tensors, parts, strict=True)}
    return bytes(safetensors.numpy.save(named))


def read_weights(path: Path, tensors: Sequence[NamedShape], cid: Cid) -> Int32s:
    """The flat parameters, whose blob has this CID. Raises Invalid(`model_folder_damaged`)."""
    try:
        content = read_file(path, FILE_BYTES_MAX)
        # Not `safetensors.numpy.load`: it fails with KeyError for a type that numpy lacks.
        stored = dict(safetensors.deserialize(content))  # type: ignore[no-untyped-call]
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise damaged(path, str(fault)) from None
    except safetensors.SafetensorError:
        raise damaged(path, "it is not a safetensors file") from None
    forms = sorted((name, view["dtype"], tuple(view["shape"])) for name, view in stored.items())
    if forms != sorted((tensor.name, "F64", tensor.shape) for tensor in tensors):
        raise damaged(path, "it has other tensors than the manifest says")
    values = np.concatenate([np.frombuffer(stored[t.name]["data"], "<f8") for t in tensors])
    try:
        parameters = quantize(values)
    except Invalid as fault:
        raise damaged(path, fault.message) from None
    if cid_of(write_parameters(parameters)) != cid or (parameters / ONE != values).any():
        raise damaged(path, f"these are not the weights {format_cid(cid)}")
    return parameters
