"""Calculates the parts of several trainings at once, each on one actor of a Ray cluster.

A machine runs at most one part for each core, and its parts share all its cores. The actors reserve
none in Ray, because batches and learning rounds cannot wait a minute for a core.
"""

import os
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from typing import Any, Final

import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

from compute.contributor.batches.actors import find_cores
from compute.contributor.batches.process import BatchConsent
from compute.contributor.trainings.store import RunningTraining, TrainingStore
from compute.fitting.parts import PartState, run_part
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.types.compute import JobId
from p2p_aios.types.gateway import Failure, error_of, failure_of
from p2p_aios.types.job_work import TrainingPart
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import Cid

WAIT_S: Final = 0.5
"""Longest time between two looks at the wanted parts and the machines."""


class TrainingActor:
    """Calculates one part at a time, and keeps rows and base. A second thread is for `share`."""

    def __init__(self) -> None:
        from threadpoolctl import threadpool_limits

        os.environ.update(ONE_THREAD)
        threadpool_limits(1)
        self._threads = 1

    def share(self, threads: int) -> None:
        """Use so many threads from the next step on. That changes no bit."""
        self._threads = threads

    def calculate(
        self, part: TrainingPart, blobs: Mapping[Cid, Any], bases: AllowedBases
    ) -> PartState | Failure:
        """blobs: references into Ray's object store, so that opened rows are not fetched again."""
        from compute.exact.compiling import using_threads

        def load(cid: Cid) -> bytes:
            return bytes(ray.get(blobs[cid]))

        def set_threads(*_: object) -> None:
            threads.close()
            threads.enter_context(using_threads(self._threads))

        before = None if part.state is None else load(part.state)
        with ExitStack() as threads:
            set_threads()
            try:
                return run_part(part.work, part.number, before, load, bases, set_threads)
            except AiosError as error:  # Ray would wrap it in an exception of its own.
                return failure_of(0, error)


_ACTOR: Final[Any] = ray.remote(num_cpus=0, max_concurrency=2)(TrainingActor)


@dataclass(slots=True, eq=False)
class _PlacedActor:
    actor: Any
    node: str
    threads: int = 1
    inputs: tuple[Cid, ...] = ()
    """The rows that it has opened."""


@dataclass(frozen=True, slots=True)
class _PartCall:
    placed: _PlacedActor
    answer: Any
    running: RunningTraining


class TrainingActors:
    """Follows the machines that come and go. For a Ray driver."""

    def __init__(
        self,
        store: TrainingStore,
        consent: BatchConsent,
        contributor: str | None,
        end: Callable[[TrainingPart, AiosError | None], None],
    ) -> None:
        """contributor: use only the machine with this label. end: hears of each ended part."""
        self._store, self._consent, self._contributor, self._end = store, consent, contributor, end
        self._cores: Counter[str] = Counter()
        self._hosts: dict[str, str] = {}
        self._idle: list[_PlacedActor] = []
        self._calls: dict[TrainingPart, _PartCall] = {}
        self._blobs: dict[Cid, Any] = {}
        self._failures: Counter[tuple[JobId, str]] = Counter()
        """By training and machine. One that lacks the base or the memory leaves it to others."""
        self._shown: list[RunningTraining] = []

    def advance(self, wanted: Sequence[TrainingPart]) -> bool:
        """Work on these parts for a moment, and stop all others.

        Returns whether any has run. Raises as `find_cores`.
        """
        self._survey()
        for part in self._calls.keys() - set(wanted):
            ray.kill(self._calls.pop(part).placed.actor)
        if needed := {cid for part in wanted for cid in part.blobs}:
            self._blobs = {cid: blob for cid, blob in self._blobs.items() if cid in needed}
        for part in wanted:
            try:
                if part not in self._calls and (node := self._choose_machine(part)):
                    self._begin(part, node)
            except AiosError as fault:
                self._end(part, fault)
        self._share_cores()
        self._show()
        parts = {call.answer: part for part, call in self._calls.items()}
        if parts:
            for answer in ray.wait(list(parts), timeout=WAIT_S)[0]:
                self._end(parts[answer], self._take_answer(parts[answer]))
        return bool(parts)

    def _survey(self) -> None:
        cores = find_cores(self._consent.threads, self._contributor)
        self._cores = Counter(node for _, node, _ in cores)
        self._hosts = {node: host for _, node, (host, _) in cores}
        self._idle = [placed for placed in self._idle if placed.node in self._cores]

    def _choose_machine(self, part: TrainingPart) -> str | None:
        """The one on which it gets the most cores. None if it has to wait."""
        if not self._cores:
            raise Unavailable("ray_failed", "no machine of the Ray cluster offers a CPU")
        failures = {node: self._failures[part.training, node] for node in self._cores}
        fewest = min(failures.values())
        shares = {
            node: cores / (len(self._busy_on(node)) + 1)
            for node, cores in self._cores.items()
            if failures[node] == fewest
        }
        best = max(shares, key=shares.__getitem__)
        return best if shares[best] >= 1 else None

    def _begin(self, part: TrainingPart, node: str) -> None:
        for cid in part.blobs:
            if cid not in self._blobs:
                self._blobs[cid] = ray.put(self._store.load(cid))
        if idle := [placed for placed in self._idle if placed.node == node]:
            placed = max(idle, key=lambda placed: placed.inputs == part.work.inputs)
            self._idle.remove(placed)
        else:
            place = NodeAffinitySchedulingStrategy(node, soft=False)
            placed = _PlacedActor(_ACTOR.options(scheduling_strategy=place).remote(), node)
        placed.inputs = part.work.inputs
        blobs = {cid: self._blobs[cid] for cid in part.blobs}
        answer = placed.actor.calculate.remote(part, blobs, self._consent.bases)
        running = RunningTraining.begin(part, self._hosts[node], placed.threads)
        self._calls[part] = _PartCall(placed, answer, running)

    def _share_cores(self) -> None:
        for node, cores in self._cores.items():
            busy = self._busy_on(node)
            for number, placed in enumerate(busy):
                threads = max(1, (cores + number) // len(busy))
                if threads != placed.threads:
                    placed.threads = threads
                    placed.actor.share.remote(threads)

    def _show(self) -> None:
        shown = [
            replace(call.running, threads=call.placed.threads) for call in self._calls.values()
        ]
        if shown != self._shown:
            self._shown = shown
            self._store.show_running(shown)

    def _take_answer(self, part: TrainingPart) -> AiosError | None:
        """Store the outcome, or return why there is none."""
        call = self._calls.pop(part)
        try:
            answer = ray.get(call.answer)
            self._idle.append(call.placed)
        except ray.exceptions.RayError as error:
            ray.kill(call.placed.actor)
            why = str(error).strip().rpartition("\n")[2]
            fault = Unavailable("ray_failed", f"its actor on {call.running.host} failed: {why}")
            answer = failure_of(0, fault)
        if isinstance(answer, Failure):
            self._failures[part.training, call.placed.node] += 1
            return error_of(answer)
        try:
            self._store.put_outcome(part, answer.state, answer.is_last)
        except Unavailable as unwritten:
            return unwritten
        return None

    def _busy_on(self, node: str) -> list[_PlacedActor]:
        return [call.placed for call in self._calls.values() if call.placed.node == node]
