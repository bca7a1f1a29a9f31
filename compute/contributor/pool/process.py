"""Has parts calculated by a child, so that the process with the key parses no rows and no model."""

import signal
import time
from collections.abc import Sequence
from concurrent.futures import Future, wait
from dataclasses import dataclass
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, Final

from compute.cluster.environment import is_listening
from compute.contributor.piped_child import POLL_S, PipedChild
from compute.contributor.pool.pipes import PipedCalls, explain_exit
from compute.contributor.trainings.store import TrainingStore
from compute.models.overtime import check_overtime
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.system.idle import IdleTimer
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.pretrained import NONE_ALLOWED, AllowedBases
from p2p_aios.types.request import BLOB_BYTES_MAX

if TYPE_CHECKING:
    from compute.contributor.standalone.own_cluster import OwnCluster
    from p2p_aios.storage.objects.part_keys import PartKey

CHILD: Final = "compute.contributor.pool.child"
DROPPING_S_MAX: Final = 600.0
"""A child or an actor that takes longer to drop a part is replaced."""


@dataclass(frozen=True, slots=True)
class BatchConsent:
    """How an owner lets the batches and trainings of others run."""

    bases: AllowedBases = NONE_ALLOWED
    """Models without a pretrained base need no entry, but brought ones need its `brought_mib`."""
    threads: int | None = None
    """For batches, and as many for trainings. By default one, and on Ray one for each CPU."""
    draft: str | None = None
    """A draft model for the chats of the models whose tokens it shares. It changes no result."""


@dataclass(frozen=True, slots=True)
class JoinedMachine:
    """A contributor's machine in an operator's cluster. No other one calculates its parts."""

    node_ip: str
    contributor: str
    """Its label."""


class WorkPool:
    """The worker's end of the pool, for any thread.

    The child starts with the first call, and ends with its actors and models when it is idle.
    """

    actor_module = "compute.contributor.pool.actor"
    """The program of an actor without Ray."""

    def __init__(self, consent: BatchConsent, folder: Path) -> None:
        self._consent, self._folder = consent, folder
        self.brought_mib = consent.bases.brought_mib
        self.cluster: OwnCluster | None = None
        self.machine: JoinedMachine | None = None
        self._outage: Unavailable | None = None
        self.store = TrainingStore(folder)
        self.store.show_running(())
        self._lock = Lock()
        self._calls: PipedCalls | None = None
        self._dropped_s: dict[Future[bytes], float] = {}
        self._idle = IdleTimer(self.rest)

    def answer(
        self, part: EnginePart, inputs: Sequence[bytes], key: "PartKey | None" = None
    ) -> bytes:
        """Wait for the output of a batch's part. Raises as `begin`, and `compute_timeout`."""
        if part.spec.brought_mib and len(inputs) > 1:
            try:  # The child may have the model from an earlier part.
                return self._await(self.begin("answer", part, inputs[:1], key))
            except Unavailable as fault:
                if not fault.has(Trait.GONE):
                    raise
        return self._await(self.begin("answer", part, inputs, key))

    def _await(self, call: Future[bytes]) -> bytes:
        try:
            while not wait([call], POLL_S).done:
                check_overtime()
        except Unavailable:
            why = "the chain has taken the part back, so its calculation was stopped"
            raise Unavailable("compute_timeout", why) from None
        finally:
            if not call.done():
                self.drop(call)
        return call.result()

    def begin(self, method: str, *arguments: object) -> Future[bytes]:
        """Call a method of the `PoolChild`.

        It fails as that does, or with Unavailable: `job_failed`, `ray_failed`, `head_unreachable`,
        `address_gone`.
        """
        with self._lock:
            if self._outage is not None:
                refused = Future[bytes]()
                refused.set_exception(self._outage.again())
                return refused
            self._dropped_s = {call: s for call, s in self._dropped_s.items() if not call.done()}
            if any(time.monotonic() > s + DROPPING_S_MAX for s in self._dropped_s.values()):
                self.close()
            if self._calls is None or self._calls.child.process.poll() is not None:
                setup = self._consent, self.cluster, self.machine, self._folder, self.actor_module
                child = PipedChild(CHILD, **ONE_THREAD)
                self._calls = PipedCalls(child, setup, BLOB_BYTES_MAX, self._explain_end)
            call = self._calls.call(method, *arguments)
        call.add_done_callback(lambda _: self._idle.note_use())
        return call

    def rest(self) -> None:
        """End the child and its actors, unless they have work."""
        with self._lock:
            if self._calls is not None and not self._calls.is_busy:
                self.close()

    def drop(self, call: Future[bytes]) -> None:
        """Stop a calculation for which nobody waits. The child stays."""
        with self._lock:
            if self._calls is not None:
                self._dropped_s[call] = time.monotonic()
                self._calls.drop(call)

    def follow(self, cluster: "OwnCluster", outage: Unavailable | None) -> None:
        """Use this cluster from now on. During an outage, all calls fail with its cause."""
        with self._lock:
            self.cluster, self._outage = cluster, outage
            if outage is not None:
                self.close()  # A driver cannot join again, and may wait long for its lost head.

    def close(self) -> None:
        """End the child and its actors."""
        self._dropped_s = {}
        if self._calls is not None:
            self._calls.kill()
            self.store.show_running(())

    def _explain_end(self, code: int | None) -> Unavailable:
        if (outage := self._outage) is not None:
            return outage.again()
        if code != -signal.SIGKILL and (cluster := self.cluster) is not None:
            head = f"the Ray head at {cluster.address}"
            if not is_listening(cluster.address):
                return Unavailable("head_unreachable", f"{head} has ended, or cannot be reached")
            return Unavailable(
                "ray_failed", f"the worker has lost {head}, or this machine's raylet"
            )
        return explain_exit(code)
