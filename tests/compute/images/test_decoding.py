"""Image files as cameras and scanners save them."""

import os
import tracemalloc
from fractions import Fraction
from hashlib import sha256
from io import BytesIO

import numpy as np
import pytest
from PIL import Image, ImageCms, ImageOps, PngImagePlugin

from compute.exact import pixels
from compute.images import decoding
from compute.images.decoding import read_image
from compute.images.folders import list_images
from compute.images.formats import ReaderVersion
from p2p_aios.errors import Invalid
from tests.compute.images.pictures import deep_png, heic, noise, png, saved, tiff

PHOTO = noise(24, 40, 3)
GREY = noise(8, 8)
ORIENTATION = 0x0112


def resized(image, side):
    return pixels.resize(lambda a, b: image[:, a:b], *image.shape[:2], side)


def refusal(source, window=None):
    with pytest.raises(Invalid) as caught:
        read_image(source, 8, window)
    return caught.value.code


def distance(first, second):
    return np.abs(np.asarray(first, int) - np.asarray(second, int)).max()


@pytest.mark.parametrize(("height", "width", "side"), [(1, 1, 3), (5, 9, 4), (3, 17, 7), (6, 6, 6)])
def test_the_resize_is_the_exact_mean_under_a_triangle(height, width, side):
    def weights(count):
        scale = Fraction(count, side)
        gaps = [[abs(old + Fraction(1, 2) - (new + Fraction(1, 2)) * scale) for old in range(count)]
                for new in range(side)]  # fmt: skip
        rows = np.array([[max(0, max(1, scale) - gap) for gap in row] for row in gaps])
        return rows / rows.sum(axis=1, keepdims=True)

    image = noise(height, width, 1)
    exact = weights(height) @ image[:, :, 0].astype(object) @ weights(width).T
    assert (resized(image, side)[:, :, 0] == (exact + Fraction(1, 2)) // 1).all()


def test_the_resize_is_within_a_level_of_pillow_and_has_one_hash(monkeypatch):
    image = (np.arange(301 * 517 * 3) ** 2 % 251).astype(np.uint8).reshape(301, 517, 3)
    whole = resized(image, 112)
    assert distance(whole, Image.fromarray(image).resize((112, 112), Image.BILINEAR)) <= 1
    assert sha256(whole.tobytes()).hexdigest()[:16] == "07365becf2cbdcbc"
    monkeypatch.setattr(pixels, "STRIP_PIXELS_MAX", 1000)
    assert (resized(image, 112) == whole).all()


def test_the_resize_of_a_large_image_copies_only_strips():
    image = np.broadcast_to(np.uint8(255), (4000, 6000, 1))
    tracemalloc.start()
    small = resized(image, 32)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert (small == 255).all()
    assert peak < 8 << 20


@pytest.mark.parametrize("form", ["PNG", "TIFF", "WEBP", "JPEG"])
@pytest.mark.parametrize("orientation", range(10))
def test_an_image_is_turned_as_its_exif_says(form, orientation):
    (exif := Image.Exif())[ORIENTATION] = orientation
    data = saved(PHOTO, form, exif=exif, lossless=True)
    upright = np.asarray(ImageOps.exif_transpose(Image.open(BytesIO(data))))
    assert (upright.shape[0] == 40) == (5 <= orientation <= 8)
    assert (read_image(data, 16) == resized(upright, 16)).all()


def test_damaged_exif_and_colour_profiles_change_nothing():
    profile = ImageCms.ImageCmsProfile(ImageCms.createProfile("LAB")).tobytes()
    plain = read_image(saved(PHOTO, "JPEG"), 16)
    for extra in ({"exif": b"Exif\0\0II*\0\x08\0\0\0\xff\xff"}, {"icc_profile": profile}):
        assert (read_image(saved(PHOTO, "JPEG", **extra), 16) == plain).all()


@pytest.mark.parametrize(
    ("mode", "form", "options"),
    [
        ("L", "JPEG", {}),
        ("CMYK", "JPEG", {}),  # as Adobe stores it: inverted
        ("RGB", "JPEG", {"progressive": True}),
        ("CMYK", "TIFF", {"compression": "tiff_lzw"}),
        ("YCbCr", "TIFF", {"compression": "jpeg"}),
        ("P", "PNG", {}),
        ("P", "TIFF", {}),
        ("RGB", "MPO", {"save_all": True, "append_images": [Image.new("RGB", (8, 8))]}),
    ],
)
def test_each_kind_of_colour_becomes_rgb(mode, form, options):
    colour = (90,) * 3 if mode == "L" else (204, 51, 102)
    data = saved(Image.new("RGB", (30, 20), colour).convert(mode), form, **options)
    assert distance(read_image(data, 8), np.full((8, 8, 3), colour)) <= 3


def test_a_fax_is_black_and_white():
    data = saved(GREY > 127, "TIFF", compression="group4")
    assert (read_image(data, 8) == 255 * (GREY > 127)[:, :, None]).all()


def test_what_is_transparent_is_white():
    black = Image.new("RGBA", (8, 8), (0, 0, 0, 51))
    for data in (saved(black), saved(black.convert("LA")), saved(black, "WEBP", lossless=True)):
        assert (read_image(data, 4) == 204).all()
    for mode in ("P", "L", "RGB"):
        data = saved(Image.new(mode, (8, 8)), transparency=(0, 0, 0) if mode == "RGB" else 0)
        assert (read_image(data, 4) == 255).all()


def test_a_large_jpeg_is_decoded_smaller_with_nearly_the_same_pixels():
    smooth = np.asarray(Image.fromarray(noise(6, 8, 3)).resize((1600, 1200), Image.BICUBIC))
    data = saved(smooth, "JPEG", quality=95)
    assert distance(read_image(data, 32), resized(np.asarray(Image.open(BytesIO(data))), 32)) <= 2


def deep_files():
    """Each shows GREY through the window 0,4080."""
    values = 16 * GREY.astype(np.uint16)[:, :, None]
    colours, opaque = values.repeat(3, 2), np.full_like(values, 65535)
    yield from map(deep_png, (values, colours))
    yield from (deep_png(np.dstack([own, opaque])) for own in (values, colours))
    for order in "<>":
        for is_packed in (False, True):
            kinds = [values, colours, *map(values.astype, ("i2", "i4", "f4"))]
            yield from (tiff(own, order, is_packed) for own in kinds)
    yield b"P5 8 8 65535 " + values.astype(">u2").tobytes()
    yield b"P6\n# a scanner\n8 8\n4095\n" + colours.astype(">u2").tobytes()
    yield b"P2 8 8 4095 # plain\r\n" + b"\r\n".join(b"%d" % value for value in values.flat)
    yield tiff(values, ">", tags={284: 2})  # a single plane
    yield tiff(4080 - values, tags={262: 0})  # 0 is white


@pytest.mark.parametrize("data", [*deep_files()], ids=lambda data: sha256(data).hexdigest()[:6])
def test_more_than_8_bits_need_a_window_and_keep_their_low_bytes(data):
    assert refusal(data) == "image_window_missing"
    assert (read_image(data, 8, (0, 4080), pytest.fail) == GREY[:, :, None]).all()


@pytest.mark.parametrize(
    ("values", "window"),
    [
        (np.array([-2000, -1000, -745, 9000], "i2"), (-1000, -490)),
        (np.array([np.nan, -np.inf, 0.5, np.inf], "f4"), (0, 1)),
        (np.array([0, 2**31, 3 * 2**30, 2**32 - 1], "u4"), (2**31, 2**32)),
    ],
)
def test_values_outside_the_window_are_reported(values, window):
    clipped = []
    image = read_image(tiff(values.reshape(2, 2, 1)), 2, window, lambda: clipped.append(1))
    assert (image[:, :, 0].ravel().tolist(), clipped) == ([0, 0, 128, 255], [1])


def test_a_window_leaves_8_bits_as_they_are():
    assert (read_image(saved(GREY), 8, (0, 10), pytest.fail) == GREY[:, :, None]).all()


def test_several_pages_are_refused_but_previews_are_passed_over():
    first, second = Image.fromarray(GREY), Image.new("L", (8, 8))
    for form in ("TIFF", "PNG", "WEBP"):
        data = saved(first, form, save_all=True, append_images=[second])
        assert refusal(data) == "image_unsupported"
    second.encoderinfo = {"tiffinfo": {254: 1}}
    data = saved(first, "TIFF", save_all=True, append_images=[second])
    assert (read_image(data, 8) == GREY[:, :, None]).all()
    assert refusal(saved(first, "TIFF", tiffinfo={254: 1})) == "image_unsupported"  # a raw file


def test_a_class_in_another_format_is_listed_so_that_its_loss_is_told(tmp_path):
    (tmp_path / "fox").mkdir()
    (tmp_path / "fox" / "a.tga").write_bytes(saved(GREY, "TGA"))
    assert list_images(tmp_path).labels == ("fox",)


def test_other_formats_and_layouts_are_refused():
    jpeg, bitmap, grey = saved(GREY, "JPEG"), saved(GREY, "BMP"), GREY[:, :, None]
    for data in (
        *(saved(GREY, form) for form in ("GIF", "JPEG2000", "EPS", "PCX", "SGI", "DDS")),
        *(saved(image, "TGA", rle=rle) for image in (GREY, PHOTO) for rle in (False, True)),
        jpeg.replace(b"\xff\xc0\0\x0b\x08", b"\xff\xc1\0\x0b\x0c"),  # 12 bits
        bitmap[:30] + b"\x05" + bitmap[31:],  # a PNG within
        *(tiff(grey, tags={259: code}) for code in (34712, 34887)),  # JPEG 2000, LERC
        tiff(noise(4, 4, 4, dtype="u2"), tags={262: 5}),
    ):
        assert refusal(data, (0, 1)) == "image_unsupported"
    for data in (b"", b"notes", b"P2 2 1 9 3 10", b"P2 2 1 9 3 x", b"P2 1 1 9  "):
        assert refusal(data) == "image_damaged"


@pytest.mark.parametrize("form", ["JPEG", "PNG", "TIFF", "WEBP", "BMP", "PPM"])
def test_a_cut_file_is_damaged_and_no_changed_byte_crashes(form):
    data = saved(PHOTO, form)
    cuts = [refusal(data[:end]) for end in range(0, len(data) - 40, len(data) // 40)]
    assert set(cuts) == {"image_damaged"}
    for place in range(160):
        changed = data[:place] + bytes([data[place] ^ 0x81]) + data[place + 1 :]
        try:
            assert read_image(changed, 4).shape == (4, 4, 3)
        except Invalid as fault:
            assert fault.code.startswith("image_")  # noqa: PT017


def test_what_is_too_large_is_refused_by_its_header(tmp_path):
    assert refusal(png(10_000, 8_001, 8, 2)) == refusal(png(40_000, 1, 8, 2)) == "image_too_large"
    assert refusal(tiff(GREY[:, :, None], tags={322: 65520, 323: 65520})) == "image_too_large"
    with (sparse := tmp_path / "large.png").open("wb") as file:
        file.truncate(decoding.FILE_BYTES_MAX + 1)
    assert refusal(sparse) == "image_too_large"
    data = saved(PHOTO, "JPEG", progressive=True)
    scan = data[data.rindex(b"\xff\xda") : -2]
    assert refusal(data[:-2] + scan * 300 + data[-2:]) == "image_too_large"
    assert (read_image(data + scan * 300, 8) == read_image(data, 8)).all()  # as a phone's video


def test_no_message_names_the_path_and_a_pipe_does_not_block(tmp_path):
    os.mkfifo(tmp_path / "secret.jpg")
    for path in (tmp_path / "secret.jpg", tmp_path / "secret.png", tmp_path, tmp_path / "secret\0"):
        with pytest.raises(Invalid, match="image_damaged") as caught:
            read_image(path, 8)
        assert "secret" not in caught.value.message


@pytest.mark.parametrize("form", ["BMP", "PPM"])
@pytest.mark.parametrize("mode", ["1", "L", "RGB"])
def test_bitmaps_give_the_pixels_of_a_png(form, mode):
    image = Image.fromarray(PHOTO).convert(mode)
    assert (read_image(saved(image, form), 16) == read_image(saved(image), 16)).all()


def test_a_pgm_names_its_white():
    for data in (b"P2 2 2 15 0 1 5 15", b"P5 2 2 15 \0\1\5\x0f"):
        assert read_image(data, 2)[:, :, 0].tolist() == [[0, 17], [85, 255]]


def test_a_png_may_have_a_large_profile_or_text():
    (exif := Image.Exif())[ORIENTATION] = 6
    (notes := PngImagePlugin.PngInfo()).add_text("Comment", "x" * (2 << 20), zip=True)
    for large in ({"icc_profile": bytes(2 << 20)}, {"pnginfo": notes}):
        data = saved(PHOTO, exif=exif, **large)
        assert (read_image(data, 16) == np.rot90(resized(PHOTO, 16), 3)).all()
        assert refusal(data[:-200]) == "image_damaged"


def test_a_heic_is_read_upright_or_says_what_to_install():
    photo = GREY.repeat(8, 0).repeat(12, 1)[:, :, None].repeat(3, 2)
    (exif := Image.Exif())[ORIENTATION] = 6
    data = heic(photo, exif=exif.tobytes())
    assert distance(read_image(data, 8), np.rot90(resized(photo, 8), 3)) <= 2
    assert refusal(data[:-50]) == refusal(data[:100]) == "image_damaged"
    with pytest.raises(Invalid, match=r"image_unsupported.*pip install .*\[heic\]"):
        read_image(data, 8, version=ReaderVersion.WITHOUT_HEIC)
