"""Reads one image as a person sees it: upright, in RGB, and on white where it is transparent.

The first bytes choose the decoder, and no other of Pillow's ever runs. Colour profiles are ignored,
as they were when the pretrained models learned. No message names a path: the caller does.
"""

import os
import re
import struct
import warnings
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import Final

import numpy as np
from PIL import ExifTags, Image
from PIL.ImageFile import ImageFile
from PIL.JpegImagePlugin import JpegImageFile
from PIL.PngImagePlugin import PngImageFile
from PIL.TiffImagePlugin import TILELENGTH, TILEWIDTH, TiffImageFile
from PIL.WebPImagePlugin import WebPImageFile

from compute.exact.pixels import Pixels, resize
from compute.images.depth import DeepImage, is_deep
from compute.images.folders import SIGNATURE_BYTES, format_of
from p2p_aios.documents import FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid

FILE_BYTES_MAX: Final = 256 << 20
PIXELS_MAX: Final = 80_000_000
EDGE_PIXELS_MAX: Final = 1 << 15
SEGMENTS_MAX: Final = 256
"""Of a progressive JPEG, after its header. Each scan passes over the whole image."""
PREVIEWS_MAX: Final = 16
"""Smaller copies of the image in a TIFF."""
DRAFT_FACTOR: Final = 4
"""A JPEG is decoded at 1/2, 1/4 or 1/8 of its size while it keeps so many times the side."""

_DECODERS: Final[dict[str, Callable[[BytesIO], ImageFile]]] = {
    "JPEG": JpegImageFile,
    "PNG": PngImageFile,
    "TIFF": TiffImageFile,
    "WebP": WebPImageFile,
}
_FAULTS: Final = (
    *(OSError, SyntaxError, ValueError, EOFError, LookupError, TypeError, ArithmeticError),
    *(AttributeError, AssertionError, RuntimeError, struct.error),
)
"""What Pillow raises for bytes that it does not expect."""
_MARKER: Final = re.compile(rb"\xff[^\x00\x01\xd0-\xd8\xff]")
_UPRIGHT: Final = {2: (0, 1), 3: (2, 0), 4: (2, 1), 5: (3, 1), 6: (3, 0), 7: (1, 1), 8: (1, 0)}
"""By EXIF orientation: quarter turns to the left, and whether to mirror after them."""


def read_image(
    source: Path | bytes,
    side: int,
    window: tuple[int, int] | None = None,
    on_clipped: Callable[[], None] = lambda: None,
) -> Pixels:
    """The whole image, resized: (side, side, 3).

    window: the values that become black and white, if the image has more than 8 bits.
    on_clipped: is called if the image has values outside the window.

    Raises Invalid: `image_damaged`, `image_unsupported`, `image_too_large`, `image_window_missing`.
    """
    data = source if isinstance(source, bytes) else read_image_file(source)
    form = _check_file(data, len(data))
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", module=r"PIL\.")  # about odd metadata
            return _decode(partial(_open, form, data), side, window, on_clipped)
    except (Image.DecompressionBombError, MemoryError):
        raise _too_large() from None
    except _FAULTS:
        why = f"this {form} file is damaged, cut off, or of a kind that cannot be decoded"
        raise Invalid("image_damaged", why) from None


def read_image_file(path: Path) -> bytes:
    """Raises as `read_image`, for what the size and the first bytes tell."""
    try:
        with open_regular(path) as file:
            _check_file(file.read(SIGNATURE_BYTES), size := os.fstat(file.fileno()).st_size)
            file.seek(0)
            return file.read(size)
    except FileMissing:
        raise Invalid("image_damaged", "there is no such file") from None
    except (FileUnreadable, OSError):
        raise Invalid("image_damaged", "this is no file that can be read") from None


