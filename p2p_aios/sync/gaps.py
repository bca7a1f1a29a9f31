"""Which parts of a snapshot are still missing, and which one to ask for next.

A snapshot is the state after one block, in two tries. Here, the paths of both tries lie on one line
of *places*: first those of the state trie, then those of the contribution trie. A peer answers with
the records from a place on, as many as fit into a range. Paths are hashes, so all ranges of a trie
cover about the same width. Several peers work on one gap if it is wide enough for several ranges.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from p2p_aios.trie.nodes import HASH_BYTES

TRIE_WIDTH: Final = 1 << 8 * HASH_BYTES
SHARED_RANGES_MIN: Final = 4
"""A second peer begins in the middle of a gap that takes so many ranges. Its last range overlaps
with those of the first peer, so this is not worth it for a narrow gap."""


@dataclass(frozen=True, slots=True)
class Stretch:
    """The places from `first` up to, but without, `end`."""

    first: int
    end: int

    @property
    def width(self) -> int:
        return self.end - self.first


BOTH_TRIES: Final = (Stretch(0, TRIE_WIDTH), Stretch(TRIE_WIDTH, 2 * TRIE_WIDTH))


def place_of(is_pash: bool, path: bytes | None) -> int:
    """path: None for the end of the trie."""
    return is_pash * TRIE_WIDTH + (TRIE_WIDTH if path is None else int.from_bytes(path, "big"))


def path_at(place: int) -> tuple[bool, bytes]:
    """Whether a place lies in the contribution trie, and its path."""
    return place >= TRIE_WIDTH, (place % TRIE_WIDTH).to_bytes(HASH_BYTES, "big")


class Gaps:
    """The missing stretches, in ascending order. None reaches from one trie into the other."""

    def __init__(self, missing: Iterable[Stretch] = BOTH_TRIES) -> None:
        self.missing = tuple(missing)
        self._strides = [TRIE_WIDTH, TRIE_WIDTH]
        """Width of the last range that did not end its trie, for each trie."""

    def cover(self, got: Stretch) -> tuple[Stretch, ...]:
        """A range has arrived. Returns the parts of it that were missing."""
        if got.end % TRIE_WIDTH:
            self._strides[got.first // TRIE_WIDTH] = got.width
        new = (Stretch(max(gap.first, got.first), min(gap.end, got.end)) for gap in self.missing)
        left = (
            part
            for gap in self.missing
            for part in (
                Stretch(gap.first, min(gap.end, got.first)),
                Stretch(max(gap.first, got.end), gap.end),
            )
        )
        filled = tuple(part for part in new if part.width > 0)
        self.missing = tuple(part for part in left if part.width > 0)
        return filled

    def choose(self, asked: Collection[int]) -> int | None:
        """The place for another request, or None if the open ones are enough for now.

        asked: the places of the open requests.
        """
        shared: list[Stretch] = []
        for gap in self.missing:
            if gap.first not in asked:
                return gap.first
            cuts = sorted({place for place in asked if gap.first <= place < gap.end} | {gap.end})
            wide = SHARED_RANGES_MIN * self._strides[gap.first // TRIE_WIDTH]
            shared += [Stretch(low, high) for low, high in pairwise(cuts) if high - low >= wide]
        widest = max(shared, key=lambda part: part.width, default=None)
        return None if widest is None else widest.first + widest.width // 2

    def percent_done(self) -> int:
        """Of the state trie, which is by far the larger one."""
        missing = sum(gap.width for gap in self.missing if gap.first < TRIE_WIDTH)
        return 100 * (TRIE_WIDTH - missing) // TRIE_WIDTH
