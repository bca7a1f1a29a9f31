"""A program that decodes the image of a stranger in a sandbox (`compute.hub.uploads` starts it)."""

import json
from base64 import b64decode, b64encode
from typing import Final

import numpy.ma  # noqa: F401
from PIL import Image, ImageCms, ImageOps  # noqa: F401

from compute.images.decoding import read_image
from compute.images.formats import ReaderVersion, format_of
from compute.images.squares import read_square
from p2p_aios.errors import Invalid
from p2p_aios.system.sandbox.inside import ProcessLimits, ReadPiece, serve

LIMITS: Final = ProcessLimits(memory_bytes=2 << 30, processor_s=20)


def decode_upload(read: ReadPiece) -> str:
    """It reads how to resize, and then a JSON text with base64, perhaps as a data: URL."""
    square = read_square(told := json.loads(read()))
    side, window = (None, None) if square else (told["side"], told["window"])
    try:
        text = "".join(json.loads(read()).rpartition(",")[2].split())
        file = b64decode(text + "=" * (-len(text) % 4), b"-_", validate=True)
    except ValueError:
        why = "send the image itself, in base64 or as a data: URL (`aios agent ask` has --image)"
        raise Invalid("question_malformed", why) from None
    if format_of(file) == "HEIC":  # Its decoder starts a thread, which the sandbox forbids.
        how = "send a JPEG, or use `aios agent ask --image`, which decodes it on your machine"
        raise Invalid("image_unsupported", f"a hub decodes no HEIC; {how}")
    pixels = read_image(file, side, window and tuple(window), version=ReaderVersion.WITHOUT_HEIC)
    return b64encode((square.shaping.apply(pixels) if square else pixels).tobytes()).decode()


if __name__ == "__main__":
    # What Pillow loads at its first use must be there before the sandbox closes.
    Image.preinit()
    serve(decode_upload, LIMITS)
