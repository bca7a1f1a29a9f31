"""The recipe of a fine-tuning, and how its flat parameters become tensors. It needs no base."""

import re
from dataclasses import dataclass
from functools import lru_cache
from math import prod
from typing import Annotated, ClassVar, Final

import numpy as np

from compute.exact.layout import NamedShape
from compute.exact.quantize import ONE, Float64s, Int32s
from compute.exact.transformer.architecture import INNER_MAX, LAYERS_MAX, TERMS_MAX, Architecture
from compute.exact.transformer.lora import LoraFactors, frozen_factor, linear_maps
from compute.models.recipe import malformed_recipe, require_arithmetic
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.types.model import PARAMETERS_MAX, ModelKind, ModelSpec, Objective, RecipeTerms
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.units import Cid, Hash

RANK_MAX: Final = 256
HEAD: Final = ("head.weight", "head.bias")
FACTOR_B: Final = ".lora_B.weight"
FROZEN_VALUES_MAX: Final = 4 * PARAMETERS_MAX
"""Of all A together."""
_MAP_NAME: Final = re.compile(r"[a-z0-9_.]+")
_Width = Annotated[int, Range(1, INNER_MAX)]


@dataclass(frozen=True, slots=True)
class AdaptedMap:
    name: Annotated[str, Size(1, 128)]
    """As in `Architecture.shapes`, without `.weight`."""
    outputs: _Width
    inputs: _Width


@dataclass(frozen=True, slots=True)
class LoraRecipe:
    """The flat parameters are the B of each map, and then the head of an encoder."""

    FAMILY: ClassVar[int] = 2
    base: PretrainedBase
    model_type: Annotated[str, Size(1, 16)]
    """As in its config.json. peft needs the names that this type gives the maps."""
    arithmetic: Annotated[int, Range(1, 2**32)]
    """The version of the exact pass."""
    objective: Objective
    length: Annotated[int, Range(2, TERMS_MAX)]
    """Most tokens of a row."""
    width: _Width
    outputs: Annotated[int, Range(1, 1 << 20)]
    layers: Annotated[int, Range(0, LAYERS_MAX)]
    """So many of the last layers are adapted."""
    maps: Annotated[tuple[AdaptedMap, ...], Size(0, 7 * LAYERS_MAX)]
    """All linear maps of these layers."""
    rank: Annotated[int, Range(1, RANK_MAX)]
    alpha: Annotated[int, Range(1, 16 * RANK_MAX)]
    """B A counts alpha / rank times."""
    seed: Hash
    """Of A."""

    @property
    def is_chat(self) -> bool:
        return self.objective is Objective.CHAT

    @property
    def tensors(self) -> tuple[NamedShape, ...]:
        factors = [NamedShape(m.name + FACTOR_B, (m.outputs, self.rank)) for m in self.maps]
        head = map(NamedShape, HEAD, ((self.outputs, self.width), (self.outputs,)))
        return (*factors, *(() if self.is_chat else head))

    @property
    def size(self) -> int:
        return sum(prod(tensor.shape) for tensor in self.tensors)

    def split(self, parameters: Int32s) -> dict[str, Float64s]:
        tensors = self.tensors
        parts = np.split(parameters / ONE, np.cumsum([prod(t.shape) for t in tensors])[:-1])
        return {t.name: part.reshape(t.shape) for t, part in zip(tensors, parts, strict=True)}

    def factors(self, parameters: Int32s) -> LoraFactors:
        """B is multiplied by alpha / rank."""
        trained, scale = self.split(parameters), self.alpha / self.rank
        frozen = frozen_factors(self)
        return {name: (a, trained[name + FACTOR_B] * scale) for name, a in frozen.items()}

    def describe(self, document: Cid, row_work: int, frozen_work: int) -> ModelSpec:
        """The task chooses the work that it pays for: see `LoraFamily.paid_rows`."""
        return ModelSpec(
            ModelKind.RECIPE,
            (self.length, self.outputs),
            size=self.size,
            objective=self.objective,
            recipe=RecipeTerms(document, row_work, True, self.base, frozen_work),
        )

    def check(self) -> None:
        require_arithmetic(self.arithmetic)
        names = [adapted.name for adapted in self.maps]
        if len({*names}) < len(names) or not all(map(_MAP_NAME.fullmatch, names)):
            raise malformed_recipe("it must name each linear map once")
        if self.rank * sum(adapted.inputs for adapted in self.maps) > FROZEN_VALUES_MAX:
            raise malformed_recipe(f"its frozen factors may have {FROZEN_VALUES_MAX} values")

    def check_protectable(self) -> None:
        """No row affects another one, so each can be clipped."""

    def check_fit(self, architecture: Architecture) -> None:
        """Raises Invalid(`recipe_misfit`)."""
        if architecture.is_gguf:
            raise Invalid("recipe_misfit", "its base is a GGUF file, which cannot be fine-tuned")
        if not architecture.is_trainable:
            raise Invalid("recipe_misfit", "the architecture of its base cannot be fine-tuned")
        if (
            (self.is_chat, self.width) != (architecture.is_decoder, architecture.width)
            or self.length > architecture.context
            or self.layers > architecture.layers
            or self.maps != adapted_maps(architecture, self.layers)
        ):
            raise Invalid("recipe_misfit", f"the recipe does not fit {self.base.title}")


def adapted_maps(architecture: Architecture, layers: int) -> tuple[AdaptedMap, ...]:
    last = range(architecture.layers - layers, architecture.layers)
    return tuple(
        AdaptedMap(name, *shape) for name, shape in linear_maps(architecture, last).items()
    )


@lru_cache(2)
def frozen_factors(recipe: LoraRecipe) -> dict[str, Float64s]:
    """The A of each map. Do not change them."""
    return {m.name: frozen_factor(recipe.seed, m.name, recipe.rank, m.inputs) for m in recipe.maps}
