"""TIFFs as scientific programs save them. tifffile and libtiff write the inputs."""

from contextlib import suppress
from io import BytesIO
from itertools import product

import numpy as np
import pytest
import tifffile

from compute.images.decoding import read_image
from compute.images.tiff import TiffLayout
from p2p_aios.errors import Invalid
from tests.compute.images.pictures import noise, saved, tiff

PHOTO = noise(24, 40, 3)
PACKINGS = (
    {},
    {"rowsperstrip": 7},
    {"tile": (16, 32)},
    {"compression": "zlib", "rowsperstrip": 7},
    {"compression": "zlib", "tile": (16, 16), "predictor": True},
)


def written(values, planar="separate", photometric="minisblack", **options):
    if values.ndim == 3:
        values = np.moveaxis(values, 2, 0) if planar == "separate" else values
        options["planarconfig"] = planar
    if values.dtype.kind == "f" or values.itemsize == 8:
        options.pop("predictor", None)  # tifffile alone cannot write it
    tifffile.imwrite(file := BytesIO(), values, photometric=photometric, **options)
    return file.getvalue()


def shows(data, image, window=None):
    return (read_image(data, 24, window, pytest.fail) == read_image(saved(image), 24)).all()


@pytest.mark.parametrize("kind", ["u1", "i1", "u2", "i2", "u4", "i4", "i8", "f2", "f4", "f8"])
def test_each_layout_gives_the_pixels_of_a_png(kind):
    low, step = (0 if "u" in kind else -128), (1 if "1" in kind else 7)
    values, window = (step * PHOTO.astype(int) + low).astype(kind), (low, low + 255 * step)
    for order, packing in product("<>", PACKINGS):
        assert shows(written(values[:, :, 0], byteorder=order, **packing), PHOTO[:, :, 0], window)
        for layout in product(("separate", "contig"), ("minisblack", "rgb")):
            data = written(values, *layout, byteorder=order, **packing)
            assert shows(data, PHOTO, window), (order, packing, layout)


def test_floats_with_lzw_and_their_predictor_need_a_window():
    grey = PHOTO[:, :, 0]
    data = saved(grey.astype("f4") / 255, "TIFF", compression="tiff_lzw", tiffinfo={317: 3})
    assert (TiffLayout(data).read().bands[0] == grey.astype("f4") / 255).all()
    with pytest.raises(Invalid, match="image_window_missing"):
        read_image(written(PHOTO / 255), 8)


def test_planes_keep_alpha_orientation_and_inversion():
    for clear, colours in ((noise(24, 40, 4), "rgb"), (noise(24, 40, 2), "minisblack")):
        assert shows(written(clear, photometric=colours, extrasamples=[2]), clear)
    dark = np.full((4, 4, 2), (10, 51), "u1")
    assert (read_image(written(dark, "contig", extrasamples=[1]), 4) == 214).all()
    assert shows(written(PHOTO, bigtiff=True, extratags=[(274, 3, 1, 6)]), np.rot90(PHOTO, 3))
    assert shows(tiff(~PHOTO[:, :, :1], tags={262: 0, 284: 2}), PHOTO[:, :, 0])


def test_a_sound_file_that_is_no_picture_is_unsupported():
    files = [
        written(noise(8, 8, bands), planar, compression="zlib")
        for bands, planar in product((2, 4, 13), ("separate", "contig"))
    ]
    files += [written(noise(8, 8, dtype="c8")), written(noise(2, 2, 8, 8, dtype="f8"))]
    for data in files:
        with pytest.raises(Invalid, match="image_unsupported"):
            read_image(data, 8, (0, 1))


@pytest.mark.parametrize("packing", PACKINGS[1::3])
def test_cut_planes_are_damaged_and_no_changed_byte_crashes(packing):
    data = written(PHOTO.astype("i2"), **packing)
    for end in range(4, len(data), 97):
        with pytest.raises(Invalid, match="image_damaged"):
            read_image(data[:end], 4, (0, 255))
    for place, change in product(range(240), (1, 0x88)):
        changed = data[:place] + bytes([data[place] ^ change]) + data[place + 1 :]
        with suppress(Invalid):
            assert read_image(changed, 4, (0, 255)).shape == (4, 4, 3)
