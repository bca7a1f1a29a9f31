"""Which rows of a part a free actor gets next. Time is an argument."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from statistics import median
from typing import Final

from compute.batch.parts import RowResult
from compute.batch.sequences import join_pieces

SHARE_DIVISORS: Final = (4, 4, 4, 8, 16, 16)
"""An actor's share comes in pieces of these fractions. So a faster machine can take more of a part,
and at its end no actor waits long for another."""
PIECE_ROWS_MIN: Final = 8
"""Unless an actor would get none. A model is faster with several rows at once."""
LATE_S_MIN: Final = 2.0
LATE_FACTOR: Final = 3
"""A piece is late after so many times the median time of as many other rows."""


@dataclass(slots=True, eq=False)
class RowPiece:
    rows: Sequence[bytes]
    given_s: dict[str, float] = field(default_factory=dict)
    """The machines that have it, and since when."""
    results: Sequence[RowResult] | None = None


class PartPieces:
    """A late piece also goes to another machine. The first answer counts: all are the same."""

    def __init__(self, rows: Sequence[bytes], actors: int) -> None:
        """actors: of Ray. With 0, the rows stay in one piece."""
        self._pieces = list(_cut(rows, actors)) if actors else [RowPiece(rows)]
        self._open = list(self._pieces)
        self._row_times_s: list[float] = []

    @property
    def is_done(self) -> bool:
        return not self._open

    def take(self, machine: str, now_s: float) -> RowPiece | None:
        piece = next((piece for piece in self._open if not piece.given_s), None)
        piece = piece or self._find_late(machine, now_s)
        if piece is not None:
            piece.given_s[machine] = now_s
        return piece

    def awaits(self, piece: RowPiece) -> bool:
        return piece in self._open

    def finish(self, piece: RowPiece, results: Sequence[RowResult], time_s: float) -> None:
        piece.results = results
        self._open.remove(piece)
        self._row_times_s.append(time_s / len(piece.rows))

    def results(self) -> Sequence[RowResult]:
        return join_pieces(piece.results or () for piece in self._pieces)

    def _find_late(self, machine: str, now_s: float) -> RowPiece | None:
        """Each further copy waits longer, because the rows themselves may be slow."""
        row_s = median(self._row_times_s or [0.0])
        for piece in self._open:
            late_s = max(LATE_S_MIN, LATE_FACTOR * row_s * len(piece.rows))
            waited_s = now_s - max(piece.given_s.values())
            if machine not in piece.given_s and waited_s >= late_s * len(piece.given_s):
                return piece
        return None


def _cut(rows: Sequence[bytes], actors: int) -> Iterator[RowPiece]:
    share, start = -(-len(rows) // actors), 0
    for divisor in SHARE_DIVISORS:
        left = -(-(len(rows) - start) // actors)
        size = min(left, max(PIECE_ROWS_MIN, -(-share // divisor)))
        for _ in range(actors):
            if start >= len(rows):
                return
            yield RowPiece(rows[start : start + size])
            start += size
