"""What enters and leaves the layers in both versions: checked weights, batches, finite results.

The tokens of a batch follow each other without padding, one row for each.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate, pairwise, starmap
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Float64s
from compute.exact.transformer.architecture import WEIGHT_MAX, unsupported
from p2p_aios.errors import Invalid

Tokens = Sequence[int]
States = npt.NDArray[Any]
"""A row for each token: float32, or float64 in version 1."""
Tensors = Callable[[str], npt.NDArray[Any]]
"""Gives each tensor of `Architecture.shapes` by its name, as float32, float16 or bfloat16."""

# No result depends on these two.
BATCH_TOKENS: Final = 1024
BLOCK_WEIGHTS: Final = 1 << 21


def read_tensor(tensors: Tensors, name: str) -> npt.NDArray[Any]:
    """Raises Invalid(`pretrained_unsupported`)."""
    tensor = tensors(name)
    for block in np.array_split(tensor.ravel(), -(-tensor.size // BLOCK_WEIGHTS)):
        if not np.abs(block.astype(np.float32, copy=False)).max() <= WEIGHT_MAX:
            raise unsupported(f"{name} has a weight that is NaN, or beyond ±{WEIGHT_MAX:g}")
    return tensor


def read_weights(
    tensors: Tensors, names: Sequence[str]
) -> tuple[npt.NDArray[Any], dict[str, slice]]:
    """The weights of linear maps with the same input as one matrix, and the rows of each."""
    parts = [read_tensor(tensors, f"{name}.weight") for name in names]
    parts = [part.reshape(len(part), -1) for part in parts]  # a convolution over whole patches
    weights = parts[0] if len(parts) == 1 else np.concatenate(parts, dtype=np.float32)
    rows = starmap(slice, pairwise(accumulate(map(len, parts), initial=0)))
    return weights, dict(zip(names, rows, strict=True))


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
