"""The recipe of a linear head on a frozen image encoder. It needs no base."""

from dataclasses import dataclass
from typing import Annotated, ClassVar

from compute.exact.layout import NamedShape
from compute.exact.quantize import Int32s
from compute.exact.transformer.architecture import TERMS_MAX
from compute.exact.transformer.image_architecture import CHANNELS, SIDE_MAX, ImageArchitecture
from compute.models.lora.recipe import HEAD
from compute.models.recipe import ModelRecipe, malformed_recipe, require_arithmetic
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.types.model import PARAMETERS_MAX, ModelKind, ModelSpec, Objective, RecipeTerms
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.units import Cid


@dataclass(frozen=True, slots=True)
class VisionRecipe(ModelRecipe):
    """The flat parameters are the weights of the head, and then its biases."""

    FAMILY: ClassVar[int] = 4
    base: PretrainedBase
    model_type: Annotated[str, Size(1, 16)]
    """As in its config.json."""
    arithmetic: Annotated[int, Range(1, 2**32)]
    """The version of the exact pass."""
    objective: Objective
    side: Annotated[int, Range(1, SIDE_MAX)]
    """Of the square to which each image is resized, in pixels."""
    width: Annotated[int, Range(1, 2 * TERMS_MAX)]
    """Of an embedding."""
    outputs: Annotated[int, Range(1, 1 << 20)]
    frozen_work: Annotated[int, Range(1, 2**48)]
    """The multiplications of the encoder for one image."""

    @property
    def tensors(self) -> tuple[NamedShape, ...]:
        return tuple(map(NamedShape, HEAD, ((self.outputs, self.width), (self.outputs,))))

    @property
    def size(self) -> int:
        return self.outputs * (self.width + 1)

    def split(self, parameters: Int32s) -> tuple[Int32s, Int32s]:
        """Weights, (outputs, width), and biases."""
        return parameters[: -self.outputs].reshape(-1, self.width), parameters[-self.outputs :]

    def describe(self, document: Cid) -> ModelSpec:
        return ModelSpec(
            ModelKind.RECIPE,
            (self.side * self.side * CHANNELS, self.outputs),
            size=self.size,
            objective=self.objective,
            recipe=RecipeTerms(document, self.size, True, self.base, self.frozen_work),
        )

    def check(self) -> None:
        require_arithmetic(self.arithmetic)
        goal = Objective.CLASSIFICATION if self.outputs > 1 else Objective.REGRESSION
        if self.objective is not goal:
            raise malformed_recipe("the number of outputs does not fit its objective")
        if self.size > PARAMETERS_MAX:
            raise malformed_recipe(f"its head has more than {PARAMETERS_MAX:,} parameters")

    def check_fit(self, sizes: ImageArchitecture) -> None:
        """Raises Invalid: `recipe_misfit`, `side_unfit`."""
        sizes.check_side(self.side)
        stated = self.model_type, self.width, self.frozen_work
        if stated != (sizes.model_type, sizes.embedding_width, sizes.work(self.side)):
            raise Invalid("recipe_misfit", f"the recipe does not fit {self.base.title}")
