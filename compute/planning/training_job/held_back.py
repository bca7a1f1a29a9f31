"""Shuffles the rows of a training, and holds some back for validation and for the test.

The order follows from the rows' contents and the seed, not from the file. Rows with equal inputs
stay together: a model must not be scored on a copy of what it has learned.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final

import numpy as np

from compute.exact.quantize import Int32s, Int64s
from compute.fitting.api import RowSplit
from compute.planning.tables import OnWarning

ROWS_MIN: Final = 20
HELD_ROWS_MAX: Final = 5000
_FEW_TEST_ROWS: Final = 100
_FEW_INPUTS: Final = 50
"""With so few different inputs, each in several rows, new rows will have the same ones."""


@dataclass(frozen=True, slots=True, eq=False)
class ShuffledRows:
    order: Int64s
    groups: Int64s
    """As in `PreparedRows`."""
    split: RowSplit


def shuffle_rows(
    x: Int32s, labels: Int64s, has_classes: bool, seed: int, warn: OnWarning
) -> ShuffledRows:
    """Divide at least ROWS_MIN rows, with about the same shares of the classes in each part."""
    rows = len(x)
    keys = _hash_all((row.tobytes() for row in x.astype("<i4", copy=False)), seed)
    distinct = len(np.unique(keys))
    if distinct < _FEW_INPUTS and 2 * distinct < rows:
        warn(
            f"the rows have only {distinct} different inputs, so the test rows repeat those of the "
            "training; if equal rows are copies of one case, the scores are too good"
        )
        keys[np.lexsort((labels, keys))] = _hash_all((n.to_bytes(8) for n in range(rows)), seed)
    order = np.lexsort((labels, keys))
    _, firsts, sizes = np.unique(keys[order], return_index=True, return_counts=True)
    classes = labels[order[firsts]] if has_classes else np.zeros(len(sizes), np.int64)
    held = min(rows // 10, HELD_ROWS_MAX)
    groups = np.repeat(_rank_groups(classes, sizes > held), sizes)
    by_group = np.argsort(groups, kind="stable")
    order, groups = order[by_group], groups[by_group]

    held_groups = max(1, held * len(sizes) // rows)
    train, known = np.searchsorted(groups, len(sizes) - held_groups * np.array([2, 1])).tolist()
    if rows - known < _FEW_TEST_ROWS:
        warn(f"with only {rows - known} test rows, the scores are rough")
    return ShuffledRows(order, groups, RowSplit(train, known - train, rows - known))


def _hash_all(contents: Iterable[bytes], seed: int) -> Int64s:
    salt = seed.to_bytes(8)
    digests = (blake2b(content, digest_size=8, salt=salt).digest() for content in contents)
    return np.fromiter((int.from_bytes(digest, signed=True) for digest in digests), np.int64)


def _rank_groups(classes: Int64s, is_large: np.ndarray) -> Int64s:
    """Spread each class evenly from the first rank to the last.

    So the first group of a class is always learned. Large groups come first, since one of them
    would decide the scores alone.
    """
    counts, by_class = np.bincount(classes), np.argsort(classes, kind="stable")
    within = np.argsort(by_class) - (counts.cumsum() - counts)[classes]
    places = np.where(is_large, 0, (within + 0.5) / counts[classes])
    return np.argsort(np.argsort(places, kind="stable"))
