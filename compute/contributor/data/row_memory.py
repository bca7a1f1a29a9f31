"""Memory for the rows of a dataset: one process makes it, another one fills it.

Its size is fixed before anybody reads the dataset. So a dataset cannot take more than its owner has
announced, and the contributor has accepted.
"""

import mmap
import os
from typing import Final

import numpy as np

from compute.models.local_data import LocalData
from p2p_aios.errors import Invalid

LABEL_BYTES: Final = 8
FEATURE_BYTES: Final = 4


def bytes_of(rows: int, features: int) -> int:
    return rows * (LABEL_BYTES + features * FEATURE_BYTES)


def default_limit() -> int:
    """Half of this machine's memory, in bytes."""
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") // 2


def reserve(descriptor: int, rows: int, features: int, bytes_max: int) -> None:
    """Give a file in memory the size for these rows. Raises Invalid(`data_too_large`)."""
    check_size(rows, features, bytes_max)
    os.ftruncate(descriptor, bytes_of(rows, features))


def check_size(rows: int, features: int, bytes_max: int) -> None:
    """Raises Invalid(`data_too_large`)."""
    size = bytes_of(rows, features)
    if size > bytes_max:
        raise Invalid(
            "data_too_large",
            f"{rows} rows with {features} features need {size / (1 << 30):.2f} GiB of memory, and "
            f"this contributor allows {bytes_max / (1 << 30):.2f}: see --memory and --leave-out",
        )


def map_rows(descriptor: int, rows: int, features: int) -> LocalData:
    """The rows in this file. Whoever has it sees what others write. x: (rows, features)."""
    memory = mmap.mmap(descriptor, bytes_of(rows, features))
    y = np.frombuffer(memory, np.int64, rows)
    x = np.frombuffer(memory, np.float32, rows * features, offset=y.nbytes)
    return LocalData(x.reshape(rows, features), y)
