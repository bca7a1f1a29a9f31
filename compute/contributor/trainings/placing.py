"""Calculates each part of a training on one actor.

It reserves no core in Ray, because batches and learning rounds cannot wait a minute for one.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from compute.batch.concealing import concealing
from compute.batch.encryption import PartCipher, encrypt_state
from compute.contributor.batches.model_work import ActorKey
from compute.contributor.pool.actors import ActorPool, PartRun, PlacedActor, PoolMachine, WorkKind
from compute.contributor.trainings.store import RunningTraining, TrainingStore
from p2p_aios.errors import AiosError
from p2p_aios.storage.objects.part_keys import PartKey
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.job_work import TrainingPart
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import Cid


@dataclass(frozen=True, slots=True)
class FittingWork:
    """Calculates a part in an actor. Only that imports the learners."""

    inputs: tuple[Cid, ...]
    """The rows, which the actor keeps open."""
    allowed: AllowedBases

    def __call__(self, part: TrainingPart, load: Callable[[Cid], bytes]) -> tuple[bytes, bool]:
        from compute.fitting.parts import run_part

        before = None if part.state is None else load(part.state)
        after = run_part(part.work, part.number, before, load, self.allowed)
        return after.state, after.is_last


@dataclass(frozen=True, slots=True)
class EncryptedFitting:
    """The `FittingWork` of a confidential training. Ray's object store sees only ciphertext."""

    inputs: tuple[Cid, ...]
    """Of the encrypted rows. They only help to find a warm actor."""
    allowed: AllowedBases

    def __call__(self, opened: bytes, key: ActorKey) -> bytes:
        from compute.fitting.confidential import run_opened

        with concealing():
            return key.encrypt(run_opened(key.decrypt(opened), self.allowed))


class TrainingPlacer:
    def __init__(self, store: TrainingStore, allowed: AllowedBases) -> None:
        self._store, self._allowed = store, allowed
        self._failures: Counter[tuple[object, PoolMachine]] = Counter()
        """By training and machine. One that lacks the base or the memory leaves it to others."""
        self._running: dict[PartRun, RunningTraining] = {}
        store.show_running(())

    def calculate(self, pool: ActorPool, part: TrainingPart) -> None:
        """Put a part's outcome into the store. Raises as that, `run_part` and `ActorPool.wait`."""
        work = FittingWork(part.work.inputs, self._allowed)
        load = pool.machines.offer(part.blobs, self._store.load)
        self._store.put_outcome(part, *self._run(pool, part, work, part, load))

    def answer(
        self, pool: ActorPool, ordered: EnginePart, inputs: Sequence[bytes], key: PartKey
    ) -> bytes:
        """Calculate the output of a confidential part. Nothing of it goes into the store.

        Raises as `PartCipher`, `run_opened` and `ActorPool.wait`.
        """
        from compute.fitting.confidential import read_opened

        opened, actor_key = PartCipher(ordered, key).open(inputs), ActorKey()
        part, _ = read_opened(opened)
        work = EncryptedFitting(ordered.spec.blobs[: len(part.work.inputs)], self._allowed)
        state = self._run(pool, part, work, actor_key.encrypt(opened), actor_key)
        return encrypt_state(key.outer, actor_key.decrypt(state))

    def rest(self, pool: ActorPool) -> None:
        """Free the memory of the trainings."""
        self._failures.clear()
        pool.machines.offer((), self._store.load)
        pool.end_idle(WorkKind.TRAINING)

    def _run(
        self, pool: ActorPool, part: TrainingPart, work: Callable[..., object], *arguments: object
    ) -> Any:
        run = PartRun(WorkKind.TRAINING, part.training, work)
        with pool.running(run):
            while (actor := self._choose_actor(pool, run)) is None:
                pool.wait(run)
            call = pool.ask(actor, run, *arguments)
            begun = RunningTraining.begin(part, actor.machine.host, 1)
            try:
                while not (answers := pool.wait(run)):
                    shown = replace(begun, threads=actor.share.threads)
                    if shown != self._running.get(run):
                        self._running[run] = shown
                        self._store.show_running(self._running.values())
            finally:
                if not call.done():
                    pool.end(actor)
                if self._running.pop(run, None):
                    self._store.show_running(self._running.values())
            if isinstance(outcome := answers[0].value, AiosError):
                self._failures[run.job, actor.machine] += 1
                raise outcome
        return outcome

    def _choose_actor(self, pool: ActorPool, run: PartRun) -> PlacedActor | None:
        """On the machine where it gets the most cores. None if it has to wait."""

        def rank(machine: PoolMachine) -> tuple[int, float]:
            crowd = (len(pool.busy(machine, run.kind)) + 1) / pool.cores[machine]
            return self._failures[run.job, machine], crowd

        return pool.find_actor(run, min(pool.cores, key=rank)) if pool.cores else None
