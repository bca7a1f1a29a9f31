"""Takes one run of the core to its end. It keeps the promises of `core.messages`, and no more."""

import heapq
from itertools import count

from compute.sdk.buying.core import messages as m
from compute.sdk.buying.core import step as core
from compute.sdk.buying.core.state import Buyer, Goal
from p2p_aios.errors import AiosError, Unavailable
from tests.sim.buyer.chain import BLOCK_S
from tests.sim.buyer.effects import Effects
from tests.sim.buyer.invariants import Invariants

ANSWER_S = 0.05
LATE_BLOCKS_MAX = 3
_Later = list[tuple[float, int, m.Event]]


class Crashed(Exception):
    """The buyer's process has died. Only its journal is left."""


class _Finished(Exception):
    def __init__(self, error: AiosError | None) -> None:
        self.error = error


class Run:
    def __init__(self, buyer: Buyer, effects: Effects, invariants: Invariants) -> None:
        self.buyer, self.effects, self.invariants = buyer, effects, invariants
        self.network, self.faults = effects.network, effects.network.faults
        self._aside: _Later = []
        """The answers of fetches and checks, which run beside all else."""
        self._repeated: _Later = []
        self._numbers = count()

    def run(self, stop_height: int | None = None) -> AiosError | None:
        """Returns the error with which the run ends. Raises Crashed.

        stop_height: from then on, another program asks it to stop.
        """
        self.effects.begin_run()
        try:
            self._hear(m.Tick())
            while self.buyer.goal is Goal.BUY:
                self._rest(core.rest_s(self.buyer))
                if stop_height is not None and self.network.height >= stop_height:
                    self._hear(m.StopAsked())
                self._hear(m.Tick())
            while self._aside:
                self._wait(self._aside[0][0] - self.network.now_s)
        except _Finished as end:
            return end.error
        return self.buyer.skipped

    def _hear(self, event: m.Event) -> None:
        self.network.note(">", event)
        is_awaited = isinstance(event, m.Checked) and event.check == self.buyer.check
        entry = self.buyer.book.parts[event.check.number] if is_awaited else None
        effects = core.step(self.buyer, event, self.network.now_s)
        if effects and isinstance(effects[0], m.Store):
            self._may_crash()
            self.network.note("  <", store := effects.pop(0))
            self.effects.job.journal.store(store.writes)
            self.invariants.after_store(self.buyer, store.writes)
        if entry:
            self.invariants.note_check(event, {entry.job} if entry.is_fetched else set())
        for effect in effects:
            self._may_crash()
            self.network.note("  <", effect)
            self._carry_out(effect)
            self._hear_due(self._repeated)

    def _carry_out(self, effect: m.Effect) -> None:
        if isinstance(effect, m.Finish):
            raise _Finished(effect.error)
        if isinstance(effect, m.Tell):
            return
        if isinstance(effect, m.Submit):
            self.invariants.before_submit(self.effects.signed[effect.signed])
        answer, delay_s = self._answer(effect), ANSWER_S
        if self.network.hinders(self.faults.late_reply):
            delay_s = self._draw_delay_s()
        is_aside = isinstance(effect, m.Fetch | m.Check) and self.buyer.terms.confidential
        if not is_aside:
            self._wait(delay_s)
        if answer is None:
            return
        if self.network.hinders(self.faults.repeated_reply):
            first_s = delay_s if is_aside else 0
            self._put(self._repeated, answer, first_s + self._draw_delay_s())
        if is_aside:
            self._put(self._aside, answer, delay_s)
        else:
            self._hear(answer)

    def _answer(self, effect: m.Effect) -> m.Event | None:
        """A check needs no node, so its answer is never lost."""
        network, is_remote = self.network, not isinstance(effect, m.Check)
        silence = m.Failed(effect, Unavailable("node_unreachable", "the node does not answer"))
        is_lost = is_remote and network.hinders(self.faults.lost_reply)
        if (is_remote and self.effects.node.is_down) or (is_lost and network.random.random() < 0.5):
            self.effects.skip(effect)
            return silence
        try:
            answer = self.effects.carry_out(effect)
        except AiosError as fault:
            answer = m.Failed(effect, fault)
        return silence if is_lost else answer

    def _may_crash(self) -> None:
        if self.network.hinders(self.faults.crash):
            raise Crashed

    def _draw_delay_s(self) -> float:
        return self.network.random.random() ** 3 * LATE_BLOCKS_MAX * BLOCK_S

    def _put(self, later: _Later, event: m.Event, delay_s: float) -> None:
        heapq.heappush(later, (self.network.now_s + delay_s, next(self._numbers), event))

    def _hear_due(self, later: _Later) -> None:
        while later and later[0][0] <= self.network.now_s:
            self._hear(heapq.heappop(later)[-1])

    def _wait(self, seconds: float) -> None:
        end_s = self.network.now_s + seconds
        while self._aside and self._aside[0][0] <= end_s + 1e-6:
            due_s, _, event = heapq.heappop(self._aside)
            self.network.wait(max(0, due_s - self.network.now_s))
            self._hear(event)
        self.network.wait(max(0, end_s - self.network.now_s))

    def _rest(self, seconds: float) -> None:
        """Most looks within one block show nothing new, so most worlds leave them out."""
        self._wait(seconds if self.network.conditions.looks_often else max(seconds, BLOCK_S))
        self._hear_due(self._repeated)
        self.invariants.require_progress()
