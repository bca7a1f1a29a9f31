"""What the skills of pretrained and fine-tuned transformers share."""

from functools import cached_property

from compute.exact.quantize import Int32s
from compute.exact.transformer.lora import LoraFactors
from compute.models.lora.recipe import LoraRecipe
from compute.pretrained.api import Pretrained, TextCoder, find_base
from p2p_aios.types.pretrained import PretrainedBase


class TransformerSkill:
    """What needs the base raises as `find_base` and `Pretrained.load`."""

    version = 3
    """Of answers. `skills_of` and an `Engine` set it, on a copy for each version."""

    def __init__(
        self,
        base: PretrainedBase | Pretrained,
        arithmetic: int,
        tuning: tuple[LoraRecipe, Int32s] | None = None,
    ) -> None:
        self._base, self._arithmetic, self._tuning = base, arithmetic, tuning

    @cached_property
    def pretrained(self) -> Pretrained:
        pretrained = self._base if isinstance(self._base, Pretrained) else find_base(self._base)
        if self._tuning is not None:
            self._tuning[0].check_fit(pretrained.architecture)
        return pretrained

    @property
    def coder(self) -> TextCoder:
        return self.pretrained.coder

    @property
    def reads_names(self) -> bool:
        """Whether `[SEP]` in a text is that token. A fine-tuning has learned it as text."""
        return self.version >= 4 and self._tuning is None

    def factors(self) -> LoraFactors:
        if self._tuning is None:
            return {}
        recipe, parameters = self._tuning
        return recipe.factors(parameters)
