"""Images with more than 8 bits a value. Pillow would clip them, or drop their low bytes."""

import sys
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
import numpy.typing as npt
from PIL import Image
from PIL.ImageFile import ImageFile
from PIL.TiffImagePlugin import (
    BITSPERSAMPLE,
    PHOTOMETRIC_INTERPRETATION,
    PLANAR_CONFIGURATION,
    SAMPLEFORMAT,
)

from compute.exact.pixels import Pixels
from p2p_aios.errors import Invalid

_OTHER_ORDER: Final = {"B": "L", "L": "B", "N": "B" if sys.byteorder == "little" else "L"}
_NATIVE: Final = {"F;32BF": "F;32NF", "I;32BS": "I;32NS", "I;16BS": "I;16NS"}
"""libtiff gives values in the machine's order, which Pillow would swap once more."""


def is_deep(image: ImageFile) -> bool:
    """Ask before it is loaded."""
    bits = max(_tags(image).get(BITSPERSAMPLE, (8,)))
    return bits > 8 or (image.format == "PNG" and ";16" in _layout(image))


@dataclass(slots=True)
class ValueWindow:
    """Maps the values from LOW to HIGH to 0 to 255, and notes whether any lay outside."""

    ends: tuple[int, int] | None
    is_clipped: bool = False

    def require(self) -> tuple[int, int]:
        """LOW and HIGH. Raises Invalid(`image_window_missing`)."""
        if self.ends is None:
            raise Invalid(
                "image_window_missing",
                "this image has more than 8 bits a value, so its model must be trained with "
                "--window LOW,HIGH: the values for black and white, such as 0,4095",
                needs_window=True,
            )
        return self.ends

    def apply(self, values: npt.NDArray[Any]) -> Pixels:
        low, high = self.require()
        inside = np.clip(np.nan_to_num(values.astype(np.float64), nan=low), low, high)
        self.is_clipped |= bool((inside != values).any())
        levels: Pixels = np.floor((inside - low) * 255 / (high - low) + 0.5).astype(np.uint8)
        return levels


class DeepImage:
    """Shows an image of Pillow through a window. Alpha keeps its own range."""

    def __init__(self, opened: Callable[[], ImageFile], window: ValueWindow) -> None:
        """Raises Invalid: `image_window_missing`, `image_unsupported`."""
        window.require()
        self._windowed, self.image = window.apply, opened()
        tags, layout = _tags(self.image), _layout(self.image)
        self._is_negative = tags.get(PHOTOMETRIC_INTERPRETATION) == 0
        self._is_unsigned = self.image.mode == "I" and tags.get(SAMPLEFORMAT, (1,))[0] == 1
        self._low_bytes: Image.Image | None = None
        if len(self.image.getbands()) == 1:
            if self.image.tile[0].codec_name == "libtiff":
                _set_layout(self.image, _NATIVE.get(layout, layout))
        elif tags.get(PLANAR_CONFIGURATION) == 2 or layout.startswith(("CMYK", "RGBa")):
            why = "AIOS reads 16-bit colours only as RGB, and not premultiplied"
            raise Invalid("image_unsupported", why)
        elif layout == "LA;16B":  # Pillow has no other order for it, but its bytes are four, too.
            _, grey, _, alpha = _set_layout(opened(), "RGBA").split()
            self._low_bytes = Image.merge("RGBA", (grey, grey, grey, alpha))
        else:
            self._low_bytes = _set_layout(opened(), layout[:-1] + _OTHER_ORDER[layout[-1]])

    def crop(self, box: tuple[int, int, int, int]) -> Image.Image:
        values = np.asarray(self.image.crop(box))
        if self._low_bytes is None:
            grey = self._windowed(values.view(np.uint32) if self._is_unsigned else values)
            return Image.fromarray(~grey if self._is_negative else grey)
        whole = values.astype(np.uint16) << 8 | np.asarray(self._low_bytes.crop(box))
        return Image.fromarray(np.dstack([self._windowed(whole[:, :, :3]), values[:, :, 3:]]))


def _tags(image: ImageFile) -> Any:
    return getattr(image, "tag_v2", {})


def _layout(image: ImageFile) -> str:
    """Pillow's "raw mode": how the file stores a pixel."""
    args: Any = image.tile[0].args
    return args if isinstance(args, str) else str(args[0])


def _set_layout(image: ImageFile, layout: str) -> ImageFile:
    image.tile = [
        tile._replace(args=(layout, *tile.args[1:]) if isinstance(tile.args, tuple) else layout)
        for tile in image.tile
    ]
    return image
