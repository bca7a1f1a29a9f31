"""Finds the few rows that derived columns isolate, in one study or in two together.

A study shows sums in which a derived column weights the rows. If some linear combination of such
columns is zero in all rows but one, the same combination of the sums is about that person. This is
a leverage of 1, whether it comes from two close thresholds, a product or a steep quotient.

A sketch adds up a column within each bucket of row hashes. That keeps all linear combinations, so
the leverage of a row shows in its bucket, and a sketch is small enough to be remembered.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Annotated, Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.regression.leverage import LEVERAGE_MAX
from p2p_aios.codec.limits import Size
from p2p_aios.tables.dataset import DataText

BUCKETS: Final = 1024
SKETCHES_MAX: Final = 512
"""Of all derived columns of one study."""
JOINT_LEVERAGE_MAX: Final = 0.9999
"""Ordinary terms such as x, x² and log(x) together give an extreme row more than `LEVERAGE_MAX`."""
ROUNDING: Final = 1e-10

BucketSums = Annotated[bytes, Size.exactly(8 * BUCKETS)]
"""A finite float64 for each bucket. Its scale means nothing."""


@dataclass(frozen=True, slots=True)
class ColumnSketch:
    """One derived column, over the rows in which it has a value."""

    title: DataText
    """The subject of a sentence about it."""
    filled: BucketSums
    """Counts these rows."""
    steps: Annotated[tuple[BucketSums, ...], Size(0, SKETCHES_MAX)]
    """Each step of its calculation, and each of its levels."""
    related: Annotated[tuple[BucketSums, ...], Size(0, SKETCHES_MAX)]
    """Its sources, and its square, which a deviation shows. They count only in combinations."""
    given: Annotated[tuple[BucketSums, ...], Size(0, SKETCHES_MAX)]
    """What the table has without it: the rows with no gap in its sources, and these sources."""

    @property
    def all_sums(self) -> list[bytes]:
        return [self.filled, *self.steps, *self.related, *self.given]


@dataclass(frozen=True, slots=True)
class DerivedSketch:
    """The derived columns of one study."""

    rows: BucketSums
    """Counts the rows of the study."""
    copies: BucketSums
    """Equal rows share a bucket. Each row of a bucket is there at least so many times."""
    columns: Annotated[tuple[ColumnSketch, ...], Size(0, SKETCHES_MAX)] = ()
    is_whole: bool = True
    """False if the columns are left out, because they have too many steps or too large numbers."""

    @property
    def given(self) -> list[bytes]:
        return [self.rows, *(sums for column in self.columns for sums in column.given)]

    @property
    def all_sums(self) -> list[bytes]:
        return [self.rows, *(sums for column in self.columns for sums in column.all_sums)]


def find_isolating(sketch: DerivedSketch, least: int) -> list[str]:
    """The titles of the columns that set apart some rows, but fewer than `least`."""
    search = _RowSearch(_read(sketch.copies), least)

    def isolates(column: ColumnSketch) -> bool:
        if any(search.find([column.filled, step], LEVERAGE_MAX) for step in column.steps):
            return True
        return search.finds_more(column.all_sums, [sketch.rows, *column.given])

    titles = [column.title for column in sketch.columns if isolates(column)]
    if not titles and search.finds_more(sketch.all_sums, sketch.given):
        return ["a combination of the derived columns"]
    return titles


def isolate_together(now: DerivedSketch, past: DerivedSketch, least: int) -> bool:
    """Whether two studies set apart a few rows that neither sets apart by itself."""
    copies = np.maximum(_read(now.copies), _read(past.copies))
    known = now.all_sums, past.all_sums, now.given + past.given
    return _RowSearch(copies, least).finds_more(now.all_sums + past.all_sums, *known)


@dataclass(frozen=True, slots=True)
class _RowSearch:
    copies: Float64s
    least: int

    def finds_more(self, sketches: Sequence[bytes], *known: Sequence[bytes]) -> bool:
        """Whether these sketches isolate other rows than one of the known lists does."""
        if not self.find(sketches, JOINT_LEVERAGE_MAX):
            return False
        excused = {bucket for sums in known for bucket in self.find(sums, JOINT_LEVERAGE_MAX)}
        return bool(self.find(sketches, JOINT_LEVERAGE_MAX, excused))

    def find(
        self, sketches: Sequence[bytes], share: float, without: Iterable[int] = ()
    ) -> set[int]:
        """The buckets of a few rows that have this share of the squares of some combination."""
        matrix = np.column_stack([_read(sums) for sums in dict.fromkeys(sketches)])
        matrix[list(without)] = 0
        return {bucket for group in self._groups(_find_basis(matrix), share) for bucket in group}

    def _groups(self, basis: Float64s, share: float) -> Iterator[list[int]]:
        """Begin at each bucket of high leverage, and add those that the hat matrix ties to it."""

        def has_share(buckets: list[int]) -> bool:
            return bool(buckets and np.linalg.norm(basis[buckets], 2) ** 2 > share)

        leverages = np.square(basis).sum(axis=1)
        for first in np.flatnonzero(leverages * (self.least - 1) > share):
            nearest = np.argsort(-np.abs(basis @ basis[first]))
            group = nearest[np.cumsum(self.copies[nearest]) < self.least].tolist()
            if has_share(group):
                while has_share(group[:-1]):
                    group.pop()
                yield group


def _find_basis(matrix: Float64s) -> Float64s:
    """Orthonormal columns with the same span, (buckets, rank)."""
    scales = np.abs(matrix).max(axis=0)
    basis, lengths, _ = np.linalg.svd(matrix / np.where(scales, scales, 1), full_matrices=False)
    return np.asarray(basis[:, lengths > ROUNDING * lengths[0]])


def _read(sums: bytes) -> Float64s:
    return np.frombuffer(sums, "<f8")
