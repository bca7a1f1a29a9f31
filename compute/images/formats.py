"""Which formats are read, how their files begin, and the limits that hold for all."""

import re
from enum import IntEnum
from functools import cache
from importlib.util import find_spec
from typing import Final

from p2p_aios.errors import Invalid

PIXELS_MAX: Final = 80_000_000
EDGE_PIXELS_MAX: Final = 1 << 15
SIGNATURE_BYTES: Final = 132
INSTALL_HEIC: Final = 'install AIOS with its extra `heic`: pip install ".[heic]" in its folder'

_SUFFIXES: Final = frozenset(
    {".jpg", ".jpeg", ".jpe", ".jfif", ".mpo", ".png", ".tif", ".tiff", ".webp"}
    | {".heic", ".heif", ".avif", ".gif", ".bmp", ".dcm"}
)
"""Some are listed only so that each such file is refused by name."""
_ALL_SUFFIXES: Final = (
    _SUFFIXES
    | {".ppm", ".pgm", ".pbm", ".pnm"}
    | {".jp2", ".jxl", ".exr", ".qoi", ".tga", ".pcx", ".sgi", ".dds"}
)
_SIGNATURES: Final = {
    "JPEG": rb"\xff\xd8\xff",
    "PNG": rb"\x89PNG\r\n\x1a\n",
    "WebP": rb"RIFF....WEBP",
    "DICOM": rb".{128}DICM",
    "TIFF": rb"II[*+]\0|MM\0[*+]",
    "HEIC": rb"....ftyp(hei|mif1)",
    "AVIF": rb"....ftypavi",
    "GIF": rb"GIF8[79]a",
    "BMP": rb"BM....\0\0\0\0",
}
"""A file that begins so is an image, whatever its name."""
_WEAK_SIGNATURES: Final = {
    "BMP": rb"BM.{12}[\x0c\x28\x34\x38\x40\x6c\x7c]\0\0\0",
    "PPM": rb"P[1-6]\s",
    "PAM or PFM": rb"P[7Ff]\s",
    "JPEG 2000": rb"\0\0\0\x0cjP  |\xff\x4f\xff\x51",
    "JPEG XL": rb"\0\0\0\x0cJXL |\xff\x0a",
    "JPEG XR": rb"II\xbc",
    "Photoshop file": rb"8BPS",
    "OpenEXR": rb"v/1\x01",
    "QOI": rb"qoif",
    "icon": rb"\0\0\x01\0",
    "FITS": rb"SIMPLE  =",
    "NIfTI": rb"\x5c\x01\0\0|\0\0\x01\x5c",
    "NumPy array": rb"\x93NUMPY",
    "PDF or PostScript": rb"%PDF|%!PS",
    "SVG": rb".*<svg",
    "compressed archive": rb"\x1f\x8b|PK\x03\x04",
    "video or raw file": rb"....ftyp|FUJIFILM|IIRO|IIU\0",
    "DDS": rb"DDS \x7c",
    "SGI": rb"\x01\xda[\0\x01][\x01\x02]",
    "PCX": rb"\x0a[\0\x02-\x05][\0\x01][\x01\x02\x04\x08]",
    "TGA": rb".(\0[\x02\x03\x0a\x0b]|\x01[\x01\x09]).{13}[\x01\x08\x0f\x10\x18\x20]",
}
"""They only tell the format of a file that the user, or its suffix, has called an image."""


class ReaderVersion(IntEnum):
    """The rules by which files become pixels. Batches and studies note theirs, so that neither a
    new release nor an extra changes their rows. Other pixels or codes need a new member."""

    FIRST = 1
    """Of release 0.13.0. It knows no BMP or PPM, and misreads planar and signed TIFFs."""
    WITHOUT_HEIC = 2
    WITH_HEIC = 3

    @property
    def suffixes(self) -> frozenset[str]:
        return _SUFFIXES if self is ReaderVersion.FIRST else _ALL_SUFFIXES


@cache
def installed_version() -> ReaderVersion:
    """The version that reads the most files on this machine."""
    return ReaderVersion.WITH_HEIC if find_spec("pillow_heif") else ReaderVersion.WITHOUT_HEIC


def format_of(start: bytes, *, is_called_image: bool = False) -> str | None:
    """The format that the first bytes of a file show."""
    marks = [*_SIGNATURES.items(), *(_WEAK_SIGNATURES.items() if is_called_image else ())]
    start = start[:SIGNATURE_BYTES]
    return next((name for name, mark in marks if re.match(mark, start, re.S)), None)


def check_size(width: int, height: int) -> None:
    """Refuse what would take too much time or memory. Raises Invalid(`image_too_large`)."""
    if width * height > PIXELS_MAX or max(width, height) > EDGE_PIXELS_MAX:
        raise too_many_pixels(f"{width:,} × {height:,}")


def too_many_pixels(size: str = "too many") -> Invalid:
    most = f"at most {PIXELS_MAX // 10**6} million are read, and {EDGE_PIXELS_MAX:,} along an edge"
    return Invalid("image_too_large", f"the image has {size} pixels; {most}")


def unsupported_image(kind: str) -> Invalid:
    return Invalid("image_unsupported", f"AIOS reads no {kind}; save it as a usual JPEG or PNG")
