"""Resizes and crops an image as the image processors of transformers do, with Pillow's filters."""

from dataclasses import dataclass
from typing import ClassVar

import numpy as np

from compute.exact.pixels import Pixels, resize
from compute.images.formats import check_size


@dataclass(frozen=True, slots=True)
class ImageShaping:
    """Sizes are height and width."""

    resample: int
    """A filter of Pillow."""
    size: tuple[int, int] | None = None
    shortest: int = 0
    """In place of `size`: the shorter edge gets this length, and the proportions stay."""
    longest: int = 0
    """If the longer edge would pass this, the image becomes smaller."""
    crop: tuple[int, int] | None = None
    """Around the centre, after resizing. What the image lacks is black."""

    name: ClassVar[str] = "image"
    """Of the column with the paths."""

    def apply(self, pixels: Pixels) -> Pixels:
        """Shape an image in RGB. Raises Invalid(`image_too_large`)."""
        from PIL import Image  # Models of tables start sooner without it.

        height, width = self.size or self._scale(*pixels.shape[:2])
        check_size(width, height)
        image = Image.fromarray(pixels).resize((width, height), self.resample)
        if self.crop:
            top, left = (height - self.crop[0]) // 2, (width - self.crop[1]) // 2
            image = image.crop((left, top, left + self.crop[1], top + self.crop[0]))
        return np.asarray(image)

    def _scale(self, height: int, width: int) -> tuple[int, int]:
        short, long = sorted((height, width))
        wanted: float = self.shortest or short
        if self.longest and long / short * wanted > self.longest:
            wanted = self.longest * short / long
        if round(wanted) != short:
            short, long = max(1, round(wanted)), int(wanted * long / short)
        return (short, long) if height <= width else (long, short)


@dataclass(frozen=True, slots=True, kw_only=True)
class ResizedCrop(ImageShaping):
    """The part of an image that a model's processor keeps, at the side that a job states."""

    side: int

    def apply(self, pixels: Pixels) -> Pixels:
        kept = super().apply(pixels)
        height, width, _ = kept.shape
        return resize(lambda start, stop: kept[:, start:stop], height, width, self.side)
