"""Brings questions to engines. Each engine takes all that wait whenever it has finished a step."""

import logging
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count
from math import inf
from typing import Any, Final, Protocol

import trio

from compute.answers.engine import EngineStep
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.types.answers import ModelQuestion

TRIES_MAX: Final = 2
"""A question whose engine fails is given to another one. It gives the same answer."""
OnPiece = Callable[[str], Awaitable[None]]
log = logging.getLogger(__name__)


class Stepper(Protocol):
    """An `Engine`, or what stands for one on another machine."""

    def step(
        self, added: Mapping[int, ModelQuestion], dropped: Collection[int] = ()
    ) -> dict[int, EngineStep]: ...


@dataclass(frozen=True, slots=True)
class BatchLimits:
    """For one engine."""

    batch: int
    places: int
    """Questions that are answered or wait. One more is refused."""


@dataclass(slots=True)
class _Ticket:
    question: ModelQuestion
    steps: trio.MemorySendChannel[EngineStep | None]
    """None: its engine has failed."""
    is_gone: bool = False


@dataclass(slots=True)
class Batcher:
    open_engine: Callable[[], Stepper]
    """It blocks."""
    limits: BatchLimits
    engines: int = 1
    on_batch: Callable[[int], None] = lambda _: None
    taken: int = 0
    """Number of places."""
    _waiting: deque[_Ticket] = field(default_factory=deque)
    _idle: trio.lowlevel.ParkingLot = field(default_factory=trio.lowlevel.ParkingLot)
    _numbers: Iterator[int] = field(default_factory=count)
    _is_closing: bool = False
    _scope: trio.CancelScope = field(default_factory=trio.CancelScope)

    async def run(self, *, task_status: Any = trio.TASK_STATUS_IGNORED) -> None:
        """It has started when its engines are ready. Raises as `open_engine`."""
        engines = [await self._open() for _ in range(self.engines)]
        with self._scope:
            async with trio.open_nursery() as nursery:
                while engines:
                    nursery.start_soon(self._drive, engines.pop())
                task_status.started()

    def close(self) -> None:
        """End `run` as soon as all places are free."""
        self._is_closing = True
        if not self.taken:
            self._scope.cancel()

    @contextmanager
    def holding(self, questions: int) -> Iterator[None]:
        """Hold places for `answer`. Raises Unavailable(`overloaded`)."""
        places = min(questions, self.limits.batch)
        if self.taken + places > self.limits.places * self.engines:
            why = "the agent has too many questions; try again in a moment"
            raise Unavailable("overloaded", why, Trait.AGAIN)
        self.taken += places
        try:
            yield
        finally:
            self.taken -= places
            if self._is_closing:
                self.close()

    async def answer(
        self, questions: Sequence[ModelQuestion], on_piece: OnPiece | None = None
    ) -> list[EngineStep]:
        """The last step of each. If this is cancelled, their work stops after the current step.

        on_piece: for a single question. Raises Unavailable(`agent_failed`), and Invalid for the
        first unfit question.
        """
        last: list[EngineStep] = []
        for start in range(0, len(questions), self.limits.batch):
            queued = [self._queue(one) for one in questions[start : start + self.limits.batch]]
            try:
                for ticket, steps in queued:
                    last.append(await self._follow(ticket, steps, on_piece))
            finally:
                for ticket, _ in queued:
                    ticket.is_gone = True
                if len(self._waiting) > 2 * self.limits.places * self.engines:
                    self._waiting = deque(own for own in self._waiting if not own.is_gone)
        return last

    def _queue(self, question: ModelQuestion) -> tuple[_Ticket, Any]:
        # Without a bound, a slow reader cannot hold up the batch. The answer has one.
        send, receive = trio.open_memory_channel[EngineStep | None](inf)
        ticket = _Ticket(question, send)
        self._waiting.append(ticket)
        self._idle.unpark()
        return ticket, receive

    async def _follow(self, ticket: _Ticket, steps: Any, on_piece: OnPiece | None) -> EngineStep:
        tries, text, told = 1, "", 0
        while True:
            step: EngineStep | None = await steps.receive()
            if step is None:
                if (tries := tries + 1) > TRIES_MAX:
                    raise Unavailable("agent_failed", "the model has failed", Trait.AGAIN)
                text = ""
                self._waiting.appendleft(ticket)
                self._idle.unpark()
                continue
            text += step.require().piece
            if on_piece is not None and len(text) > told:
                await on_piece(text[told:])
                told = len(text)
            if step.digest is not None:
                return step

    async def _drive(self, engine: Stepper) -> None:
        running: dict[int, _Ticket] = {}
        while True:
            while not (running or self._waiting):
                await self._idle.park()
            dropped = [number for number, ticket in running.items() if ticket.is_gone]
            running = {number: ticket for number, ticket in running.items() if not ticket.is_gone}
            added = {}
            while self._waiting and len(running) < self.limits.batch:
                if not (ticket := self._waiting.popleft()).is_gone:
                    running[number := next(self._numbers)] = ticket
                    added[number] = ticket.question
            try:
                steps = await _in_thread(engine.step, added, dropped)
            except Exception as error:  # noqa: BLE001
                # Boundary. Its message may repeat a question, so it is not logged.
                log.error("an engine has failed (%s), and starts again", type(error).__name__)
                while running:
                    running.popitem()[1].steps.send_nowait(None)
                engine = await self._open()
                continue
            self.on_batch(len(running))
            for number, step in steps.items():
                running[number].steps.send_nowait(step)
                if step.digest or step.fault:
                    del running[number]

    async def _open(self) -> Stepper:
        engine: Stepper = await _in_thread(self.open_engine)
        return engine


async def _in_thread(work: Callable[..., Any], *arguments: Any) -> Any:
    return await trio.to_thread.run_sync(work, *arguments, abandon_on_cancel=True)  # type: ignore[call-arg]
