"""A graph as plain data.

Values have numbers: first the inputs, then the constants, then the outputs of each node in turn. A
node reads only earlier values, so a graph has no loop.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, TypeAlias

import numpy as np
from numpy.typing import NDArray

Tensor: TypeAlias = NDArray[Any]
Attribute: TypeAlias = int | float | str | Tensor
"""A list is a tensor with one axis, of int64, float32 or texts."""

TEXT: Final = np.dtype(object)
"""Its items are `str`."""
TYPES: Final[Mapping[int, np.dtype[Any]]] = {
    1: np.dtype(np.float32),
    2: np.dtype(np.uint8),
    3: np.dtype(np.int8),
    4: np.dtype(np.uint16),
    5: np.dtype(np.int16),
    6: np.dtype(np.int32),
    7: np.dtype(np.int64),
    8: TEXT,
    9: np.dtype(np.bool_),
    11: np.dtype(np.float64),
    12: np.dtype(np.uint32),
    13: np.dtype(np.uint64),
}
"""By their numbers in ONNX."""
FORMAT_VERSION: Final = 2
"""The newest version of the format `onnx`. Earlier ones lack some operators."""
RANK_MAX: Final = 8
NODES_MAX: Final = 1 << 16
NODE_VALUES_MAX: Final = 1 << 12
"""Inputs or outputs of one node."""


class Cost(NamedTuple):
    """What one row takes, or may take."""

    work: int
    """In the time of a multiply-add of a large product."""
    memory_bytes: int


COST_MAX: Final = Cost(1 << 39, 1 << 30)


@dataclass(frozen=True, slots=True, eq=False)
class Node:
    operator: str
    """Its name in ONNX, without the domain. It means what it means in the newest opset."""
    inputs: tuple[int | None, ...]
    """None stands for an optional input that is left out."""
    outputs: int = 1
    attributes: Mapping[str, Attribute] = field(default_factory=dict)
    """By their names in ONNX, in small letters."""
    version: int = 1
    """Of our definition of the operator."""


@dataclass(frozen=True, slots=True, eq=False)
class Graph:
    inputs: int
    constants: tuple[Tensor, ...]
    """Without the hidden axis."""
    nodes: tuple[Node, ...]
    outputs: tuple[int, ...]
