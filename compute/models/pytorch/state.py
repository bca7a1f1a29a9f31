"""The recipe of a PyTorch module, and how its `state_dict` becomes flat parameters. Needs no torch.

Parameters lie within ±128, and a task limits their change. Running statistics do neither: the
variance of a layer can be 10^4. So a statistic y travels as asinh(y) / 4. Below 1 this is nearly
proportional, so a mean of updates gives nearly the mean of the statistics. A million becomes 3.6.

Any rule may combine updates, but a variance must stay positive. So a variance v first becomes
y = v - VARIANCE_MIN² / v. That is nearly v, and every y, also a negative one, stands for one v > 0.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum
from hashlib import sha256
from math import prod
from typing import Annotated, Any, ClassVar, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import ONE, Float64s, Int32s
from compute.models.recipe import NAMED_VALUES_MAX, malformed_recipe
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.types.model import (
    PARAMETERS_MAX,
    ModelKind,
    ModelSpec,
    ModulePath,
    Objective,
    RecipeTerms,
)
from p2p_aios.units import Cid, Hash

TENSORS_MAX: Final = 1 << 14
"""Largest number of names of the tensors that are sent."""
PATH_LENGTH_MAX: Final = 128
STATISTIC_SCALE: Final = 4
VARIANCE_MIN: Final = 1e-7
"""Training reports no smaller variance. BatchNorm adds a hundred times as much by default."""


class TensorRole(IntEnum):
    TRAINED = 1
    """A parameter that requires a gradient."""
    STATISTIC = 2
    """A buffer that changes in training, such as a running mean."""
    VARIANCE = 3
    """A running variance."""


@dataclass(frozen=True, slots=True)
class SentTensor:
    """A tensor that training changes."""

    names: Annotated[tuple[Annotated[str, Size(1, 256)], ...], Size(1, 256)]
    """Its keys in the `state_dict`. Tied weights have several."""
    shape: Annotated[tuple[Annotated[int, Range(1, PARAMETERS_MAX)], ...], Size(0, 8)]
    role: TensorRole


@dataclass(frozen=True, slots=True)
class ModuleRecipe:
    """A PyTorch module: its code, what is sent, and what stays as the code creates it."""

    FAMILY: ClassVar[int] = 1
    module: ModulePath
    function: ModulePath
    """Trains in place of the built-in loop. Empty: none."""
    inputs: Annotated[int, Range(1, 1 << 20)]
    outputs: Annotated[int, Range(1, 1 << 20)]
    objective: Objective
    tensors: Annotated[tuple[SentTensor, ...], Size(1, TENSORS_MAX)]
    """Row-major and in this order, they are the flat parameters."""
    frozen: Hash | None
    """Hash of the other tensors of the `state_dict`, except counters. None if there are none."""
    row_work: Annotated[int, Range(1, 2**40)]
    """Multiplications for scoring one row."""
    mixes_rows: bool
    """Whether training lets the rows of a batch affect each other, as BatchNorm does."""

    @property
    def size(self) -> int:
        return sum(prod(tensor.shape) for tensor in self.tensors)

    def describe(self, document: Cid) -> ModelSpec:
        ends, terms = (self.inputs, self.outputs), RecipeTerms(document, self.row_work, False)
        return ModelSpec(
            ModelKind.RECIPE, ends, size=self.size, objective=self.objective, recipe=terms
        )

    def check(self) -> None:
        if not all(map(is_import_path, (self.module, self.function or self.module))):
            raise malformed_recipe("its module and its function must be import paths")
        names = [name for tensor in self.tensors for name in tensor.names]
        # safetensors keeps one name for itself.
        if len({*names, "__metadata__"}) <= len(names) or not all(map(str.isprintable, names)):
            raise malformed_recipe("each name of a tensor must be printable, and appear once")
        values = sum(len(tensor.names) * prod(tensor.shape) for tensor in self.tensors)
        if len(names) > TENSORS_MAX or values > NAMED_VALUES_MAX:
            raise malformed_recipe(
                f"it may name {TENSORS_MAX} tensors with {NAMED_VALUES_MAX} values"
            )
        has_statistics = any(tensor.role is not TensorRole.TRAINED for tensor in self.tensors)
        if has_statistics and not self.mixes_rows:
            raise malformed_recipe("it sends statistics of the rows, but says that it has none")

    def check_protectable(self) -> None:
        """Raises Invalid(`protection_impossible`) if the influence of a row cannot be clipped."""
        if self.function:
            raise _unprotectable(f"the function {self.function} trains in its own way")
        if self.mixes_rows:
            raise _unprotectable(f"{self.module} keeps statistics of its rows, as BatchNorm does")


def is_import_path(text: str) -> bool:
    package, _, name = text.partition(":")
    parts = (*package.split("."), name)
    return len(text) <= PATH_LENGTH_MAX and text.isascii() and all(map(str.isidentifier, parts))


def _unprotectable(cause: str) -> Invalid:
    return Invalid(
        "protection_impossible",
        f"{cause}, so single rows cannot be clipped; the task needs the protection none",
    )


def decode_state(recipe: ModuleRecipe, parameters: Int32s) -> dict[str, Float64s]:
    """The values of the sent tensors, under each of their names."""
    parts = split_parameters(recipe, parameters / ONE)
    state: dict[str, Float64s] = {}
    for tensor in recipe.tensors:
        values = parts[tensor.names[0]]
        if tensor.role is not TensorRole.TRAINED:
            values = np.sinh(STATISTIC_SCALE * values)
        if tensor.role is TensorRole.VARIANCE:
            larger_root = (np.abs(values) + np.hypot(values, 2 * VARIANCE_MIN)) / 2
            values = np.where(values < 0, VARIANCE_MIN**2 / larger_root, larger_root)
        state |= dict.fromkeys(tensor.names, values.reshape(tensor.shape))
    return state


def encode_state(recipe: ModuleRecipe, state: Mapping[str, Float64s]) -> Float64s:
    """The flat parameters, before they are rounded. It is the inverse of `decode_state`."""
    parts = []
    with np.errstate(all="ignore"):
        for tensor in recipe.tensors:
            values = state[tensor.names[0]].ravel()
            if tensor.role is TensorRole.VARIANCE:
                values = values - VARIANCE_MIN**2 / values
            if tensor.role is not TensorRole.TRAINED:
                values = np.arcsinh(values) / STATISTIC_SCALE
            parts.append(values)
    return np.concatenate(parts)


def split_parameters(recipe: ModuleRecipe, flat: npt.NDArray[Any]) -> dict[str, npt.NDArray[Any]]:
    """Divide the flat parameters among the tensors, each under its first name."""
    ends = np.cumsum([prod(tensor.shape) for tensor in recipe.tensors])
    names = (tensor.names[0] for tensor in recipe.tensors)
    return dict(zip(names, np.split(flat, ends[:-1]), strict=True))


def hash_frozen(frozen: Mapping[str, npt.NDArray[Any]]) -> Hash | None:
    """SHA-256 over the name, type, shape and bytes of each tensor. None if there are none."""
    digest = sha256(b"aios/frozen/v1")
    for name, values in sorted(frozen.items()):
        digest.update(f"{name!r} {values.dtype.str} {values.shape}\n".encode())
        digest.update(values.tobytes())
    return Hash(digest.digest()) if frozen else None
