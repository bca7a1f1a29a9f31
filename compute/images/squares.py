"""The shaping of images for an agent, whose questions hold squares. Hub and callers exchange it."""

from dataclasses import astuple, dataclass
from typing import Any, Final

from compute.images.shaping import ImageShaping
from p2p_aios.errors import Invalid

SIDE_MAX: Final = 627
"""In base64, so many pixels still fit a question."""
_LENGTH_MAX: Final = 1 << 16
_FILTERS: Final = range(6)


@dataclass(frozen=True, slots=True)
class ShapedSquare:
    """Making it raises Invalid(`image_unsupported`)."""

    shaping: ImageShaping

    def __post_init__(self) -> None:
        height, width = self.shaping.crop or self.shaping.size or (0, 0)
        if not 0 < height == width <= SIDE_MAX:
            raise Invalid(
                "image_unsupported",
                f"an agent takes only images that become squares of up to {SIDE_MAX} pixels; set "
                "such a `size` in preprocessor_config.json, or use `aios model predict`",
            )

    @property
    def side(self) -> int:
        return (self.shaping.crop or self.shaping.size or (0,))[0]

    def to_json(self) -> dict[str, Any]:
        """It has no `window`, so older callers refuse it, and do not resize in their own way."""
        return {"side": self.side, "shaping": astuple(self.shaping)}


def read_square(described: Any) -> ShapedSquare | None:
    """Read what a stranger's `to_json` has given. None if it is no such thing. Raises Invalid."""
    match described:
        case {
            "shaping": [
                int(resample),
                None | [_, _] as size,
                shortest,
                longest,
                None | [_, _] as crop,
            ]
        }:
            lengths = [*(size or ()), *(crop or ()), *(n for n in (shortest, longest) if n != 0)]
            if resample in _FILTERS and all(
                type(n) is int and 0 < n < _LENGTH_MAX for n in lengths
            ):
                size, crop = (pair and tuple(pair) for pair in (size, crop))
                return ShapedSquare(ImageShaping(resample, size, shortest, longest, crop))
    return None
