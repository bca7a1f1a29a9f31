"""Counts the rows that two tables have in common, and tells copies from rows equal by chance.

A table of few, coarse columns has many equal rows by nature. If two tables are separate samples,
such rows lie across both only as often as when all rows are dealt to them at random. Copies always
lie across. That is a permutation test, whose tail is estimated here with a Chernoff bound.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress
from hashlib import blake2b
from typing import Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.exact.quantize import Float64s, Int64s
from compute.features.cells import CellUnfit, class_key, is_number, read_numbers, read_texts
from compute.features.choices import MISSING_KEYS
from p2p_aios.tables.names import column_key

CHANCE_MAX: Final = 1e-5
"""An overlap that is less likely than this is no coincidence."""
RARE_ROWS_MAX: Final = 8
RowHashes = npt.NDArray[np.uint64]
_MIXER: Final = np.uint64(0x9E3779B97F4A7C15)
_TILTS: Final = np.geomspace(0.01, 20, 32)


def hash_rows(tables: Sequence[pa.Table], ignored: Collection[str] = ()) -> list[RowHashes]:
    """For each table a hash of each row, over the columns that all have.

    It follows from what the cells mean, not from the order of the columns or the file's format.
    """
    named = [dict(zip(map(column_key, t.column_names), t.columns, strict=True)) for t in tables]
    shared = sorted(set(named[0]).intersection(*named) - {*map(column_key, ignored)})
    hashed = []
    for table, columns in zip(tables, named, strict=True):
        hashes = np.zeros(table.num_rows, np.uint64)
        for name in shared:
            hashes = (hashes ^ _hash_cells(columns[name])) * _MIXER
            hashes ^= hashes >> np.uint64(29)
        hashed.append(hashes)
    return hashed


def count_common(rows: RowHashes, others: RowHashes) -> int:
    return int(np.isin(rows, others).sum())


def share_repeated(rows: RowHashes) -> float:
    """Of the rows that equal another one."""
    counts = np.unique(rows, return_counts=True)[1]
    return int(counts[counts > 1].sum()) / max(1, len(rows))


def has_copies(one: RowHashes, other: RowHashes) -> bool:
    """Whether they have far more rows in common than their own equal rows explain."""
    _, kinds, totals = np.unique(np.append(one, other), return_inverse=True, return_counts=True)
    left = np.bincount(kinds[: len(one)], minlength=len(totals))
    right, is_rare = totals - left, totals <= RARE_ROWS_MAX
    matched = np.minimum(left, right).sum()
    if not matched or _is_dense(left[is_rare], right[is_rare]):
        return False
    expected, cumulants = _match_at_random(totals, len(one) / len(kinds))
    is_far = 4 * (matched - expected) >= min(expected, min(len(one), len(other)) - expected)
    return bool(is_far and (cumulants - _TILTS * matched).min() < np.log(CHANCE_MAX))


def _is_dense(left: Int64s, right: Int64s) -> bool:
    """A table of only the usual cases meets another more often than a random part would. But then
    it also repeats itself, and the pairs across both keep to the inequality of Cauchy-Schwarz."""
    return int(left @ right) ** 2 < int(left @ (left - 1)) * int(right @ (right - 1))


def _match_at_random(totals: Int64s, share: float) -> tuple[float, Float64s]:
    """E[M] and log E[exp(t M)] for each tilt t, where M rows find a partner in the other table.

    totals: how often each distinct row occurs. share: the chance of a row to go to the first table.
    """
    expected, cumulants = 0.0, np.zeros(len(_TILTS))
    log_factorials = np.append(0, np.log(np.arange(1, totals.max() + 1)).cumsum())
    for total, times in zip(*np.unique(totals, return_counts=True), strict=True):
        left, right = np.arange(total + 1), np.arange(total, -1, -1)
        log_chances = log_factorials[total] - log_factorials[left] - log_factorials[right]
        log_chances += left * np.log(share) + right * np.log1p(-share)
        matched = np.minimum(left, right)
        expected += times * np.exp(log_chances) @ matched
        cumulants += [times * np.logaddexp.reduce(log_chances + t * matched) for t in _TILTS]
    return expected, cumulants


def _hash_cells(column: pa.ChunkedArray) -> RowHashes:
    with suppress(CellUnfit):
        return _hash_numbers(read_numbers(column, MISSING_KEYS))
    try:
        distinct = read_texts(column)
    except CellUnfit:  # lists and records, such as chats
        return _hash_texts([repr(cell) for cell in column.to_pylist()])
    keys = [class_key(text) for text in distinct.texts]
    numbers = np.array([float(key) if is_number(key) else np.nan for key in keys])
    is_text = np.isnan(numbers) & np.array([key not in MISSING_KEYS for key in keys])
    return np.where(is_text, _hash_texts(keys), _hash_numbers(numbers))[distinct.indices]


def _hash_numbers(numbers: Float64s) -> RowHashes:
    """In single precision, since a format may keep no more."""
    with np.errstate(over="ignore"):
        single = np.where(np.isnan(numbers), np.nan, numbers + 0.0).astype(np.float32)
    return single.view(np.uint32).astype(np.uint64)


def _hash_texts(texts: Sequence[str]) -> RowHashes:
    digests = (blake2b(text.encode(), digest_size=8).digest() for text in texts)
    return np.frombuffer(b"".join(digests), np.uint64)