def _check_file(start: bytes, size: int) -> str:
    if size > FILE_BYTES_MAX:
        raise Invalid("image_too_large", f"the file has more than {FILE_BYTES_MAX >> 20} MiB")
    if (form := format_of(start)) is None:
        why = "this is no JPEG, PNG, TIFF or WebP image" if size else "the file is empty"
        raise Invalid("image_damaged", why)
    if form not in _DECODERS:
        raise Invalid("image_unsupported", f"AIOS reads no {form}; save it as JPEG, PNG or TIFF")
    return form


def _open(form: str, data: bytes) -> ImageFile:
    """Reads only the header, and refuses what would take too much time or memory."""
    image = _DECODERS[form](file := BytesIO(data))
    if image.width * image.height > PIXELS_MAX or max(image.size) > EDGE_PIXELS_MAX:
        raise _too_large(f" {image.width:,} × {image.height:,}")
    if isinstance(image, JpegImageFile):
        _check_scans(data, file.tell())
    elif isinstance(image, TiffImageFile):
        _check_pages(TiffImageFile(BytesIO(data)))
    elif getattr(image, "is_animated", False):
        raise Invalid("image_unsupported", "this is an animation; save one frame of it")
    return image


def _check_scans(data: bytes, place: int) -> None:
    for _ in range(SEGMENTS_MAX):
        marker = _MARKER.search(data, place)
        if marker is None or marker[0] == b"\xff\xd9":
            return
        place = marker.end() + int.from_bytes(data[marker.end() : marker.end() + 2])
    raise Invalid("image_too_large", f"this JPEG has more than {SEGMENTS_MAX} scans and tables")


def _check_pages(image: TiffImageFile) -> None:
    """The first page must be the image, and all others its previews."""
    if int(image.tag_v2.get(TILEWIDTH, 1)) * int(image.tag_v2.get(TILELENGTH, 1)) > PIXELS_MAX:
        raise _too_large()
    for page in range(PREVIEWS_MAX + 2):
        try:
            image.seek(page)
        except EOFError:
            return
        if bool(image.tag_v2.get(ExifTags.Base.NewSubfileType, 0) & 1) != bool(page):
            break
    why = "has several pages, or is a camera's raw file; save each image as a file of its own"
    raise Invalid("image_unsupported", f"this TIFF {why}")


def _decode(
    opened: Callable[[], ImageFile],
    side: int,
    window: tuple[int, int] | None,
    on_clipped: Callable[[], None],
) -> Pixels:
    image, deep = opened(), None
    if is_deep(image):
        if window is None:
            raise Invalid(
                "image_window_missing",
                "this image has more than 8 bits a value, so its model must be trained with "
                "--window LOW,HIGH: the values for black and white, such as 0,4095",
                needs_window=True,
            )
        deep = DeepImage(opened, window)
        image = deep.image
    image.draft(None, (DRAFT_FACTOR * side, DRAFT_FACTOR * side))
    image.load()
    crop, (width, height) = (deep or image).crop, image.size
    pixels = resize(lambda a, b: _on_white(crop((a, 0, b, height))), height, width, side)
    if deep and deep.is_clipped:
        on_clipped()
    turns, is_mirrored = 0, 0
    with suppress(*_FAULTS):  # Viewers, too, show an image whose EXIF is damaged.
        turns, is_mirrored = _UPRIGHT[image.getexif()[ExifTags.Base.Orientation]]
    pixels = np.rot90(pixels, turns)[:, :: -1 if is_mirrored else 1]
    return np.ascontiguousarray(np.broadcast_to(pixels, (side, side, 3)))


def _on_white(strip: Image.Image) -> Pixels:
    """(height, width, 3), or one channel for grey."""
    if strip.has_transparency_data:
        white = Image.new("RGBA", strip.size, "white")
        strip = Image.alpha_composite(white, strip.convert("RGBA"))
    return np.atleast_3d(np.asarray(strip.convert("L" if strip.mode in ("1", "L") else "RGB")))


def _too_large(size: str = " too many") -> Invalid:
    most = f"at most {PIXELS_MAX // 10**6} million are read, and {EDGE_PIXELS_MAX:,} along an edge"
    return Invalid("image_too_large", f"the image has{size} pixels; {most}")
