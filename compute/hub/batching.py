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

from compute.answers.api import WRITING, EngineStep
from compute.answers.skills import parse_object
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.types.answers import ModelQuestion

TRIES_MAX: Final = 2
"""A question whose engine fails is given to another one. It gives the same answer."""
HOMES_MAX: Final = 4096
"""Of so many chats, it is known which engine has their attention cache."""
OnPiece = Callable[[str], Awaitable[None]]
log = logging.getLogger(__name__)


@dataclass(slots=True)
class _PieceStream:
    """Tells each piece of a text once, also if another engine has to write it again."""

    on_piece: OnPiece | None
    written: str = ""
    told: str = ""

    async def add(self, piece: str, is_last: bool) -> None:
        """Raises Unavailable(`agent_failed`)."""
        self.written = text = self.written + piece
        if not (text.startswith(self.told) or (self.told.startswith(text) and not is_last)):
            # The engine before had damaged weights, and what it has written is out.
            raise Unavailable("agent_failed", "the model has failed", Trait.AGAIN)
        if self.on_piece is not None and len(text) > len(self.told):
            await self.on_piece(text[len(self.told) :])
            self.told = text


class Stepper(Protocol):
    """An `Engine`, or what stands for one on another machine."""

    def step(
        self,
        added: Mapping[int, ModelQuestion],
        dropped: Collection[int] = (),
        callers: Mapping[int, bytes] | None = None,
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
    caller: bytes | None
    chat: int | None
    """The same for all turns of a caller's chat. None if any engine is as good as another."""
    home: int | None
    """The engine of the turn before. Others take the question only while that one is full."""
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
    _homes: dict[int | None, int] = field(default_factory=dict)
    _full: set[int] = field(default_factory=set)
    _is_closing: bool = False
    _scope: trio.CancelScope = field(default_factory=trio.CancelScope)

    async def run(self, *, task_status: Any = trio.TASK_STATUS_IGNORED) -> None:
        """It has started when its engines are ready. Raises as `open_engine`."""
        engines = [await self._open() for _ in range(self.engines)]
        with self._scope:
            async with trio.open_nursery() as nursery:
                while engines:
                    nursery.start_soon(self._drive, engines.pop(), len(engines))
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
        self,
        questions: Sequence[ModelQuestion],
        on_piece: OnPiece | None = None,
        caller: bytes | None = None,
        on_thought: OnPiece | None = None,
    ) -> list[EngineStep]:
        """The last step of each. If this is cancelled, their work stops after the current step.

        Many questions queue a batch at a time, so other calls come between them.
        on_piece, on_thought: for a single question.
        caller: for whom attention caches are kept and used.
        Raises Unavailable(`agent_failed`), and Invalid for the first unfit question.
        """
        last: list[EngineStep] = []
        for start in range(0, len(questions), self.limits.batch):
            batch = questions[start : start + self.limits.batch]
            queued = [self._queue(question, caller) for question in batch]
            try:
                for ticket, steps in queued:
                    with naming_input(len(last), len(questions)):
                        last.append(await self._follow(ticket, steps, on_piece, on_thought))
            finally:
                for ticket, _ in queued:
                    ticket.is_gone = True
                if len(self._waiting) > 2 * self.limits.places * self.engines:
                    self._waiting = deque(own for own in self._waiting if not own.is_gone)
        return last

    def _queue(self, question: ModelQuestion, caller: bytes | None) -> tuple[_Ticket, Any]:
        # Without a bound, a slow reader cannot hold up the batch. The answer has one.
        send, receive = trio.open_memory_channel[EngineStep | None](inf)
        has_home = self.engines > 1 and caller is not None and question.skill in WRITING
        chat = hash((caller, _beginning(question))) if has_home else None
        ticket = _Ticket(question, send, caller, chat, self._homes.pop(chat, None))
        self._waiting.append(ticket)
        self._idle.unpark_all()
        return ticket, receive

    async def _follow(
        self, ticket: _Ticket, steps: Any, on_piece: OnPiece | None, on_thought: OnPiece | None
    ) -> EngineStep:
        tries, thought, text = 1, _PieceStream(on_thought), _PieceStream(on_piece)
        while True:
            step: EngineStep | None = await steps.receive()
            if step is None:
                if (tries := tries + 1) > TRIES_MAX:
                    raise Unavailable("agent_failed", "the model has failed", Trait.AGAIN)
                thought.written, text.written, ticket.home = "", "", None
                self._waiting.appendleft(ticket)
                self._idle.unpark_all()
                continue
            await thought.add(step.require().thought, step.digest is not None)
            await text.add(step.piece, step.digest is not None)
            if step.digest is not None:
                return step

    async def _drive(self, engine: Stepper, home: int) -> None:
        running: dict[int, _Ticket] = {}
        while True:
            dropped = [number for number, ticket in running.items() if ticket.is_gone]
            running = {number: ticket for number, ticket in running.items() if not ticket.is_gone}
            taken = self._take(home, self.limits.batch - len(running))
            running |= taken
            if not (running or dropped):
                await self._idle.park()
                continue
            added = {number: ticket.question for number, ticket in taken.items()}
            callers = {number: own.caller for number, own in taken.items() if own.caller}
            try:
                steps = await _in_thread(engine.step, added, dropped, callers)
            except Exception as error:  # noqa: BLE001
                # Boundary. Its message may repeat a question, so it is not logged.
                log.error("an engine has failed (%s), and starts again", type(error).__name__)
                while running:
                    running.popitem()[1].steps.send_nowait(None)
                self._mark_full(home)
                engine = await self._open()
                continue
            self.on_batch(len(running))
            for number, step in steps.items():
                running[number].steps.send_nowait(step)
                if step.digest or step.fault:
                    self._settle(running.pop(number).chat, home)

    def _take(self, home: int, room: int) -> dict[int, _Ticket]:
        taken, passed = dict[int, _Ticket](), []
        self._full.discard(home)
        while self._waiting and len(taken) < room:
            if (ticket := self._waiting.popleft()).home not in (None, home, *self._full):
                passed.append(ticket)
            elif not ticket.is_gone:
                taken[next(self._numbers)] = ticket
        self._waiting.extendleft(reversed(passed))
        if len(taken) == room:
            self._mark_full(home)
        return taken

    def _mark_full(self, home: int) -> None:
        self._full.add(home)
        self._idle.unpark_all()

    def _settle(self, chat: int | None, home: int) -> None:
        if chat is not None:
            self._homes[chat] = home
        if len(self._homes) > HOMES_MAX:
            del self._homes[next(iter(self._homes))]

    async def _open(self) -> Stepper:
        engine: Stepper = await _in_thread(self.open_engine)
        return engine


@contextmanager
def naming_input(index: int, inputs: int) -> Iterator[None]:
    """An Invalid that is raised inside says which of several inputs it is about, from 0."""
    try:
        yield
    except Invalid as fault:
        if inputs > 1:
            fault.message, fault.details["index"] = f"input {index}: {fault.message}", index
        raise


def _beginning(question: ModelQuestion) -> str:
    """The first message of the user, or the first characters of a prompt."""
    arguments = parse_object(question.input, "an input")
    said = (own["content"] for own in arguments.get("messages", ()) if own["role"] == "user")
    return next(said, str(arguments.get("prompt"))[:64])


async def _in_thread(work: Callable[..., Any], *arguments: Any) -> Any:
    return await trio.to_thread.run_sync(work, *arguments, abandon_on_cancel=True)  # type: ignore[call-arg]
