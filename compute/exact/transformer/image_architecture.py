"""The sizes of ViT and DINOv2, the sides of the images that they take, and their tensors."""

from dataclasses import dataclass
from math import prod
from typing import Final, NamedTuple

from compute.exact.transformer.architecture import (
    BOUND_MIN,
    INNER_MAX,
    LAYERS_MAX,
    TERMS_MAX,
    WEIGHT_MAX,
    unsupported,
)
from p2p_aios.errors import Invalid

CHANNELS: Final = 3
SIDE_MAX: Final = 518
"""Pixels. DINOv2 was trained up to this size."""
GRID_MAX: Final = 64
"""Patches along a side. Attention sums over all tokens, so these must be fewer than TERMS_MAX."""
PATCH_MAX: Final = 64
DINOV2_GRID: Final = 8
"""The default. Twice as many patches along a side take four times the work."""
CLASS_TOKEN: Final = "embeddings.cls_token"
POSITIONS: Final = "embeddings.position_embeddings"
PROJECTION: Final = "embeddings.patch_embeddings.projection"
LAST_NORM: Final = "layernorm"
Colour = tuple[float, ...]
"""A value each for red, green and blue."""


class BlockNames(NamedTuple):
    """Of the parts of one layer."""

    first_norm: str
    heads: tuple[str, ...]
    """Queries, keys and values."""
    mix: str
    second_norm: str
    up: str
    down: str
    scales: tuple[str, ...]
    """LayerScale, after `mix` and after `down`. ViT has none."""


@dataclass(frozen=True, slots=True)
class ImageArchitecture:
    """Raises Invalid(`pretrained_unsupported`) for sizes that the exact pass does not cover."""

    model_type: str
    """`vit` or `dinov2`."""
    layers: int
    width: int
    inner: int
    heads: int
    epsilon: float
    patch: int
    """Pixels along the side of a patch."""
    grid: int
    """Patches along a side for which it has positions."""
    has_head_bias: bool = True
    """Whether queries, keys and values have a bias."""
    rescale: float = 1 / 255
    mean: Colour = (0.5,) * CHANNELS
    deviation: Colour = (0.5,) * CHANNELS
    """The model takes (v · rescale - mean) / deviation for the 8-bit value v."""

    def __post_init__(self) -> None:
        for name, value, lowest, highest in (
            ("number of layers", self.layers, 1, LAYERS_MAX),
            ("width", self.width, 1, TERMS_MAX),
            ("inner width", self.inner, 1, INNER_MAX),
            ("epsilon", self.epsilon, BOUND_MIN, 1),
            ("patch_size", self.patch, 1, PATCH_MAX),
            ("number of patches along a side", self.grid, 1, GRID_MAX),
            ("rescale_factor", self.rescale, 1 / WEIGHT_MAX, 1),
            *(("image_mean", mean, -255, 255) for mean in self.mean),
            *(("image_std", deviation, 1e-3, 255) for deviation in self.deviation),
        ):
            if not lowest <= value <= highest:
                raise unsupported(f"its {name} is {value}, but must be {lowest:g} to {highest:g}")
        if self.width % self.heads:
            raise unsupported(f"its {self.heads} heads do not divide its width of {self.width}")

    @property
    def is_dinov2(self) -> bool:
        return self.model_type == "dinov2"

    @property
    def oldest_arithmetic(self) -> int:
        """The first version of the exact pass that runs it."""
        return 1

    @property
    def parameters(self) -> int:
        return sum(map(prod, self.shapes().values()))

    @property
    def embedding_width(self) -> int:
        """The class token, and for DINOv2 also the mean of the patches."""
        return self.width * (1 + self.is_dinov2)

    @property
    def side_max(self) -> int:
        return min(SIDE_MAX // self.patch, GRID_MAX) * self.patch

    @property
    def default_side(self) -> int:
        """ViT has seen only one size in its training."""
        return min((DINOV2_GRID if self.is_dinov2 else self.grid) * self.patch, self.side_max)

    def check_side(self, side: int) -> None:
        """Raises Invalid(`side_unfit`)."""
        if side % self.patch or not 0 < side <= self.side_max:
            raise Invalid(
                "side_unfit",
                f"this model takes a side that is a multiple of {self.patch} pixels, up to "
                f"{self.side_max}, such as {self.default_side}",
            )

    def work(self, side: int) -> int:
        """The multiplications for one image."""
        tokens = (side // self.patch) ** 2 + 1
        layer = 2 * self.width * (2 * self.width + self.inner + tokens)
        return tokens * self.layers * layer + side * side * CHANNELS * self.width

    def block_names(self, layer: int) -> BlockNames:
        at = f"encoder.layer.{layer}."
        heads = tuple(f"{at}attention.attention.{name}" for name in ("query", "key", "value"))
        if self.is_dinov2:
            names = "norm1", "norm2", "mlp.fc1", "mlp.fc2"
        else:
            names = "layernorm_before", "layernorm_after", "intermediate.dense", "output.dense"
        first, second, up, down = (at + name for name in names)
        scales = tuple(f"{at}layer_scale{n}.lambda1" for n in (1, 2) if self.is_dinov2)
        return BlockNames(first, heads, f"{at}attention.output.dense", second, up, down, scales)

    def shapes(self) -> dict[str, tuple[int, ...]]:
        """The tensors, by their names in the files of a `ViTModel` or a `Dinov2Model`."""
        width = self.width
        shapes: dict[str, tuple[int, ...]] = {
            CLASS_TOKEN: (1, 1, width),
            POSITIONS: (1, self.grid**2 + 1, width),
        }
        biased = {PROJECTION: (width, CHANNELS, self.patch, self.patch), LAST_NORM: (width,)}
        for names in map(self.block_names, range(self.layers)):
            biased |= dict.fromkeys((names.first_norm, names.second_norm), (width,))
            biased |= {names.mix: (width, width)}
            biased |= {names.up: (self.inner, width), names.down: (width, self.inner)}
            shapes |= dict.fromkeys(names.scales, (width,))
            shapes |= {f"{name}.weight": (width, width) for name in names.heads}
            shapes |= {f"{name}.bias": (width,) for name in names.heads if self.has_head_bias}
        shapes |= {f"{name}.weight": shape for name, shape in biased.items()}
        return shapes | {f"{name}.bias": shape[:1] for name, shape in biased.items()}
