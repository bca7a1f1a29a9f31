"""The sizes of boosted trees or a linear model, and their arrays as one vector of parameters."""

from dataclasses import dataclass
from math import prod
from typing import Annotated, Any, ClassVar, Final

import numpy as np

from compute.exact.layout import NamedShape
from compute.exact.quantize import Int32s
from compute.exact.tabular import DEPTH_MAX, Forest, InputColumn, LinearModel, TableGoal, TableModel
from compute.models.recipe import ModelRecipe, malformed_recipe
from p2p_aios.codec.limits import Range, Size
from p2p_aios.types.model import ModelKind, ModelSpec, Objective, RecipeTerms
from p2p_aios.units import Cid

LEAVES_MAX: Final = 1 << 20
_STEP_WORK: Final = 4
"""One level of a tree, or one term of a linear model, in multiplications."""
_CODE_WORK: Final = 32
"""To find the code of a column, or the output for a margin."""


@dataclass(frozen=True, slots=True)
class ForestShape:
    trees: Annotated[int, Range(0, 1 << 17)]
    depth: Annotated[int, Range(0, DEPTH_MAX)]
    set_bytes: Annotated[int, Range(0, 1 << 23)]


@dataclass(frozen=True, slots=True)
class TabularRecipe(ModelRecipe):
    FAMILY: ClassVar[int] = 3
    goal: TableGoal
    margins: Annotated[int, Range(1, 256)]
    columns: Annotated[tuple[InputColumn, ...], Size(1, 1 << 14)]
    forest: ForestShape | None
    """None: a linear model."""

    @property
    def inputs(self) -> int:
        return sum(column.width for column in self.columns)

    def check(self) -> None:
        if (self.margins > 1) != (self.goal is TableGoal.MULTICLASS):
            raise malformed_recipe("the number of margins does not fit its goal")
        if not all(0 <= column.categories <= 1 << 13 for column in self.columns):
            raise malformed_recipe("a column has too many categories")
        if self.forest and self.forest.trees << self.forest.depth > LEAVES_MAX:
            raise malformed_recipe(f"its trees have more than {LEAVES_MAX:,} leaves")

    def describe(self, document: Cid) -> ModelSpec:
        outputs, columns = self.margins + (self.goal is TableGoal.BINARY), len(self.columns)
        forest = self.forest
        steps = forest.trees * (forest.depth + 1) if forest else columns * self.margins
        work = self.inputs + _STEP_WORK * steps + _CODE_WORK * (columns + outputs)
        return ModelSpec(
            ModelKind.RECIPE,
            (self.inputs, outputs),
            size=sum(prod(tensor.shape) for tensor in self.tensors()),
            objective=Objective.CLASSIFICATION if outputs > 1 else Objective.REGRESSION,
            recipe=RecipeTerms(document, work, is_exact=True),
        )

    def tensors(self) -> tuple[NamedShape, ...]:
        """The fields of the model. `splits` count from 1, and `sets` have four bytes in a value."""
        bias = NamedShape("bias", (self.margins,))
        if self.forest is None:
            return bias, NamedShape("weights", (self.margins, self.inputs))
        trees, leaves = self.forest.trees, 1 << self.forest.depth
        return (
            bias,
            NamedShape("outputs", (trees,)),
            *(NamedShape(n, (trees, leaves - 1)) for n in ("splits", "thresholds", "gaps_right")),
            NamedShape("sets", (-(-self.forest.set_bytes // 4),)),
            *(NamedShape(name, (trees, leaves)) for name in ("leaves", "covers")),
        )

    def unflatten(self, parameters: Int32s) -> TableModel:
        parts: dict[str, Any] = {}
        for tensor in self.tensors():
            own, parameters = np.split(parameters, [prod(tensor.shape)])
            parts[tensor.name] = own.reshape(tensor.shape)
        if self.forest is None:
            return LinearModel(self.goal, self.columns, **parts)
        parts["splits"] = parts["splits"] - 1
        parts["gaps_right"] = parts["gaps_right"].astype(np.uint8)
        parts["sets"] = parts["sets"].astype("<i4").view(np.uint8)[: self.forest.set_bytes]
        return Forest(self.goal, self.columns, **parts)


def flatten_model(model: TableModel) -> tuple[TabularRecipe, Int32s]:
    shape, changed = None, {}
    if isinstance(model, Forest):
        shape = ForestShape(len(model.outputs), model.splits.shape[1].bit_length(), len(model.sets))
        words = np.pad(model.sets, (0, -len(model.sets) % 4)).view("<i4")
        changed = {"splits": model.splits + 1, "sets": words}
    recipe = TabularRecipe(model.goal, len(model.bias), model.columns, shape)
    parts = [changed.get(tensor.name, getattr(model, tensor.name)) for tensor in recipe.tensors()]
    return recipe, np.concatenate(parts, axis=None, dtype=np.int32)
