"""The two kinds of frozen encoder: what each reads, and the model that a head makes of it."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Final

import numpy as np
import pyarrow as pa

from compute.exact import transformer
from compute.exact.pixels import Pixels
from compute.exact.quantize import Int32s, quantize
from compute.exact.tabular import LinearModel, TableGoal
from compute.exact.token_rows import read_token_row, write_token_row
from compute.exact.transformer.encoder import Encoder
from compute.export.api import AllowedFamily, TrainedModel
from compute.features.api import inputs_of
from compute.features.document import (
    AnswerLabel,
    FeaturesDocument,
    ImageFeature,
    TokenFeature,
)
from compute.models.lora.recipe import LoraRecipe
from compute.models.lora.scoring import count_work
from compute.models.recipe import encode_recipe, require_arithmetic
from compute.models.vision.family import embed_pixels, plan_recipe
from compute.models.vision.recipe import VisionRecipe
from compute.pretrained.api import Pretrained, find_base, read_settings
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.limits import Range
from p2p_aios.errors import Invalid
from p2p_aios.system.idle import cache_while_used
from p2p_aios.tables.names import quoted
from p2p_aios.types.model import ModelSpec, Objective
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import ZERO_HASH

USUAL_TOKENS: Final = 256
_Work = Annotated[int, Range(1, 2**48)]


@dataclass(frozen=True, slots=True)
class FrozenImages:
    feature: ImageFeature
    recipe: VisionRecipe
    """With a head for two classes, since the sites' classes are not known yet."""

    def __str__(self) -> str:
        own = self.feature
        window = f", with the window {own.window[0]},{own.window[1]}" if own.window else ""
        return f"column {quoted(own.name)}, at {own.side} pixels{window}, by {own.base.title}"

    def open(self, allowed: AllowedBases | None) -> Pretrained:
        """Raises Invalid: `recipe_misfit`, `recipe_too_new`, and as `find_base`."""
        base = find_base(self.feature.base, allowed)
        _check_planned(self, plan_images(base, self.feature))
        return base

    def embed(self, allowed: AllowedBases | None, cells: Sequence[Pixels]) -> Int32s:
        base = find_base(self.feature.base, allowed)
        return embed_pixels(base, np.stack(cells), self.recipe.arithmetic)

    def describe(self, outputs: int, objective: Objective) -> tuple[ModelSpec, bytes]:
        recipe = replace(self.recipe, outputs=outputs, objective=objective)
        return recipe.describe(cid_of(blob := encode_recipe(recipe))), blob


@dataclass(frozen=True, slots=True)
class FrozenTexts:
    feature: TokenFeature
    recipe: LoraRecipe
    """As in `FrozenImages`. It adapts no layer."""
    frozen_work: _Work
    head_work: _Work
    """Of the longest text, as `count_work` gives them."""

    def __str__(self) -> str:
        own = self.feature
        return f"column {quoted(own.name)}, cut after {own.length} tokens, by {own.base.title}"

    def open(self, allowed: AllowedBases | None) -> Pretrained:
        base = find_base(self.feature.base, allowed)
        _check_planned(self, plan_texts(base, self.feature))
        return base

    def embed(self, allowed: AllowedBases | None, cells: Sequence[str]) -> Int32s:
        """What the head of a fine-tuning gets."""
        base, name = find_base(self.feature.base, allowed), self.feature.name
        document = FeaturesDocument(1, AnswerLabel(name), (self.feature,), (), 1)
        x, sizes = (
            quantize(inputs_of(document).transform(pa.table({name: cells}))),
            base.architecture,
        )
        tokens = [read_token_row(row, sizes.vocabulary).tokens.tolist() for row in x]
        encoder, identity = _text_encoder(base, self.recipe.arithmetic), np.eye(sizes.width)
        states = encoder.through(tokens, range(sizes.layers))
        return quantize(encoder.classify(states, identity, np.zeros(sizes.width)))

    def describe(self, outputs: int, objective: Objective) -> tuple[ModelSpec, bytes]:
        recipe = replace(self.recipe, outputs=outputs, objective=objective)
        work = self.head_work + (outputs - self.recipe.outputs) * recipe.width
        return recipe.describe(cid_of(blob := encode_recipe(recipe)), work, self.frozen_work), blob


FrozenEncoder = FrozenImages | FrozenTexts


def plan_images(base: Pretrained, feature: ImageFeature) -> FrozenImages:
    """Raises as `plan_recipe`."""
    recipe = replace(plan_recipe(base, feature.side), base=feature.base)
    return FrozenImages(feature, recipe)


def plan_texts(base: Pretrained, feature: TokenFeature) -> FrozenTexts:
    """Raises Invalid: `pretrained_misfit`, `wish_malformed`."""
    sizes = base.architecture
    if sizes.is_decoder:
        raise Invalid("pretrained_misfit", "a head needs an encoder such as BERT; this model chats")
    if feature.is_chat or not 2 <= feature.length <= sizes.context:
        raise Invalid("wish_malformed", f"--max-tokens takes 2 to {sizes.context} for this base")
    recipe = LoraRecipe(
        feature.base, str(read_settings(base.folder / "config.json")["model_type"]),
        transformer.VERSION, Objective.CLASSIFICATION, feature.length, sizes.width,
        outputs=2, layers=0, maps=(), rank=1, alpha=1, seed=ZERO_HASH,
    )  # fmt: skip
    longest = np.zeros((1, feature.length), np.float32)
    write_token_row(longest[0], [0] * feature.length, (), False)
    frozen, head = count_work(recipe, sizes, quantize(longest))
    return FrozenTexts(feature, recipe, int(frozen[0]), int(head[0]))


def with_arithmetic[Frozen: (FrozenImages, FrozenTexts)](
    encoder: Frozen, arithmetic: int
) -> Frozen:
    """The same encoder in this version of the exact pass."""
    return replace(encoder, recipe=replace(encoder.recipe, arithmetic=arithmetic))


def with_head(
    encoder: FrozenEncoder, features: FeaturesDocument, head: LinearModel
) -> TrainedModel:
    """It needs no base. Of two classes, the first gets the logit 0."""
    weights, bias = head.weights, head.bias
    if head.goal is TableGoal.BINARY:
        weights, bias = np.vstack([0 * weights, weights]), np.append(0 * bias, bias)
    is_number = head.goal is TableGoal.REGRESSION
    objective = Objective.REGRESSION if is_number else Objective.CLASSIFICATION
    spec, recipe = encoder.describe(len(bias), objective)
    parameters = np.append(weights.ravel(), bias)
    return TrainedModel(features, AllowedFamily(spec, documents=(recipe,)), parameters)


@cache_while_used(1)
def _text_encoder(base: Pretrained, arithmetic: int) -> Encoder:
    return base.load(Encoder, arithmetic)


def _check_planned[Frozen: (FrozenImages, FrozenTexts)](asked: Frozen, planned: Frozen) -> None:
    require_arithmetic(asked.recipe.arithmetic)
    if asked != with_arithmetic(planned, asked.recipe.arithmetic):
        raise Invalid("recipe_misfit", f"the request does not fit {asked.feature.base.title}")
