"""Shares long-lived actors among the parts that a worker calculates.

An actor has one call at a time, and no part waits for the actor of another job: it gets a further
one, and both share the cores. So a slow row, a download or a crash concerns only its own job.

Each part has a thread, which holds the pool's lock except in `wait`.
"""

import os
import pickle
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import count
from threading import Event, Lock, Thread
from typing import Any, Final, NamedTuple, Protocol

from compute.contributor.batches.activity import ActivityWriter, RunningPart
from compute.contributor.pool.actor import ActorShare
from compute.contributor.pool.process import DROPPING_S_MAX
from compute.models.overtime import check_overtime
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.types.gateway import Failure, error_of
from p2p_aios.units import Cid

ACTORS_PER_CORE_MAX: Final = 2
FURTHER_ACTORS_MAX: Final = 2
"""Both limits are for each machine and kind of work."""
SPARE_S: Final = 120.0
"""An idle actor ends after this time, if a lone job would not need it."""
SURVEY_S: Final = 1.0
"""Time between two looks at the machines."""
WAIT_S: Final = 0.2
"""Longest time until a dropped part or a late piece is noticed. An answer is noticed at once."""


class WorkKind(IntEnum):
    """Each has its own actors, and may use all cores."""

    BATCH = 0
    TRAINING = 1


class PoolMachine(NamedTuple):
    id: str
    host: str
    ip: str


class ActorAnswer(NamedTuple):
    actor: "PlacedActor"
    call: Future[bytes]
    value: Any
    """The result of the work, or an AiosError."""
    has_died: bool


@dataclass(slots=True, eq=False)
class PartRun:
    """A part, while it is calculated."""

    kind: WorkKind
    job: object
    work: Callable[..., object]
    """What its actors call. One that has had an equal work is warm."""
    shown: RunningPart | None = None
    is_large: bool = False
    """Whether it has chats of a large model. One actor of a machine takes them, on many threads."""
    pack_work: Callable[[], object] | None = None
    """Makes what a cold actor gets in place of `work`, if that is too slow for each part."""
    stored_work: object = None
    ended_s: float = 0.0
    answers: list[ActorAnswer] = field(default_factory=list)
    news: Event = field(default_factory=Event)


@dataclass(slots=True, eq=False)
class PlacedActor:
    machine: PoolMachine
    run: PartRun
    """Of its latest call."""
    handle: Any = None
    """None before its first call."""
    work: object = None
    """What it has loaded, or loads now."""
    call: Future[bytes] | None = None
    is_loading: bool = False
    holds_large: bool = False
    """Whether it may still have the weights of a large model."""
    has_core: bool = False
    """Whether its call reserves a core in Ray."""
    share: ActorShare = field(default_factory=ActorShare)


class PoolMachines(Protocol):
    """Where actors run."""

    is_ray: bool

    def count_cores(self) -> dict[PoolMachine, int]:
        """Find the machines that are on, with the cores that the worker may use."""

    def start(self, machine: PoolMachine, /) -> object:
        """Start a `WorkActor`, and return its handle."""

    def call(self, actor: PlacedActor, method: str, *arguments: object) -> Future[bytes]:
        """Call it without waiting."""

    def kill(self, actor: PlacedActor) -> None:
        """End its process."""

    def put(self, value: object) -> object:
        """Prepare an argument for many calls."""

    def offer(self, cids: Iterable[Cid], load: Callable[[Cid], bytes], /) -> Callable[[Cid], bytes]:
        """Make a function with which an actor loads those of these blobs that it needs."""

    def is_giving_way(self, may_begin: bool, /) -> bool:
        """Tell whether batches pause for a placement group, which does not queue with tasks."""


