"""The child of a `TrainingProcess`. It is told which parts are wanted, and says when each ends.

Without Ray, it calculates one after the other, with all the threads that the owner allows.
"""

import os
import socket
import sys
from contextlib import suppress
from multiprocessing.connection import Connection
from threading import Event, Thread
from typing import TYPE_CHECKING

from compute.cluster.joining import join_cluster
from compute.contributor.batches.process import BatchConsent, JoinedMachine
from compute.contributor.trainings.process import PartEnded
from compute.contributor.trainings.store import RunningTraining, TrainingStore
from compute.fitting.parts import run_part
from compute.models.overtime import dropping_when
from p2p_aios.codec import schema
from p2p_aios.errors import AiosError
from p2p_aios.system.terminal import log_to_stderr
from p2p_aios.types.gateway import failure_of
from p2p_aios.types.job_work import TrainingPart

if TYPE_CHECKING:
    from compute.contributor.standalone.own_cluster import OwnCluster


class _WantedParts:
    """The parts for which the worker waits, the oldest first."""

    def __init__(self, pipe: Connection) -> None:
        self._pipe = pipe
        self.parts: dict[TrainingPart, None] = {}
        self._news = Event()
        Thread(target=self._listen, daemon=True).start()

    def wait(self) -> TrainingPart:
        """Wait until there is one, and return the oldest."""
        while not (parts := list(self.parts)):
            self._news.wait()
            self._news.clear()
        return parts[0]

    def end(self, part: TrainingPart, fault: AiosError | None) -> None:
        self.parts.pop(part, None)
        failure = None if fault is None else failure_of(0, fault)
        self._pipe.send_bytes(schema.encode(PartEnded(part, failure)))

    def _listen(self) -> None:
        """If the worker is killed, this process ends too, also in the middle of a part."""
        try:
            while True:
                part, is_wanted = self._pipe.recv()
                if is_wanted:
                    self.parts[part] = None
                    self._news.set()
                else:
                    self.parts.pop(part, None)
        finally:
            os._exit(0)


def main(descriptor: str) -> None:
    log_to_stderr()
    pipe = Connection(int(descriptor))
    consent, cluster, machine, folder = pipe.recv()
    wanted, store = _WantedParts(pipe), TrainingStore(folder)
    while True:
        part = wanted.wait()
        try:
            if cluster is None:
                _calculate_here(part, wanted, store, consent)
            else:
                _calculate_on_ray(wanted, store, consent, cluster, machine)
        except AiosError as fault:
            wanted.end(part, fault)


def _calculate_here(
    part: TrainingPart, wanted: _WantedParts, store: TrainingStore, consent: BatchConsent
) -> None:
    before = None if part.state is None else store.load(part.state)
    store.show_running([RunningTraining.begin(part, socket.gethostname(), consent.threads or 1)])
    try:
        with dropping_when(lambda: part not in wanted.parts):
            after = run_part(part.work, part.number, before, store.load, consent.bases)
    finally:
        store.show_running(())
    store.put_outcome(part, after.state, after.is_last)
    wanted.end(part, None)


def _calculate_on_ray(
    wanted: _WantedParts,
    store: TrainingStore,
    consent: BatchConsent,
    cluster: "OwnCluster",
    machine: JoinedMachine | None,
) -> None:
    """Calculate all parts from now on. Raises as `join_cluster`, and ConnectionError."""
    join_cluster(cluster.address, cluster.token_file, machine.node_ip if machine else None)
    from compute.contributor.trainings.actors import TrainingActors

    actors = TrainingActors(store, consent, machine.contributor if machine else None, wanted.end)
    while True:
        if not actors.advance(list(wanted.parts)):
            wanted.wait()


if __name__ == "__main__":
    with suppress(ConnectionError):
        main(*sys.argv[1:])
    os._exit(1)  # At a normal exit, Ray would wait for the lost cluster.
