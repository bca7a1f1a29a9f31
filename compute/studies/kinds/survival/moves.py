"""Counts the rows that enter and leave the risk set in each line of the pooled life table."""

from dataclasses import dataclass
from itertools import islice
from typing import Final, NamedTuple

import numpy as np

from compute.exact.quantize import Int64s
from compute.studies.algorithm import COUNT_BITS, Asking
from compute.studies.kinds.survival.follow_up import CompetingFollowUp
from compute.studies.kinds.survival.life_table import keys_of
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows

CENSORED: Final = 0
EVENT: Final = 1
COMPETING: Final = 2
ENTERED: Final = 3


class Moves(NamedTuple):
    """Events come first in a line. So censored rows are at risk in it, and entered ones are not."""

    censored: int = 0
    events: int = 0
    competing: int = 0
    entered: int = 0

    @property
    def left(self) -> int:
        return self.censored + self.events + self.competing

    @property
    def at_risk(self) -> int:
        """If these are all moves so far: the rows that remain."""
        return self.entered - self.left


@dataclass(frozen=True, slots=True)
class CountMoves:
    """Line 0 has the rows that are at risk from the beginning. Line n + 1 starts at key n."""

    TAG = "CountMoves"

    ends: CompetingFollowUp
    start: str | None
    keys: tuple[int, ...]
    by: str | None
    groups: tuple[str, ...]

    @property
    def shape(self) -> tuple[int, int, int]:
        """Groups, lines, and as many kinds of move as this study needs."""
        last_kind = ENTERED if self.start else COMPETING if self.ends.competing else EVENT
        return len(self.groups), 1 + len(self.keys), 1 + last_kind

    @property
    def layout(self) -> SumLayout:
        groups, lines, kinds = self.shape
        return ((groups * lines * kinds, COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        return list(np.ravel(sum(rows.chunks.map(self._count))))

    def place(self, chunk: RowChunk) -> tuple[Int64s, Int64s, Int64s, Int64s]:
        """Find each row's group, its lines of entry and exit, and the kind of its exit."""
        zeros = np.zeros(len(chunk), np.int64)
        groups = chunk.codes(self.by, self.groups).clip(0) if self.by else zeros
        exits = np.searchsorted(self.keys, keys_of(chunk, self.ends.time), "right")
        kinds = np.where(self.ends.events(chunk), EVENT, CENSORED)
        kinds[self.ends.competes(chunk)] = COMPETING
        if not self.start:
            return groups, zeros, exits, kinds
        starts = keys_of(chunk, self.start)
        entries = np.where(starts > 0, np.searchsorted(self.keys, starts, "right"), 0)
        # An event that was rounded down must still find its own row at risk.
        return groups, np.minimum(entries, exits - (kinds != CENSORED)), exits, kinds

    def _count(self, chunk: RowChunk) -> Int64s:
        groups, entries, exits, kinds = self.place(chunk)
        counts = np.zeros(self.shape, np.int64)
        np.add.at(counts, (groups, exits, kinds), 1)
        if self.start:
            np.add.at(counts[..., ENTERED], (groups, entries), 1)
        return counts


def count_moves(question: CountMoves) -> Asking[dict[str, list[Moves]]]:
    """Read the life table of each group."""
    counts, tables = iter((yield question)), {}
    _, lines, kinds = question.shape
    for group in question.groups:
        table = tables[group] = [Moves(*islice(counts, kinds)) for _ in range(lines)]
        if not question.start:
            table[0] = Moves(entered=sum(line.left for line in table))
    return tables


def add_moves(*parts: Moves) -> Moves:
    return Moves(*map(sum, zip(*parts, strict=True)))
