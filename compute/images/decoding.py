"""Reads one image as a person sees it: upright, in RGB, and on white where it is transparent.

The first bytes choose the decoder, and no other of Pillow's ever runs. Colour profiles are ignored,
as they were when the pretrained models learned. No message names a path: the caller does.
"""

import os
import re
import struct
import warnings
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from io import BytesIO
from itertools import count
from pathlib import Path
from typing import Any, Final

import numpy as np
from PIL import ExifTags, Image
from PIL.BmpImagePlugin import BmpImageFile
from PIL.ImageFile import ImageFile
from PIL.JpegImagePlugin import JpegImageFile
from PIL.PngImagePlugin import PngImageFile
from PIL.PpmImagePlugin import PpmImageFile
from PIL.TiffImagePlugin import TiffImageFile
from PIL.WebPImagePlugin import WebPImageFile

from compute.exact.pixels import Pixels, resize
from compute.images.depth import DeepImage, ValueWindow, is_deep
from compute.images.formats import (
    INSTALL_HEIC,
    SIGNATURE_BYTES,
    ReaderVersion,
    check_size,
    format_of,
    installed_version,
    too_many_pixels,
    unsupported_image,
)
from compute.images.samples import SampleImage, read_netpbm
from compute.images.tiff import TiffLayout, check_pages
from p2p_aios.documents import FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid, Unavailable

FILE_BYTES_MAX: Final = 256 << 20
SEGMENTS_MAX: Final = 256
"""Of a progressive JPEG, after its header. Each scan passes over the whole image."""
DRAFT_FACTOR: Final = 4
"""A JPEG is decoded at 1/2, 1/4 or 1/8 of its size while it keeps so many times the side."""

_DECODERS: Final[dict[str, Callable[[BytesIO], ImageFile]]] = {
    "JPEG": JpegImageFile,
    "PNG": PngImageFile,
    "TIFF": TiffImageFile,
    "WebP": WebPImageFile,
    "BMP": BmpImageFile,
    "PPM": PpmImageFile,
}
_FAULTS: Final = (
    *(OSError, SyntaxError, ValueError, EOFError, LookupError, TypeError, ArithmeticError),
    *(AttributeError, AssertionError, RuntimeError, struct.error),
)
"""What Pillow raises for bytes that it does not expect."""
_MARKER: Final = re.compile(rb"\xff[^\x00\x01\xd0-\xd8\xff]")
_FRAME_MARKERS: Final = {*range(0xC0, 0xD0), 0xF7} - {0xC4, 0xC8, 0xCC}
_USUAL_FRAMES: Final = (0xC0, 0xC1, 0xC2)
"""Baseline, extended and progressive JPEG."""
_PNG_NOTES: Final = (b"iCCP", b"tEXt", b"zTXt", b"iTXt")
_LACKS_FEATURE: Final = re.compile("unsupported|no decoding plugin", re.I)
"""Only by such words do the decoders of BMP and HEIC tell a rare kind from damage."""
_UPRIGHT: Final = {2: (0, 1), 3: (2, 0), 4: (2, 1), 5: (3, 1), 6: (3, 0), 7: (1, 1), 8: (1, 0)}
"""By EXIF orientation: quarter turns to the left, and whether to mirror after them."""


def read_image(
    source: Path | bytes,
    side: int | None,
    window: tuple[int, int] | None = None,
    on_clipped: Callable[[], None] = lambda: None,
    version: ReaderVersion | None = None,
) -> Pixels:
    """The whole image, resized: (side, side, 3). Without a side, it keeps its size.

    window: the values that become black and white, if the image has more than 8 bits.
    on_clipped: is called if the image has values outside the window.
    version: by default the newest that this machine has.

    Raises Invalid: `image_damaged`, `image_unsupported`, `image_too_large`, `image_window_missing`;
    Unavailable(`heic_missing`) if that version needs the extra for this file.
    """
    version, shown = version or installed_version(), ValueWindow(window)
    data = source if isinstance(source, bytes) else read_image_file(source, version)
    form, is_first = _check_file(data, len(data), version), version is ReaderVersion.FIRST
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", module=r"PIL\.")  # about odd metadata
            pixels = (_decode_by_pillow if is_first else _decode)(form, data, side, shown)
    except Image.DecompressionBombError, MemoryError:
        raise too_many_pixels() from None
    except _FAULTS as fault:
        if not is_first and _is_rare_kind(form, data, fault):
            raise unsupported_image(f"{form} of this kind") from None
        raise Invalid("image_damaged", f"this {form} file is damaged or cut off") from None
    if shown.is_clipped:
        on_clipped()
    return pixels


