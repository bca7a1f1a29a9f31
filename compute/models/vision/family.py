"""The exact outputs of a linear head on a frozen ViT or DINOv2."""

import threading
from collections.abc import Iterable, Sequence
from typing import Final

import numpy as np

from compute.exact import transformer
from compute.exact.arithmetic import affine, limbs_of
from compute.exact.forward import TrailWatch, score_rows
from compute.exact.layout import NamedShape
from compute.exact.pixels import Pixels
from compute.exact.quantize import FRACTION_BITS, INT32_MAX, INT32_MIN, ONE, Int32s, quantize
from compute.exact.shard import Shard
from compute.exact.transformer.image_architecture import CHANNELS
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.models import permission
from compute.models.family import ModelFamily
from compute.models.tabular.family import refuse_training
from compute.models.vision.recipe import VisionRecipe
from compute.pretrained.api import Pretrained, find_base
from p2p_aios.errors import invariant
from p2p_aios.system.idle import cache_while_used
from p2p_aios.types.learning import Score
from p2p_aios.types.model import Objective, RecipeTerms

PIXEL_SHIFT: Final = FRACTION_BITS - 8
"""Among the inputs of a model, the 8-bit value v is v / 256."""
ENCODERS_KEPT_MAX: Final = 2
_LOADING: Final = threading.Lock()


class VisionFamily(ModelFamily):
    """It also raises as `find_base` and `VisionRecipe.check_fit`."""

    initial = train = refuse_training

    def __init__(self, recipe: VisionRecipe, terms: RecipeTerms) -> None:
        self.recipe, self.spec = recipe, recipe.describe(terms.document)

    @property
    def title(self) -> str:
        return f"{self.recipe.base.title} with a head, at {self.recipe.side} pixels"

    def check_allowed(self) -> None:
        self._open()

    def tensors(self) -> tuple[NamedShape, ...]:
        return self.recipe.tensors

    def outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        """x: the pixels row by row. Any other value counts as the next lower one of a pixel."""
        return head_outputs(self.recipe, parameters, self._embed(x))

    def score(
        self, models: Iterable[Int32s], shards: Sequence[Shard], watch: TrailWatch | None
    ) -> list[tuple[Score, ...]]:
        """All models share the work of the encoder."""
        embedded = [(self._embed(shard.features), shard.labels) for shard in shards]
        scores = []
        for model in models:
            own = []
            for embeddings, labels in embedded:
                outputs = head_outputs(self.recipe, model, embeddings)
                if watch is not None:
                    watch(outputs[np.newaxis])
                losses, hits = score_rows(self.recipe.objective, outputs, labels)
                own.append(Score(int(losses.sum()), int(hits.sum()), len(labels)))
            scores.append(tuple(own))
        return scores

    def _embed(self, x: Int32s) -> Int32s:
        pixels, side = (x >> PIXEL_SHIFT).clip(0, 255).astype(np.uint8), self.recipe.side
        images = pixels.reshape(-1, side, side, CHANNELS)
        return embed_pixels(self._open(), images, self.recipe.arithmetic)

    def _open(self) -> Pretrained:
        pretrained = find_base(self.recipe.base, permission.bases())
        self.recipe.check_fit(pretrained.image_architecture)
        return pretrained


def plan_recipe(base: Pretrained, side: int | None = None) -> VisionRecipe:
    """For two classes. side: None for the default of this base.

    Raises Invalid: `pretrained_misfit`, `side_unfit`.
    """
    sizes = base.image_architecture
    side = sizes.default_side if side is None else side
    sizes.check_side(side)
    return VisionRecipe(
        base=base.base,
        model_type=sizes.model_type,
        arithmetic=transformer.VERSION,
        objective=Objective.CLASSIFICATION,
        side=side,
        width=sizes.embedding_width,
        outputs=2,
        frozen_work=sizes.work(side),
    )


def embed_pixels(base: Pretrained, pixels: Pixels, arithmetic: int = transformer.VERSION) -> Int32s:
    """(images, width), with 24 fractional bits, and saturated. No image affects another one.

    Raises Invalid(`side_unfit`), and as `Pretrained.load_image_encoder`.
    """
    is_square = pixels.ndim == 4 and pixels.shape[2:] == (pixels.shape[1], CHANNELS)
    invariant(is_square and pixels.dtype == np.uint8, "images are squares of 8-bit RGB")
    with _LOADING:
        encoder = _encoder(base, arithmetic)
    return quantize(encoder.embed(pixels).clip(INT32_MIN / ONE, INT32_MAX / ONE))


def head_outputs(recipe: VisionRecipe, parameters: Int32s, embeddings: Int32s) -> Int32s:
    """As `ModelFamily.outputs`, from what `embed_pixels` gives for at least one image."""
    weights, bias = recipe.split(parameters)
    return affine(embeddings, limbs_of(weights), bias)


@cache_while_used(ENCODERS_KEPT_MAX)
def _encoder(base: Pretrained, arithmetic: int) -> ImageEncoder:
    return base.load_image_encoder(arithmetic)