class ActorPool:
    """Follows the machines that come and go, and replaces dead actors."""

    def __init__(self, machines: PoolMachines, activity: ActivityWriter) -> None:
        self.machines, self.activity = machines, activity
        self.cores = machines.count_cores()
        self.runs: list[PartRun] = []
        self.useful_s: dict[PoolMachine, float] = {}
        """When each has last given rows for which a part waited."""
        self.told: dict[PoolMachine, str] = {}
        """The latest fault of each that was logged."""
        self._actors: list[PlacedActor] = []
        self._lock, self._numbers = Lock(), count(1)
        Thread(target=self._survey, daemon=True).start()

    @contextmanager
    def running(self, run: PartRun) -> Iterator[None]:
        """Let a part use the pool. At the end, its open calls are dropped."""
        with self._lock:
            self.runs.append(run)
            try:
                self._collect()
                yield
            finally:
                self.runs.remove(run)
                run.stored_work, run.ended_s = None, time.monotonic()
                self._collect()

    def busy(self, machine: PoolMachine, kind: WorkKind) -> list[PlacedActor]:
        return [actor for actor in self._placed(machine, kind) if actor.call is not None]

    def find_actor(self, run: PartRun, machine: PoolMachine) -> PlacedActor | None:
        """Choose a warm actor, else an idle one, else a new one. None if the machine is full."""
        placed = self._placed(machine, run.kind)
        if idle := [actor for actor in placed if actor.call is None]:
            # A large model replaces the one that an actor holds, and does not join it.
            return max(idle, key=lambda it: (it.work == run.work, it.holds_large == run.is_large))
        if len(placed) >= ACTORS_PER_CORE_MAX * self.cores[machine] + FURTHER_ACTORS_MAX:
            if (unused := next(filter(self._is_unused, placed), None)) is None:
                return None
            self.end(unused)
        return PlacedActor(machine, run)

    def ask(self, actor: PlacedActor, run: PartRun, *arguments: object) -> Future[bytes]:
        """Let an actor call the part's work. `wait` gives the answer."""
        if actor.handle is None:
            actor.handle = self.machines.start(actor.machine)
            self._actors.append(actor)
        work, actor.is_loading = None, actor.work != run.work
        if actor.is_loading:
            if run.stored_work is None:
                run.stored_work = self.machines.put(run.pack_work() if run.pack_work else run.work)
            work = run.stored_work
        actor.run, actor.work = run, run.work
        actor.holds_large |= run.is_large
        self._share_cores(actor.machine, run.kind, actor)
        number = next(self._numbers)
        actor.call = self.machines.call(actor, "run", number, actor.share, work, *arguments)
        actor.call.add_done_callback(self._wake)
        return actor.call

    def wait(self, run: PartRun) -> list[ActorAnswer]:
        """Wait a moment for answers. Raises Unavailable(`ray_failed`), and as `check_overtime`."""
        if not self.cores:
            raise Unavailable("ray_failed", "no machine of the Ray cluster offers a CPU")
        self._lock.release()
        run.news.wait(WAIT_S)
        run.news.clear()
        self._lock.acquire()
        check_overtime()
        self._collect()
        answers, run.answers = run.answers, []
        return answers

    def end(self, actor: PlacedActor) -> None:
        if actor in self._actors:
            self._actors.remove(actor)
            self.machines.kill(actor)

    def end_idle(self, kind: WorkKind) -> None:
        with self._lock:
            for actor in self._actors.copy():
                if actor.run.kind is kind and actor.call is None:
                    self.end(actor)

    def _placed(self, machine: PoolMachine, kind: WorkKind) -> list[PlacedActor]:
        return [own for own in self._actors if own.machine == machine and own.run.kind is kind]

    def _wake(self, _: object) -> None:
        """It takes no lock, because a thread of Ray calls it."""
        for run in self.runs.copy():
            run.news.set()

    def _collect(self) -> None:
        for actor in self._actors.copy():
            if actor.call is not None and (actor.call.done() or actor.machine not in self.cores):
                self._take_answer(actor, actor.call)
        for machine in self.cores:
            for kind in WorkKind:
                self._share_cores(machine, kind)
        places = [own.machine for own in self._actors if own.run.kind is WorkKind.BATCH]
        self.activity.show_actors(Counter((own.host, own.ip) for own in places if own.ip))
        self.activity.show_part(next((run.shown for run in self.runs if run.shown), None))

    def _take_answer(self, actor: PlacedActor, call: Future[bytes]) -> None:
        actor.call = None
        death = call.exception() if call.done() else ConnectionError("the machine has left")
        if death is not None:
            self.end(actor)
            why = str(death).strip().rpartition("\n")[2]
            fault = Unavailable("ray_failed", f"its actor on {actor.machine.host} failed: {why}")
            value: object = fault if self.machines.is_ray else death
        elif isinstance(value := pickle.loads(call.result()), Failure):
            value = error_of(value)
        if isinstance(value, AiosError) and actor.is_loading:
            actor.work = None
        if actor.run in self.runs:
            actor.run.answers.append(ActorAnswer(actor, call, value, death is not None))

    def _share_cores(self, machine: PoolMachine, kind: WorkKind, *new: PlacedActor) -> None:
        """If there are more actors than cores, all keep to the same CPUs, and so to the limit."""
        busy, cores = [*self.busy(machine, kind), *new], self.cores[machine]
        first = os.getpid() + kind * cores  # So the workers of a machine mostly choose others.
        cpus = range(first, first + cores) if len(busy) > cores else range(0)
        is_spread = self.machines.is_ray and kind is WorkKind.BATCH
        wide = [actor for actor in busy if actor.run.is_large or not is_spread]
        left = cores - (len(busy) - len(wide))
        for actor in busy:
            threads = max(1, (left + wide.index(actor)) // len(wide)) if actor in wide else 1
            is_wanted = actor.run in self.runs or actor.is_loading  # The next part needs the model.
            share = ActorShare(threads if is_wanted else 0, cpus)
            if share != actor.share and actor.call is not None:
                self.machines.call(actor, "steer", next(self._numbers), share)
            actor.share = share

    def _survey(self) -> None:
        while True:
            time.sleep(SURVEY_S)
            cores = self.machines.count_cores()
            with self._lock:
                self.cores = cores
                self._collect()
                for actor in filter(self._is_needless, self._actors[::-1]):
                    self.end(actor)

    def _is_unused(self, actor: PlacedActor) -> bool:
        is_awaited = actor.call and actor.is_loading and actor.work in [r.work for r in self.runs]
        return actor.run not in self.runs and not is_awaited

    def _is_needless(self, actor: PlacedActor) -> bool:
        if actor.machine not in self.cores:
            return True
        unused_s = time.monotonic() - actor.run.ended_s if self._is_unused(actor) else 0
        if actor.call is not None:
            return unused_s > DROPPING_S_MAX
        kept = self.cores[actor.machine] if self.machines.is_ray else 1
        placed = self._placed(actor.machine, actor.run.kind)
        is_second_copy = actor.holds_large and sum(own.holds_large for own in placed) > 1
        return unused_s > SPARE_S and (is_second_copy or len(placed) > kept)
