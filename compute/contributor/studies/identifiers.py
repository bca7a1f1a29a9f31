"""Counts the rows of a study that repeat an identifier of persons, while they are copied."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Final

import numpy as np
import pyarrow as pa

from compute.contributor.studies.conditions import RowFlags
from compute.exact.quantize import Int64s
from compute.features.api import CODES_MAX, may_number_persons, numbers_persons
from compute.studies.rows import RepeatedIdentifier
from p2p_aios.tables.columns import MISSING_WORDS, clean_texts
from p2p_aios.tables.names import quoted
from p2p_aios.tables.notations import matches
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.texts import cell_texts

_GAPS: Final = TableOptions(missing=(*MISSING_WORDS, "unknown", "Unknown", "UNKNOWN"))


@dataclass(frozen=True, slots=True)
class IdentifierCount:
    """A column that may identify persons, among the rows of a study."""

    column: str
    repeats: int
    """The rows whose value an earlier row has. 0 if it has too few values to be an identifier."""
    is_filled: bool
    """Whether every row has a value."""


class RepeatCounter:
    """It keeps 8 bytes for each row and identifier."""

    def __init__(self, columns: Iterable[str]) -> None:
        self.columns = [name for name in columns if may_number_persons(name)]
        self._hashes = {name: [np.zeros(0, np.int64)] for name in self.columns}
        self._rows = 0

    def add(self, part: pa.Table, is_used: RowFlags) -> None:
        self._rows += int(is_used.sum())
        for name, hashes in self._hashes.items():
            hashes.append(_hash_cells(name, part[name].filter(is_used)))

    def count(self, name: str) -> IdentifierCount:
        hashes = np.concatenate(self._hashes[name])
        hashes.sort()
        rows = int(np.count_nonzero(hashes[1:] == hashes[:-1]))
        # A constant is a placeholder, and an `id` with few values may be that of a ward.
        is_varied = len(hashes) - rows > (1 if numbers_persons(name) else CODES_MAX)
        return IdentifierCount(name, rows if is_varied else 0, len(hashes) == self._rows)

    def find_most(self, among: Collection[str]) -> RepeatedIdentifier | None:
        """Find the one of these columns that repeats most."""
        counts = (self.count(name) for name in self.columns if name in among)
        repeated = (RepeatedIdentifier(it.column, it.repeats) for it in counts if it.repeats)
        return max(repeated, key=lambda identifier: identifier.rows, default=None)


def word_repeated(repeated: RepeatedIdentifier) -> str:
    """Tell the owner of the table what no result says."""
    name = quoted(repeated.column)
    return f"the identifier {name} repeats in {repeated.rows:,} of the study's rows"


def word_untold(repeated: RepeatedIdentifier) -> str:
    """Tell the owner of repeats about which nothing leaves the site."""
    said = word_repeated(repeated)
    return f"{said}, and each counts as a person of its own; the submitter is not told"


def _hash_cells(name: str, cells: pa.ChunkedArray) -> Int64s:
    """Without missing values. The hashes are compared only within this process."""
    if pa.types.is_integer(cells.type):
        return np.asarray(cells.drop_null().to_numpy(), np.int64)
    texts = clean_texts(cell_texts(cells).cast(pa.string()), _GAPS).drop_null()
    if not numbers_persons(name):  # A `subject` may be that of a lesson.
        texts = texts.filter(matches(texts, r"^(\S+ )?[^\s.]*\d[^\s.]*(\.0)?$"))
    return np.fromiter(map(hash, texts.to_pylist()), np.int64, len(texts))
