"""Shuffles the rows of a training, and holds some back for validation and for the test.

The order follows from the rows' contents and the seed, not from the file. The rows of a person
stay together, or else those with equal inputs: a model must not be scored on what it has learned.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final

import numpy as np

from compute.exact.quantize import Int32s, Int64s
from compute.fitting.api import RowSplit
from compute.fitting.tabular.rows import TEST_ROWS_MAX
from compute.planning.split import PERSONS_MIN
from compute.planning.tables import OnWarning
from compute.studies.training.doubts import doubt_copies, doubt_tested
from p2p_aios.errors import Invalid

ROWS_MIN: Final = 20
HELD_ROWS_MAX: Final = 5000
_HELD_PERSONS: Final = 100
"""Up to so many persons are held back even if they have more than HELD_ROWS_MAX rows."""
_FEW_INPUTS: Final = 50
"""With so few different inputs, each in several rows, new rows will have the same ones."""


@dataclass(frozen=True, slots=True, eq=False)
class ShuffledRows:
    order: Int64s
    groups: Int64s
    """As in `PreparedRows`."""
    split: RowSplit


def shuffle_rows(
    x: Int32s,
    labels: Int64s,
    has_classes: bool,
    seed: int,
    warn: OnWarning,
    persons: Int64s | None = None,
) -> ShuffledRows:
    """Divide at least ROWS_MIN rows, with about the same shares of the classes in each part.

    persons: a number for each row. Raises Invalid: `too_few_rows`, `too_many_rows`.
    """
    rows = len(x)
    inputs = _hash_all((row.tobytes() for row in x.astype("<i4", copy=False)), seed)
    if persons is None:
        keys = _part_few(inputs, labels, seed)
    else:
        keys = _hash_persons(inputs, labels, persons, seed)
    order = np.lexsort((inputs, labels, keys))
    _, firsts, sizes = np.unique(keys[order], return_index=True, return_counts=True)
    classes = labels[order[firsts]] if has_classes else np.zeros(len(sizes), np.int64)
    held = min(rows // 10, HELD_ROWS_MAX)
    if persons is not None:
        held = min(rows // 10, max(held, _HELD_PERSONS * rows // len(sizes)), TEST_ROWS_MAX // 4)
        if has_classes:  # A person counts for their rarest class.
            rarity = np.argsort(np.argsort(np.bincount(labels), kind="stable"))
            classes = np.minimum.reduceat(rarity[labels[order]], firsts)
    largest = held if persons is None else max(held, 2 * rows // len(sizes))
    groups = np.repeat(_rank_groups(classes, sizes > largest), sizes)
    by_group = np.argsort(groups, kind="stable")
    order, groups = order[by_group], groups[by_group]

    held_groups = max(1, held * len(sizes) // rows)
    train, known = np.searchsorted(groups, len(sizes) - held_groups * np.array([2, 1])).tolist()
    learned, tested = order[:known], order[known:]
    if persons is None:
        doubts = [*doubt_tested(len(tested))]
    elif len(tested) > TEST_ROWS_MAX:
        why = f"the test persons have more than {TEST_ROWS_MAX:,} rows; use fewer rows of each"
        raise Invalid("too_many_rows", why)
    else:
        doubts = [*doubt_tested(len(np.unique(persons[tested])), "person")]
    copies = int(np.isin(inputs[tested], inputs[learned]).sum())
    for text in (*doubt_copies(copies, len(tested)), *doubts):
        warn(text)
    return ShuffledRows(order, groups, RowSplit(train, known - train, rows - known))


def _hash_persons(inputs: Int64s, labels: Int64s, persons: Int64s, seed: int) -> Int64s:
    """Give each row the sum of its person's hashes, so the order tells nothing of identifiers."""
    numbers, persons = np.unique(persons, return_inverse=True)
    if len(numbers) < PERSONS_MIN:
        why = f"a training needs {PERSONS_MIN} persons with a label, not {len(numbers)}"
        raise Invalid("too_few_rows", why)
    keys, outcomes = np.zeros((2, len(numbers)), np.int64)
    np.add.at(keys, persons, inputs)
    np.add.at(outcomes, persons, (inputs ^ labels) * (inputs + labels))
    return _part_few(keys, outcomes, seed)[persons]


def _part_few(keys: Int64s, labels: Int64s, seed: int) -> Int64s:
    """Give all a key of their own if only a few keys differ."""
    distinct, keys = len(np.unique(keys)), keys.copy()
    if distinct < PERSONS_MIN or (distinct < _FEW_INPUTS and 2 * distinct < len(keys)):
        numbers = (number.to_bytes(8) for number in range(len(keys)))
        keys[np.lexsort((labels, keys))] = _hash_all(numbers, seed)
    return keys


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
