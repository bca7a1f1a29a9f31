"""The child of a `BatchProcess`. For each part it sends a failure and an output; one is empty.

In place of a part it may get None, which drops the last one.
"""

import os
import socket
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from multiprocessing.connection import Connection
from pathlib import Path
from queue import Empty, Queue
from threading import Event, Thread
from typing import TYPE_CHECKING, Any, Final

from compute.batch.parts import PartCodec, RowResult
from compute.cluster.joining import join_cluster
from compute.contributor.batches.activity import ActivityWriter, RunningPart
from compute.contributor.batches.process import BatchConsent, JoinedMachine
from compute.contributor.batches.row_actor import ModelWork
from compute.models.overtime import dropping_when
from p2p_aios.codec import schema
from p2p_aios.errors import AiosError
from p2p_aios.system.terminal import log_to_stderr
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.gateway import failure_of
from p2p_aios.units import Millis

if TYPE_CHECKING:
    from compute.contributor.batches.actors import RowActors
    from compute.contributor.standalone.own_cluster import OwnCluster

IDLE_S: Final = 5.0
"""Without parts, it looks at the cluster this often."""


class _PartCalculator:
    def __init__(
        self,
        consent: BatchConsent,
        cluster: "OwnCluster | None",
        machine: JoinedMachine | None,
        folder: Path,
    ) -> None:
        self._consent, self._cluster, self._machine = consent, cluster, machine
        self._activity = ActivityWriter(folder)
        self.actors: RowActors | None = None

    def answer(self, part: EnginePart, inputs: Sequence[bytes]) -> bytes:
        from compute.batch.calculating import check_rows

        rows = PartCodec(part).decode_rows(inputs[0])
        check_rows(part.spec, inputs[1:], part.rows, self._consent.bases)
        work = ModelWork(part.spec, tuple(inputs[1:]), self._consent.bases)
        title = part.spec.base.title if part.spec.base else ""
        now_ms = Millis(time.time_ns() // 10**6)
        self._activity.show_part(RunningPart(part.batch, part.part, part.rows, title, now_ms))
        try:
            return PartCodec(part).encode_results(self._calculate(work, rows))
        finally:
            self._activity.show_part(None)

    def _calculate(self, work: ModelWork, rows: Sequence[bytes]) -> list[RowResult]:
        if (cluster := self._cluster) is None:
            results = work(rows)
            self._activity.count_rows((socket.gethostname(), ""), len(rows))
            return results
        self.actors = self.actors or self._join(cluster)
        return self.actors.share(work, rows)

    def _join(self, cluster: "OwnCluster") -> "RowActors":
        machine = self._machine
        join_cluster(cluster.address, cluster.token_file, machine.node_ip if machine else None)
        from compute.contributor.batches.actors import RowActors

        label = machine.contributor if machine else None
        return RowActors(self._activity, self._consent.threads, label)


def main(descriptor: str) -> None:
    log_to_stderr()
    pipe, parts = Connection(int(descriptor)), Queue[Any](1)
    calculator = _PartCalculator(*pipe.recv())
    Thread(target=_listen, args=(pipe, parts), daemon=True).start()
    while True:
        try:
            part, dropped = parts.get(timeout=IDLE_S)
            with dropping_when(dropped.is_set):
                failure, output = b"", calculator.answer(*part)
        except Empty:
            if calculator.actors is not None:
                calculator.actors.survey()
            continue
        except AiosError as error:
            failure, output = schema.encode(failure_of(0, error)), b""
        pipe.send_bytes(failure)
        pipe.send_bytes(output)


def _listen(pipe: Connection, parts: Queue[Any]) -> None:
    """If the worker is killed, this process ends too, also in the middle of a part."""
    dropped = Event()
    try:
        while True:
            if (part := pipe.recv()) is None:
                dropped.set()
            else:
                dropped = Event()
                parts.put((part, dropped))
    finally:
        os._exit(0)


if __name__ == "__main__":
    with suppress(ConnectionError):
        main(*sys.argv[1:])
    os._exit(1)  # At a normal exit, Ray would wait for the lost cluster.
