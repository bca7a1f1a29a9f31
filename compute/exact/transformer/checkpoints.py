"""The states of a sequence's recurrent layers, and the checkpoints from which it can go on.

Keys and values can be cut back to any token, but a recurrent state cannot. So a sequence that was
cut, by a fork or a rejected draft, returns to a checkpoint, and its tokens since then are read
again. That gives the same bits, so checkpoints only save time.
"""

from typing import Final, NamedTuple

import numpy as np

from compute.exact.float32.cached import Checkpoint
from compute.exact.float32.kernels import aligned
from compute.exact.quantize import Float32s
from p2p_aios.errors import invariant, require

PROMPT_TAIL: Final = 16
"""A prompt's checkpoint lies so far before its end, which the next turn may write otherwise."""
STATES_MAX: Final = 4
"""Of one sequence: its own, two checkpoints, and a new one that replaces one of these."""


class NextPass(NamedTuple):
    """What decides where a sequence is likely to be cut."""

    new: int = 0
    """Its tokens, without those that are read again."""
    wanted: int = 0
    """Its last tokens whose logits are asked for. All but the first of these are drafts."""
    follows_cut: bool = False

    @property
    def reads_prompt(self) -> bool:
        return self.new - self.wanted >= PROMPT_TAIL

    def choose_checkpoint(self, end: int) -> int | None:
        """Find its place, if the pass ends after so many tokens."""
        if self.reads_prompt:
            return end - max(self.wanted, PROMPT_TAIL)
        return end - max(0, self.wanted - 1) if self.wanted > 1 or self.follows_cut else None


class RecurrentStates:
    def __init__(self) -> None:
        self._latest: Checkpoint | None = None
        """Passes change its states. Those of the other two never change, so forks share them."""
        self._of_prompt: Checkpoint | None = None
        self._of_answer: Checkpoint | None = None
        self._running: tuple[Checkpoint, Checkpoint | None, bool] | None = None

    def find_start(self, length: int) -> int:
        """The most tokens, up to so many, after which the states are known."""
        found = self._find(length)
        return found.place if found else 0

    def fork(self, length: int) -> "RecurrentStates":
        """A copy that can go on from any place up to this one."""
        other = RecurrentStates()
        other._of_prompt = _unless_beyond(self._of_prompt, length)
        other._of_answer = self._find(length)
        if self._latest and other._of_answer is self._latest:
            other._of_answer = Checkpoint(self._latest.place, _copy(self._latest.states))
        return other

    def begin(
        self, start: int, end: int, size: int, next_pass: NextPass
    ) -> tuple[Float32s, Checkpoint | None]:
        """Give a pass over these tokens its states, and the checkpoint that it is to fill.

        If `end` does not follow, as after an error, these states are never used again.
        """
        found = self._find(start)
        invariant(start == (found.place if found else 0), "a pass begins at known states")
        if found is None:
            states = aligned((size,), make=np.zeros)
        else:
            states = found.states if found is self._latest else _copy(found.states)
        self._latest = None
        self._of_prompt = _unless_beyond(self._of_prompt, start)
        self._of_answer = _unless_beyond(self._of_answer, start)
        place = next_pass.choose_checkpoint(end)
        checkpoint = Checkpoint(place, aligned((size,))) if place else None
        self._running = Checkpoint(end, states), checkpoint, next_pass.reads_prompt
        return states, checkpoint

    def end(self) -> None:
        """The pass has succeeded."""
        self._latest, checkpoint, is_of_prompt = require(self._running, "a pass has begun")
        self._running = None
        if is_of_prompt:
            self._of_prompt = checkpoint
        elif checkpoint:
            self._of_answer = checkpoint

    def _find(self, length: int) -> Checkpoint | None:
        known = (self._latest, self._of_answer, self._of_prompt)
        usable = [own for own in known if own and own.place <= length]
        return max(usable, key=lambda own: own.place, default=None)


def _unless_beyond(checkpoint: Checkpoint | None, length: int) -> Checkpoint | None:
    return checkpoint if checkpoint and checkpoint.place <= length else None


def _copy(states: Float32s) -> Float32s:
    other = aligned(states.shape)
    other[:] = states
    return other
