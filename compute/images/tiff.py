"""Reads the TIFFs that Pillow misreads or refuses: planar, signed, and floats of any width.

Pillow still parses the tags and decompresses. It is given each plane as a grey image of bytes, and
NumPy makes samples of these. A damaged file raises what Pillow would raise.
"""

import struct
from collections.abc import Iterable, Iterator
from io import BytesIO
from typing import Any, Final

import numpy as np
import numpy.typing as npt
from PIL.ExifTags import Base as Tag
from PIL.TiffImagePlugin import ImageFileDirectory_v2, TiffImageFile

from compute.images.formats import PIXELS_MAX, check_size, too_many_pixels, unsupported_image
from compute.images.samples import SampleImage
from p2p_aios.errors import Invalid

PREVIEWS_MAX: Final = 16
"""Smaller copies of the image."""
PLANE_BYTES_MAX: Final = 160 << 20
TILES_MAX: Final = 1 << 18

_UNCOMPRESSED: Final = 1
_PREDICTING: Final = (5, 8, 32946, 34925, 50000)
"""The compressions that may have a predictor: LZW, Deflate (twice), LZMA and Zstandard."""
_OF_BYTES: Final = (_UNCOMPRESSED, 32773, *_PREDICTING)
"""Those that know nothing of pixels, with PackBits."""
_FAX_OR_JPEG: Final = (2, 3, 4, 7)
_WHITE_IS_ZERO, _BLACK_IS_ZERO, _RGB, _CMYK, _YCBCR = 0, 1, 2, 5, 6
_PREMULTIPLIED, _STRAIGHT = 1, 2
_HORIZONTAL, _FLOATING = 2, 3
_SAMPLE_TYPES: Final = {
    (sample_format, bits): f"{kind}{bits // 8}"
    for sample_format, kind in enumerate("uif", 1)
    for bits in (8, 16, 32, 64)
    if (kind, bits) != ("f", 8)
}


def check_pages(pages: Iterable[Any]) -> None:
    """Demand that the first page is the image, and all others its previews. pages: their tags."""
    for number, tags in enumerate(pages):
        tile_pixels = int(tags.get(Tag.TileWidth, 1)) * int(tags.get(Tag.TileLength, 1))
        if not number and tile_pixels > PIXELS_MAX:
            raise too_many_pixels()
        if number > PREVIEWS_MAX or bool(tags.get(Tag.NewSubfileType, 0) & 1) != bool(number):
            why = "has several pages, or is a camera's raw file"
            how = "save each image as a file of its own"
            raise Invalid("image_unsupported", f"this TIFF {why}; {how}")


