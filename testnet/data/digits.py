"""The handwritten digits of scikit-learn: 1,797 rows of 8 × 8 pixels, ten classes."""

from importlib.metadata import distribution
from typing import Final

import numpy as np

from compute.models.local_data import LocalData

FILE: Final = "sklearn/datasets/data/digits.csv.gz"
"""It is read directly, because importing scikit-learn takes a second."""
TEST_ROWS: Final = 360
SHUFFLE_SEED: Final = 0
INK_MAX: Final = 16
"""Value of the darkest pixel in the source. All features are divided by it."""


def load_digits_split(test_rows: int = TEST_ROWS) -> tuple[LocalData, LocalData]:
    """(training rows, test rows), features in 0..1, 64 columns. By default 1,437 and 360 rows."""
    table = np.loadtxt(str(distribution("scikit-learn").locate_file(FILE)), delimiter=",")
    pixels, labels = table[:, :-1], table[:, -1]
    order = np.random.Generator(np.random.PCG64(SHUFFLE_SEED)).permutation(len(table))
    x, y = (pixels[order] / INK_MAX).astype(np.float32), labels[order].astype(np.int64)
    return LocalData(x[test_rows:], y[test_rows:]), LocalData(x[:test_rows], y[:test_rows])
