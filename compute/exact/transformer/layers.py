"""What enters and leaves the layers in both versions: checked weights, batches, finite results.

The tokens of a batch follow each other without padding, one row for each.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate, pairwise, starmap
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Float64s
from compute.exact.quantized.blocks import block_type_of
from compute.exact.transformer.architecture import WEIGHT_MAX, unsupported
from p2p_aios.errors import Invalid

Tokens = Sequence[int]
States = npt.NDArray[Any]
"""A row for each token: float32, or float64 in version 1."""
Tensors = Callable[[str], npt.NDArray[Any]]
"""Gives each tensor of `Architecture.shapes` by its name, as float32, float16 or bfloat16.

A matrix of a GGUF file may also consist of quantized blocks.
"""

BATCH_TOKENS: Final = 1024
"""No result depends on it."""


def read_tensor(tensors: Tensors, name: str) -> npt.NDArray[Any]:
    """Read a tensor and check its values. Raises Invalid(`pretrained_unsupported`)."""
    tensor = tensors(name)
    floats = tensor["factors"] if block_type_of(tensor) else tensor
    if not _find_largest(floats) <= WEIGHT_MAX:
        raise unsupported(f"{name} has a weight that is NaN, or beyond ±{WEIGHT_MAX:g}")
    return tensor


def read_matrices(
    tensors: Tensors, names: Sequence[str]
) -> tuple[list[npt.NDArray[Any]], dict[str, slice]]:
    """Read the weights of linear maps with the same input, and find the outputs of each."""
    parts = [read_tensor(tensors, f"{name}.weight") for name in names]
    parts = [part.reshape(len(part), -1) for part in parts]  # a convolution over whole patches
    rows = starmap(slice, pairwise(accumulate(map(len, parts), initial=0)))
    return parts, dict(zip(names, rows, strict=True))


def read_weights(
    tensors: Tensors, names: Sequence[str]
) -> tuple[npt.NDArray[Any], dict[str, slice]]:
    """As `read_matrices`, but as one matrix."""
    parts, places = read_matrices(tensors, names)
    return stack(parts), places


def stack(parts: Sequence[npt.NDArray[Any]]) -> npt.NDArray[Any]:
    """Join the rows of matrices. Floats of different types become float32."""
    if len(parts) == 1:
        return parts[0]
    if any(part.dtype != parts[0].dtype for part in parts):
        return np.concatenate(parts, dtype=np.float32)
    # numpy copies bytes much faster than bfloat16.
    raw = [np.ascontiguousarray(part).view(np.uint8) for part in parts]
    return np.concatenate(raw).view(parts[0].dtype)


def _find_largest(floats: npt.NDArray[Any]) -> float:
    """The largest absolute value, or NaN. Bits have the same order, and need no conversion."""
    signed, unsigned = (floats.view(f"{kind}{floats.itemsize}") for kind in "iu")
    without_sign = np.iinfo(signed.dtype).max
    bits = max(int(signed.max()), int(unsigned.max()) & without_sign)
    return float(np.array(bits, signed.dtype).view(floats.dtype))


def finite(values: States) -> States:
    """Guards a result: all machines agree that a value is NaN, but not on its bits.

    Raises Invalid(`pass_overflow`).
    """
    if not np.isfinite(values).all():
        raise Invalid(
            "pass_overflow", "for this input, the model's values exceed the range of float32"
        )
    return values


def widened(values: States) -> Float64s:
    """A result as callers get it. Raises as `finite`."""
    return finite(values).astype(np.float64, copy=False)


def batches(sequences: Sequence[Tokens]) -> Iterator[list[int]]:
    """The numbers of the sequences, from short to long, about BATCH_TOKENS tokens at a time."""
    batch: list[int] = []
    tokens = 0
    for number in sorted(range(len(sequences)), key=lambda number: len(sequences[number])):
        batch.append(number)
        tokens += len(sequences[number])
        if tokens >= BATCH_TOKENS:
            yield batch
            batch, tokens = [], 0
    if batch:
        yield batch
