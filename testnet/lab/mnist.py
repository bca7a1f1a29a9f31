"""MNIST: 70,000 handwritten digits of 28 × 28 pixels (LeCun, Cortes and Burges, 1998).

AIOS does not contain them. Users download the four files of the IDX format and name their folder.
"""

import gzip
import zlib
from pathlib import Path
from typing import Final

import numpy as np
import numpy.typing as npt

from compute.models.local_data import LocalData
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
from p2p_aios.errors import Invalid, Unavailable

SIDE: Final = 28
"""Width and height of an image, in pixels."""
PIXELS: Final = SIDE * SIDE
TRAINING_ROWS: Final = 60_000
TEST_ROWS: Final = 10_000
FILES: Final = (
    "train-images-idx3-ubyte.gz",
    "train-labels-idx1-ubyte.gz",
    "t10k-images-idx3-ubyte.gz",
    "t10k-labels-idx1-ubyte.gz",
)
BYTES_MAX: Final = 1 << 24
"""More than the largest file has when it is packed."""
INK_MEAN: Final = 0.1307
INK_DEVIATION: Final = 0.3081
"""Mean and standard deviation of all pixels in 0..1. Features are shifted and scaled by them."""


def load_mnist(folder: Path) -> tuple[LocalData, LocalData]:
    """(60,000 training rows, 10,000 test rows) with 784 columns.

    Raises Invalid(`mnist_malformed`), Unavailable: `mnist_missing`, `mnist_unreadable`.
    """
    contents = [_unpack(folder / name) for name in FILES]
    return (
        _join(folder, contents[0], contents[1], TRAINING_ROWS),
        _join(folder, contents[2], contents[3], TEST_ROWS),
    )


def halve(data: LocalData) -> LocalData:
    """The same rows with 14 × 14 pixels, each the mean of four: 196 columns."""
    quarters = data.x.reshape(-1, SIDE // 2, 2, SIDE // 2, 2)
    return LocalData(quarters.mean(axis=(2, 4)).reshape(len(data.y), -1), data.y)


def _unpack(path: Path) -> bytes:
    try:
        return gzip.decompress(read_file(path, BYTES_MAX))
    except FileMissing:
        raise Unavailable(
            "mnist_missing", f"{path.parent} must contain the files {', '.join(FILES)}"
        ) from None
    except FileUnreadable as fault:
        raise Unavailable("mnist_unreadable", str(fault)) from None
    except FileMalformed, OSError, EOFError, zlib.error:
        raise _malformed(path) from None


def _join(folder: Path, images: bytes, labels: bytes, rows: int) -> LocalData:
    """An IDX file has a header of 4 bytes, 4 more for each dimension, and then one byte a value."""
    if len(images) != 16 + rows * PIXELS or len(labels) != 8 + rows:
        raise _malformed(folder)
    pixels: npt.NDArray[np.uint8] = np.frombuffer(images, np.uint8, offset=16)
    classes = np.frombuffer(labels, np.uint8, offset=8).astype(np.int64)
    if classes.max() > 9:
        raise _malformed(folder)
    scaled = (pixels.astype(np.float32) / np.float32(255) - np.float32(INK_MEAN)) / np.float32(
        INK_DEVIATION
    )
    return LocalData(scaled.astype(np.float32, copy=False).reshape(rows, PIXELS), classes)


def _malformed(path: Path) -> Invalid:
    return Invalid("mnist_malformed", f"{path} is damaged, or not from MNIST")
