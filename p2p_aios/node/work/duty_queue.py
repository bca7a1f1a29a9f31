"""Which duties are begun next: those that fell due last first, then the others in turn.

Strangers decide how many duties a node has. They can open tasks for its contributors, or name it as
the home of workers that it cannot reach. So the queue looks at a limited number of duties after
each block, and workers that have never finished a duty here share a part of the slots.
"""

from collections import Counter, OrderedDict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from p2p_aios.node.work.kinds import Duty
from p2p_aios.units import Address

DUTIES_MAX: Final = 512
"""Duties of contributors under way at once; further ones wait for a later block."""
OWN_MAX: Final = 512
"""Likewise of the validator's own duties, for each kind: no kind can keep another one waiting."""
STRANGERS_MAX: Final = 64
"""Duties of contributors under way at once, where one that never finished a duty here waits."""
LOOKS_MAX: Final = 1024
"""Waiting duties looked at after one block."""
RETRY_S: Final = 1.0
"""Pause after a duty's first failure; it doubles with each further one."""


@dataclass(frozen=True, slots=True)
class _Failure:
    """Of a duty that is still due."""

    rest_s: float
    rests_until_s: float


class DutyQueue:
    """The duties that wait, and those under way."""

    def __init__(self, due: dict[Duty, None]) -> None:
        """`due` says which of them still count; it belongs to a `DutyBook`."""
        self._due = due
        self._waiting: OrderedDict[Duty, None] = OrderedDict()
        self._under_way: set[Duty] = set()
        self._slots: Counter[type[Duty] | None] = Counter()
        """How many are under way: the validator's own by kind, those of contributors at None."""
        self._failures: dict[Duty, _Failure] = {}
        self._known: set[Address] = set()
        """Workers that have finished a duty here."""

    def add(self, fresh: Iterable[Duty]) -> None:
        """What has fallen due goes first; the validator's own duties go before all others."""
        for duty in sorted(fresh, key=lambda duty: duty.worker is None):
            self._waiting[duty] = None
            self._waiting.move_to_end(duty, last=False)

    def begin(self, now_s: float) -> Iterator[Duty]:
        """The duties to begin now; each must end with `finish` or `fail`."""
        for _ in range(min(LOOKS_MAX, len(self._waiting))):
            duty, _ = self._waiting.popitem(last=False)
            if duty in self._under_way:
                continue
            if duty not in self._due:
                self._failures.pop(duty, None)
            elif self._rests(duty, now_s) or not self._has_room(duty):
                self._waiting[duty] = None
            else:
                self._under_way.add(duty)
                self._slots[_slot_of(duty)] += 1
                yield duty

    def finish(self, duty: Duty) -> None:
        """It was done, or is not due any more."""
        if duty.worker is not None:
            self._known.add(duty.worker)
        self._failures.pop(duty, None)
        self._leave(duty)

    def fail(self, duty: Duty, now_s: float, rest_s_max: float) -> None:
        """Let it rest, longer after each failure: some duties always fail, and an attempt may cost
        seconds of work. Meanwhile others have its slot."""
        known = self._failures.get(duty)
        rest_s = RETRY_S if known is None else min(2 * known.rest_s, rest_s_max)
        self._failures[duty] = _Failure(rest_s, now_s + rest_s)
        self._leave(duty)

    def _leave(self, duty: Duty) -> None:
        self._under_way.discard(duty)
        self._slots[_slot_of(duty)] -= 1
        # Where it is still due, because a transaction was lost or work failed, it is begun again.
        self._waiting[duty] = None

    def _rests(self, duty: Duty, now_s: float) -> bool:
        failure = self._failures.get(duty)
        return failure is not None and now_s < failure.rests_until_s

    def _has_room(self, duty: Duty) -> bool:
        if duty.worker is None:
            return self._slots[_slot_of(duty)] < OWN_MAX
        limit = DUTIES_MAX if duty.worker in self._known else min(STRANGERS_MAX, DUTIES_MAX)
        return self._slots[None] < limit


def _slot_of(duty: Duty) -> type[Duty] | None:
    return type(duty) if duty.worker is None else None
