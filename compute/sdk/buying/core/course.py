"""The course of a confidential training: which state has led to which.

An entry of the journal is one part that begins with one state. It is added when that state is
accepted, and never changes, so an order can always be encrypted again to the same bytes. If a
state is discarded, the entries after it are left aside, unless the same state comes again.
"""

from collections.abc import Iterable, Sequence

from compute.sdk.buying.core.records import PartStart
from p2p_aios.crypto.hashing import sha256
from p2p_aios.units import Cid, Hash


class Course:
    """The parts of all trials, and how far each trial has come."""

    def __init__(
        self, identity: bytes, starts: Iterable[PartStart], states: dict[int, Cid], trials: int
    ) -> None:
        self._identity = identity
        self.starts: dict[int, PartStart] = {}
        self.states = states
        """The accepted state after each entry that has one."""
        self.unusable: set[Cid] = set()
        """The last states that are unsound, or say that the state before them was."""
        self._numbers: dict[tuple[int, Cid | None], int] = {}
        for start in starts:
            self.add(start)
        self.passed: list[Sequence[int]] = [()] * trials
        """For each trial, the entries whose states count, in their order."""
        self.current: list[int | None] = [None] * trials
        """For each trial, the entry that comes next. None after its last state."""
        for trial in range(trials):
            self.follow(trial)

    def id_of(self, trial: int) -> Hash:
        """Give the id that the parts of a trial name on the chain."""
        return sha256(self._identity + trial.to_bytes(4))

    def has_part_after(self, number: int) -> bool:
        """Tell whether an entry begins with the accepted state of this one."""
        return (self.starts[number].trial, self.states[number]) in self._numbers

    def add(self, start: PartStart) -> None:
        """Enter a part. It counts after the next `follow`."""
        self.starts[start.number], self._numbers[start.trial, start.before] = start, start.number

    def follow(self, trial: int) -> None:
        """Find out how far a trial has come, after one of its states was accepted or discarded."""
        passed, number = list[int](), self._numbers.get((trial, None))
        while number is not None and (state := self.states.get(number)):
            passed.append(number)
            number = self._numbers.get((trial, state))
        self.passed[trial], self.current[trial] = passed, number