def read_image_file(path: Path, version: ReaderVersion | None = None) -> bytes:
    """Raises as `read_image`, for what the size and the first bytes tell."""
    try:
        with open_regular(path) as file:
            size = os.fstat(file.fileno()).st_size
            _check_file(file.read(SIGNATURE_BYTES), size, version or installed_version())
            file.seek(0)
            return file.read(size)
    except FileMissing:
        raise Invalid("image_damaged", "there is no such file") from None
    except FileUnreadable, OSError:
        raise Invalid("image_damaged", "this is no file that can be read") from None


def _check_file(start: bytes, size: int, version: ReaderVersion) -> str:
    if size > FILE_BYTES_MAX:
        raise Invalid("image_too_large", f"the file has more than {FILE_BYTES_MAX >> 20} MiB")
    is_first = version is ReaderVersion.FIRST
    if (form := format_of(start, is_called_image=not is_first)) is None:
        why = "this is no image in a format that AIOS knows" if size else "the file is empty"
        raise Invalid("image_damaged", why)
    if form == "HEIC":
        if version is not ReaderVersion.WITH_HEIC:
            raise Invalid("image_unsupported", f"to read HEIC, {INSTALL_HEIC}")
    elif form not in _DECODERS or (is_first and form == "BMP"):
        raise unsupported_image(form)
    return form


def _decode(form: str, data: bytes, side: int | None, window: ValueWindow) -> Pixels:
    if form == "TIFF":
        return _decode_tiff(TiffLayout(data), side, window)
    if form == "PPM" and (header := _open(form, data)).mode != "1":
        return _resize_samples(read_netpbm(header, data), side, window)
    if form == "PNG":
        with suppress(ValueError):  # Pillow limits the size of profiles and texts.
            return _decode_by_pillow(form, data, side, window)
        data = _without_notes(data)
    return _decode_by_pillow(form, data, side, window)


def _decode_tiff(layout: TiffLayout, side: int | None, window: ValueWindow) -> Pixels:
    data, suits_pillow = layout.for_pillow(), False
    if not layout.is_misread:
        with suppress(*_FAULTS):
            _open("TIFF", data)
            suits_pillow = True
    if not suits_pillow:
        return _resize_samples(layout.read(), side, window)
    try:
        return _decode_by_pillow("TIFF", data, side, window)
    except OSError:
        if layout.has_usual_compression:
            raise
        raise unsupported_image("TIFF with this compression") from None


def _decode_by_pillow(form: str, data: bytes, side: int | None, window: ValueWindow) -> Pixels:
    image, deep = _open(form, data), None
    if is_deep(image):
        deep = DeepImage(partial(_open, form, data), window)
        image = deep.image
    if form == "JPEG" and side:
        image.draft(None, (DRAFT_FACTOR * side, DRAFT_FACTOR * side))
    image.load()
    crop, (width, height) = (deep or image).crop, image.size
    pixels = _resize(lambda a, b: _on_white(crop((a, 0, b, height))), height, width, side)
    with suppress(*_FAULTS):  # Viewers, too, show an image whose EXIF is damaged.
        return _put_upright(pixels, image.getexif()[ExifTags.Base.Orientation])
    return _put_upright(pixels, 1)


