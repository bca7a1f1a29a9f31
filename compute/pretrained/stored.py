"""Reads a tensor from its file into an array of its own, so that no file stays in memory."""

from dataclasses import dataclass
from math import prod
from pathlib import Path
from typing import Any, Final

import ml_dtypes
import numpy as np
import numpy.typing as npt

from compute.pretrained.config import malformed

FLOAT_TYPES: Final[dict[str, np.dtype[Any]]] = {
    "F32": np.dtype("<f4"),
    "F16": np.dtype("<f2"),
    "BF16": np.dtype(ml_dtypes.bfloat16),
}
LFS_POINTER: Final = b"version https://git-lfs"
"""So begins what Git leaves in place of a large file."""


@dataclass(frozen=True, slots=True)
class StoredTensor:
    """The place of a tensor. Whoever makes it has checked that it lies within the file."""

    path: Path
    offset: int
    shape: tuple[int, ...]
    """In weights, the outputs first."""
    dtype: np.dtype[Any]
    block: int = 1
    """The weights in one item of `dtype`."""

    @property
    def size(self) -> int:
        """In bytes."""
        return prod(self.shape) // self.block * self.dtype.itemsize

    def read(self) -> npt.NDArray[Any]:
        """Raises Invalid(`pretrained_malformed`) and OSError."""
        content = np.empty(self.size, np.uint8)
        with self.path.open("rb") as file:
            file.seek(self.offset)
            if file.readinto(content.data) < self.size:
                raise malformed(f"{self.path.name} was cut while it was read")
        return content.view(self.dtype).reshape(*self.shape[:-1], -1)
