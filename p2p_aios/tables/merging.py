"""Finds where a type makes one value of cells that may mean two, so that a note can say it.

The sections 1.1 and 1.10 are one number. So are two identifiers with more digits than a float has.
"""

from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from p2p_aios.tables.columns import trimmed
from p2p_aios.tables.faults import as_argument
from p2p_aios.tables.notations import matches

EXACT_MAX: Final = 2**53
"""A float holds every integer up to this one."""
IDENTIFIER_MAX: Final = 1e22
"""Larger floats are taken for quantities."""
COMPARED_CELLS_MAX: Final = 1 << 19
"""So many different cells of all columns are remembered, to find 1.10 in a later part than 1.1."""
ROUNDED_NOTE: Final = (
    "these numbers are floats, which hold only 15 digits; if they are identifiers, several may "
    "have become one, so store them as text"
)
_IDLE_IN_NUMBER: Final = r"^[-+\x{2212}]|[.,]0?$"
"""Programs write 1.0 for 1, and -0 for 0."""
_NANOSECONDS: Final = r"^(?:.*\.\d{6}(\d*[1-9]))?.*$"


def may_merge(kind: pa.DataType) -> bool:
    """Whether texts of different meaning can give the same value of this type."""
    return bool(kind == pa.float64() or pa.types.is_timestamp(kind))


def find_merged(texts: pa.ChunkedArray, values: pa.ChunkedArray) -> int | None:
    """The first row that has the value of an earlier one, but other digits."""
    if not may_merge(values.type):
        return None
    places = values.combine_chunks().dictionary_encode("encode").indices.to_numpy()
    firsts = np.flatnonzero(np.diff(np.maximum.accumulate(places), prepend=-1))
    if len(firsts) == len(places):
        return None
    earlier = texts.take(firsts[places])
    differs = pc.and_(pc.not_equal(texts, earlier), values.is_valid()).fill_null(False)
    if not len(rows := np.flatnonzero(differs.to_numpy())):
        return None
    rule = (_IDLE_IN_NUMBER, "") if values.type == pa.float64() else (_NANOSECONDS, r"\1")
    digits = (
        pc.replace_substring_regex(trimmed(own.take(rows)), *rule) for own in (texts, earlier)
    )
    place = pc.index(pc.not_equal(*digits), True).as_py()
    return int(rows[place]) if place >= 0 else None


def word_merged(name: str) -> str:
    return (
        "this and an earlier cell differ, but are read as one value, as 1.10 and 1.1 are; if they "
        f"are codes, keep them apart with --text {as_argument(name)}"
    )


def has_twin_codes(texts: pa.ChunkedArray) -> bool:
    """Whether two cells differ only in the last zeros of a fraction, as 250.1 and 250.10 do."""
    codes = pc.unique(texts.filter(matches(texts, r"^\d+\.\d*[1-9]0*$")))
    return len(pc.unique(pc.ascii_rtrim(codes, "0"))) < len(codes)


def has_long_integers(column: pa.ChunkedArray) -> bool:
    """Whether it has a type of whole numbers, and one that a float may not hold."""
    kind = column.type
    if not (pa.types.is_integer(kind) or (pa.types.is_decimal(kind) and not kind.scale)):
        return False
    return bool((pc.max(pc.abs(column.cast(pa.float64(), safe=False))).as_py() or 0) >= EXACT_MAX)


def has_long_digits(table: pa.Table) -> bool:
    """Whether a text is a number that release 0.13.1 may have rounded."""
    texts = (column for column in table.columns if column.type == pa.string())
    return any(pc.any(matches(column, r"^\s*-?\d{16}")).as_py() for column in texts)


def seems_rounded(column: pa.ChunkedArray) -> bool:
    """Whether it has floats that are as long as identifiers, and too long for their last digit."""
    if column.type != pa.float64():
        return False
    return bool(EXACT_MAX <= (pc.max(pc.abs(column)).as_py() or 0) < IDENTIFIER_MAX)
