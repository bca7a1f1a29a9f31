"""Images as arrays of the values in their files, for those that no mode of Pillow can hold."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt
from PIL import Image
from PIL.ImageFile import ImageFile

from compute.exact.pixels import Pixels
from compute.images.depth import ValueWindow


@dataclass(frozen=True, slots=True, eq=False)
class SampleImage:
    bands: Sequence[npt.NDArray[Any]]
    """Grey, or red, green and blue: each (height, width)."""
    alpha: npt.NDArray[Any] | None = None
    is_premultiplied: bool = False
    is_negative: bool = False
    orientation: int = 1
    """As in EXIF."""

    def crop(self, start: int, end: int, window: ValueWindow) -> Image.Image:
        """These columns with 8 bits. Raises as `ValueWindow.apply`."""
        levels = [_to_levels(band[:, start:end], window) for band in self.bands]
        levels = [~band for band in levels] if self.is_negative else levels
        mode = "L" if len(levels) == 1 else "RGB"
        if self.alpha is None:
            return Image.merge(mode, [*map(Image.fromarray, levels)])
        opaque = 1 if self.alpha.dtype.kind == "f" else np.iinfo(self.alpha.dtype).max
        alpha = ValueWindow((0, opaque)).apply(self.alpha[:, start:end])
        stored = mode + ("a" if self.is_premultiplied else "A")
        return Image.merge(stored, [*map(Image.fromarray, (*levels, alpha))]).convert(f"{mode}A")


def read_netpbm(header: ImageFile, data: bytes) -> SampleImage:
    """Read a PGM or PPM. Pillow would stretch deep values, so that no window fits them."""
    (tile,), shape = header.tile, (header.height, header.width, len(header.getbands()))
    usual = 65535 if header.mode == "I" else 255
    white = tile.args[-1] if isinstance(tile.args, tuple) else usual
    count, kind = int(np.prod(shape)), np.dtype(">u2" if white > 255 else "u1")
    if data.startswith((b"P2", b"P3")):
        text = re.sub(rb"#[^\r\n]*", b" ", data[tile.offset :]).strip()
        values: npt.NDArray[Any] = np.fromstring(text, np.int32, sep=" ")[:count]
    else:
        values = np.frombuffer(data, kind, count, tile.offset)
    if values.min() < 0 or values.max() > white:
        raise ValueError("a value is beyond the range that the header names")
    if white < 255:
        values = ValueWindow((0, white)).apply(np.arange(white + 1))[values]
    return SampleImage([*values.astype(kind, copy=False).reshape(shape).transpose(2, 0, 1)])


def _to_levels(values: npt.NDArray[Any], window: ValueWindow) -> Pixels:
    if values.itemsize > 1:
        return window.apply(values)
    # Of signed bytes, -128 is black.
    return values.view(np.uint8) ^ np.uint8(0x80) if values.dtype.kind == "i" else values
