"""Which rows of a part a free actor gets next. Time is an argument."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from statistics import median
from typing import Final

from compute.batch.parts import RowResult

PIECES_PER_ACTOR: Final = 4
"""So that a faster machine can take more of a part."""
PIECE_ROWS_MIN: Final = 8
"""Unless an actor would get none. A model is faster with several rows at once."""
LATE_S_MIN: Final = 2.0
LATE_FACTOR: Final = 3
"""A piece is late after so many times the median time of the others."""


@dataclass(slots=True, eq=False)
class RowPiece:
    rows: Sequence[bytes]
    given_s: dict[str, float] = field(default_factory=dict)
    """The machines that have it, and since when."""
    results: list[RowResult] | None = None


class PartPieces:
    """A late piece also goes to another machine. The first answer counts: all are the same."""

    def __init__(self, rows: Sequence[bytes], actors: int) -> None:
        share = -(-len(rows) // actors)
        size = -(-share // max(1, min(PIECES_PER_ACTOR, share // PIECE_ROWS_MIN)))
        self._pieces = [RowPiece(rows[start : start + size]) for start in range(0, len(rows), size)]
        self._open = list(self._pieces)
        self._times_s: list[float] = []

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

    def finish(self, piece: RowPiece, results: list[RowResult], time_s: float) -> None:
        piece.results = results
        self._open.remove(piece)
        self._times_s.append(time_s)

    def results(self) -> list[RowResult]:
        return [result for piece in self._pieces for result in piece.results or ()]

    def _find_late(self, machine: str, now_s: float) -> RowPiece | None:
        """Each further copy waits longer, because the rows themselves may be slow."""
        late_s = max(LATE_S_MIN, LATE_FACTOR * median(self._times_s or [0.0]))
        for piece in self._open:
            waited_s = now_s - max(piece.given_s.values())
            if machine not in piece.given_s and waited_s >= late_s * len(piece.given_s):
                return piece
        return None