def _resize_samples(image: SampleImage, side: int | None, window: ValueWindow) -> Pixels:
    height, width = image.bands[0].shape
    pixels = _resize(lambda a, b: _on_white(image.crop(a, b, window)), height, width, side)
    return _put_upright(pixels, image.orientation)


def _resize(
    columns: Callable[[int, int], Pixels], height: int, width: int, side: int | None
) -> Pixels:
    return resize(columns, height, width, side) if side else columns(0, width)


def _open(form: str, data: bytes) -> ImageFile:
    """Reads only the header, and refuses what would take too much time or memory."""
    file = BytesIO(data)
    image = _open_heic(file) if form == "HEIC" else _DECODERS[form](file)
    check_size(*image.size)
    if form == "JPEG":
        _check_scans(data, file.tell())
    elif form == "TIFF":
        check_pages(_open_pages(TiffImageFile(BytesIO(data))))
    elif form != "HEIC" and getattr(image, "is_animated", False):  # A HEIC names its main image.
        raise Invalid("image_unsupported", "this is an animation; save one frame of it")
    return image


def _open_heic(file: BytesIO) -> ImageFile:
    try:
        from pillow_heif import HeifImageFile
    except ImportError:
        raise Unavailable("heic_missing", f"this work has HEIC files; {INSTALL_HEIC}") from None
    return HeifImageFile(file)


def _open_pages(image: TiffImageFile) -> Iterator[Any]:
    with suppress(EOFError):
        for page in count():
            image.seek(page)
            yield image.tag_v2


def _find_markers(data: bytes, place: int) -> Iterator[int]:
    """The place of the code of each segment of a JPEG, for at most SEGMENTS_MAX."""
    for _ in range(SEGMENTS_MAX):
        marker = _MARKER.search(data, place)
        if marker is None or marker[0] == b"\xff\xd9":
            return
        yield marker.end() - 1
        place = marker.end() + int.from_bytes(data[marker.end() : marker.end() + 2])


def _check_scans(data: bytes, place: int) -> None:
    if len([*_find_markers(data, place)]) == SEGMENTS_MAX:
        raise Invalid("image_too_large", f"this JPEG has more than {SEGMENTS_MAX} scans and tables")


def _without_notes(png: bytes) -> bytes:
    kept, place = bytearray(png[:8]), 8
    while (name := png[place + 4 : place + 8]).isalpha():
        end = place + 12 + int.from_bytes(png[place : place + 4])
        if name not in _PNG_NOTES:
            kept += png[place:end]
        place = end
    return bytes(kept)


def _is_rare_kind(form: str, data: bytes, fault: Exception) -> bool:
    """Whether the decoder has failed because it lacks a feature that the file uses."""
    if form == "JPEG":
        for place in _find_markers(data, 0):
            if data[place] in _FRAME_MARKERS and place + 9 <= len(data):
                frame, _, bits, height, _, bands = struct.unpack_from(">BHBHHB", data, place)
                return not (frame in _USUAL_FRAMES and bits == 8 and height and bands in (1, 3, 4))
    if form == "PNG":
        return data[12:16] == b"CgBI"  # Apple's variant
    return form in ("BMP", "HEIC") and bool(_LACKS_FEATURE.search(str(fault)))


def _put_upright(pixels: Pixels, orientation: int) -> Pixels:
    turns, is_mirrored = _UPRIGHT.get(orientation, (0, 0))
    pixels = np.rot90(pixels, turns)[:, :: -1 if is_mirrored else 1]
    return np.ascontiguousarray(np.broadcast_to(pixels, (*pixels.shape[:2], 3)))


def _on_white(strip: Image.Image) -> Pixels:
    """(height, width, 3), or one channel for grey."""
    if strip.has_transparency_data:
        white = Image.new("RGBA", strip.size, "white")
        strip = Image.alpha_composite(white, strip.convert("RGBA"))
    return np.atleast_3d(np.asarray(strip.convert("L" if strip.mode in ("1", "L") else "RGB")))
