"""A restored validator looks for its original before it signs.

Listening (`memory`) protects against the votes of the past. If the original still runs, it will
sign more. A validator that runs shows itself: certificates contain its signature, and the views
that it leads get a block. So a restored validator first lets some of its own turns pass. Each sign
of the original starts this again.

This is no proof. An original that is cut off looks like one that is gone.
"""

from dataclasses import dataclass, field
from typing import Final

from p2p_aios.consensus.records import Position

TURNS: Final = 3
"""So many views that we lead must be nullified."""
VIEWS: Final = 240
"""Or so many views must pass: a seat with little weight seldom leads."""


@dataclass(slots=True)
class DoppelgangerWatch:
    signed: Position | None = None
    """The newest view in which our key has signed since we began to listen."""
    views: set[Position] = field(default_factory=set)
    """Views that have ended since then without our key, at most VIEWS."""
    turns: set[Position] = field(default_factory=set)
    """Those of them that we lead."""

    @property
    def is_over(self) -> bool:
        return len(self.turns) >= TURNS or len(self.views) >= VIEWS

    def note_signed(self, position: Position) -> bool:
        """Our key has signed in a view that has just ended. Returns whether this is news."""
        if self.signed is not None and position <= self.signed:
            return False
        self.signed = position
        self.views.clear()
        self.turns.clear()
        return True

    def note_unsigned(self, position: Position, *, is_turn: bool) -> None:
        if self.is_over or (self.signed is not None and position <= self.signed):
            return
        self.views.add(position)
        if is_turn:
            self.turns.add(position)