class TiffLayout:
    """How the first page of a file stores its samples."""

    def __init__(self, data: bytes) -> None:
        if data.startswith(b"MM\0+"):
            raise unsupported_image("big-endian BigTIFF")
        self._data, self._order = data, "<" if data.startswith(b"II") else ">"
        self._tags = tags = next(_read_pages(data))
        self._width, self._height = int(tags[Tag.ImageWidth]), int(tags[Tag.ImageLength])
        self._compression = tags.get(Tag.Compression, _UNCOMPRESSED)
        self._photometric = tags.get(Tag.PhotometricInterpretation, _WHITE_IS_ZERO)
        self._samples = int(tags.get(Tag.SamplesPerPixel, 1))
        self._is_planar = tags.get(Tag.PlanarConfiguration) == 2 and self._samples > 1
        self._bits = {*tags.get(Tag.BitsPerSample, (1,))}
        self._type = _SAMPLE_TYPES.get((*{*tags.get(Tag.SampleFormat, (1,))}, *self._bits))
        extras = tags.get(Tag.ExtraSamples, ())
        self._is_premultiplied = _PREMULTIPLIED in extras
        self._alphas = [
            band
            for band, meaning in enumerate(extras, self._samples - len(extras))
            if meaning in (_PREMULTIPLIED, _STRAIGHT)
        ]
        self._colours = 3 if self._photometric == _RGB else self._samples - len(self._alphas)

    @property
    def is_misread(self) -> bool:
        """Whether Pillow would give wrong pixels, or fail although it accepts the header."""
        is_grey = self._photometric in (_WHITE_IS_ZERO, _BLACK_IS_ZERO)
        if self._type == "i1" or (is_grey and (self._colours > 1 or self._is_premultiplied)):
            return True
        if self._compression != _UNCOMPRESSED:
            return self._is_planar and self._name_obstacle() is None
        is_subsampled = self._tags.get(Tag.YCbCrSubSampling, (1, 1)) != (1, 1)
        if self._photometric == _YCBCR and is_subsampled:
            return True
        return self._is_planar and self._photometric != _CMYK

    @property
    def has_usual_compression(self) -> bool:
        """Whether a failure to decompress means damage, and not a codec that libtiff lacks."""
        is_shallow = max(self._bits) <= 8
        return self._compression in _OF_BYTES or (self._compression in _FAX_OR_JPEG and is_shallow)

    def for_pillow(self) -> bytes:
        """The file, but a single band is not called planar: Pillow would then forget its type."""
        data, start = self._data, self._tags.offset
        if self._samples > 1 or self._tags.get(Tag.PlanarConfiguration) != 2:
            return data
        entry = struct.Struct(self._order + ("HHQH" if data.startswith(b"II+") else "HHIH"))
        planar, chunky = (entry.pack(Tag.PlanarConfiguration, 3, 1, value) for value in (2, 1))
        return data[:start] + data[start:].replace(planar, chunky, 1)

    def read(self) -> SampleImage:
        """Decode the samples. Three bands count as red, green and blue, also if tagged as grey.

        Raises Invalid: `image_unsupported`, `image_too_large`.
        """
        check_size(self._width, self._height)
        segments = self._list_segments()
        check_pages(_read_pages(self._data))
        if obstacle := self._name_obstacle():
            raise unsupported_image(f"TIFF with {obstacle}")
        if not all(size for _, size in segments):
            raise unsupported_image("sparse TIFF")
        colours = [band for band in range(self._samples) if band not in self._alphas]
        wanted = [*(colours[place] for place in range(self._colours)), *self._alphas[:1]]
        if self._is_planar:
            count = len(segments) // self._samples
            planes = (segments[band * count : (band + 1) * count] for band in wanted)
            bands = [self._read_plane(plane, 1)[:, :, 0] for plane in planes]
        else:
            whole = self._read_plane(segments, self._samples)
            bands = [whole[:, :, band] for band in wanted]
        return SampleImage(
            bands[: self._colours],
            alpha=bands[-1] if self._alphas else None,
            is_premultiplied=self._is_premultiplied,
            is_negative=self._photometric == _WHITE_IS_ZERO,
            orientation=self._tags.get(Tag.Orientation, 1),
        )

    def _name_obstacle(self) -> str | None:
        if self._photometric not in (_WHITE_IS_ZERO, _BLACK_IS_ZERO, _RGB):
            return "this layout of colours"
        if self._colours not in (1, 3) or self._samples > 0xFFFF:
            return f"{self._samples:,} bands"
        if self._type is None or self._tags.get(Tag.FillOrder, 1) != 1:
            return "this type of samples"
        if self._compression not in _OF_BYTES or self._tags.get(Tag.Predictor, 1) > _FLOATING:
            return "this compression"
        if self._is_premultiplied and self._type != "u1":
            return "premultiplied alpha of more than 8 bits"
        return None

    def _list_segments(self) -> list[tuple[int, int]]:
        """The offset and size of each strip or tile."""
        offsets = self._tags.get(Tag.TileOffsets) or self._tags[Tag.StripOffsets]
        sizes = self._tags.get(Tag.TileByteCounts) or self._tags[Tag.StripByteCounts]
        if len(offsets) > TILES_MAX:
            raise Invalid("image_too_large", f"this TIFF has more than {TILES_MAX:,} tiles")
        segments = [*zip(offsets, sizes, strict=True)]
        if max(map(sum, segments)) > len(self._data):
            raise EOFError("the file is cut off")
        return segments

    def _read_plane(self, segments: list[tuple[int, int]], samples: int) -> npt.NDArray[Any]:
        """(height, width, samples). Tiles are decompressed one below the other, as strips are."""
        tags, kind = self._tags, np.dtype(f"{self._order}{self._type}")
        is_tiled = Tag.TileWidth in tags
        width = tags.get(Tag.TileWidth, self._width)
        length = tags[Tag.TileLength] if is_tiled else tags.get(Tag.RowsPerStrip, self._height)
        across, down = -(-self._width // width), -(-self._height // length)
        if len(segments) != across * down:
            raise ValueError("strips or tiles are missing")
        rows = len(segments) * length if is_tiled else self._height
        row_bytes = width * samples * kind.itemsize
        if rows * row_bytes > PLANE_BYTES_MAX:
            why = f"a plane of this TIFF has more than {PLANE_BYTES_MAX >> 20} MiB of samples"
            raise Invalid("image_too_large", why)
        stored = self._decompress(segments, row_bytes, rows, min(length, rows))
        predictor = tags.get(Tag.Predictor) if self._compression in _PREDICTING else None
        values = _undo_predictor(stored, predictor, kind, samples)
        if is_tiled:
            tiles = values.reshape(down, across, length, width, samples)
            values = tiles.swapaxes(1, 2).reshape(down * length, across * width, samples)
        return values[: self._height, : self._width]

    def _decompress(
        self, segments: list[tuple[int, int]], row_bytes: int, rows: int, strip_rows: int
    ) -> npt.NDArray[np.uint8]:
        """Give the file a new directory, by which the segments are the strips of a grey image."""
        offsets, sizes = zip(*segments, strict=True)
        end, count = len(self._data), len(segments)
        lists = struct.pack(f"<{2 * count}I", *offsets, *sizes)
        fields = (
            (Tag.ImageWidth, 1, row_bytes),
            (Tag.ImageLength, 1, rows),
            (Tag.BitsPerSample, 1, 8),
            (Tag.Compression, 1, self._compression),
            (Tag.PhotometricInterpretation, 1, _BLACK_IS_ZERO),
            (Tag.StripOffsets, count, end if count > 1 else offsets[0]),
            (Tag.RowsPerStrip, 1, strip_rows),
            (Tag.StripByteCounts, count, end + 4 * count if count > 1 else sizes[0]),
        )
        header = struct.pack("<2sHI", b"II", 42, end + len(lists))
        entries = [struct.pack("<HHII", tag, 4, *rest) for tag, *rest in fields]
        directory = [struct.pack("<H", len(entries)), *entries, bytes(4)]
        file = b"".join([header, memoryview(self._data)[len(header) :], lists, *directory])
        return np.asarray(TiffImageFile(BytesIO(file)))


def _read_pages(data: bytes) -> Iterator[Any]:
    """The tags of each page, also of those whose pixels Pillow cannot read."""
    header, file = data[: 16 if data.startswith(b"II+") else 8], BytesIO(data)
    place, seen = ImageFileDirectory_v2(header).next, {0}
    if not place:
        raise EOFError("there is no page")
    while place not in seen:
        seen.add(file.seek(place))
        tags = ImageFileDirectory_v2(header)
        tags.load(file)
        yield tags
        place = tags.next


def _undo_predictor(
    stored: npt.NDArray[np.uint8], predictor: int | None, kind: np.dtype[Any], samples: int
) -> npt.NDArray[Any]:
    """From (rows, bytes) to (rows, width, samples)."""
    shape = len(stored), -1, samples
    if predictor == _HORIZONTAL:  # Each sample is stored as its difference from the one before.
        unsigned = np.dtype(f"u{kind.itemsize}")
        steps = stored.view(unsigned.newbyteorder(kind.byteorder)).reshape(shape)
        return steps.cumsum(axis=1, dtype=unsigned).view(kind.newbyteorder("="))
    if predictor == _FLOATING:  # The same for bytes, of which a row has all the highest first.
        summed = stored.reshape(shape).cumsum(axis=1, dtype=np.uint8)
        by_sample = summed.reshape(len(stored), kind.itemsize, -1).swapaxes(1, 2).copy()
        return by_sample.view(kind.newbyteorder(">")).reshape(shape)
    return stored.view(kind).reshape(shape)
