"""Has parts calculated by a child, so that the process with the key parses no rows and no model.

Only the child is a Ray driver. What comes back from it is plain bytes, and is never unpickled.
"""

import signal
import subprocess
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from compute.cluster.environment import is_listening
from compute.contributor.batches.row_actor import THREAD_VARIABLES
from compute.contributor.piped_child import PipedChild
from p2p_aios.codec import schema
from p2p_aios.errors import Unavailable
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.gateway import Failure, error_of
from p2p_aios.types.pretrained import NONE_ALLOWED, AllowedBases

if TYPE_CHECKING:
    from compute.contributor.standalone.own_cluster import OwnCluster

DROPPING_S_MAX: Final = 600.0
"""A child that takes longer to drop a part is replaced. It first finishes loading its model."""
EXIT_S_MAX: Final = 1.0


@dataclass(frozen=True, slots=True)
class BatchConsent:
    """How an owner lets the batches and trainings of others run."""

    bases: AllowedBases = NONE_ALLOWED
    """Models without a pretrained base need no entry."""
    threads: int | None = None
    """By default one. On Ray it limits the actors, by default one for each CPU."""


@dataclass(frozen=True, slots=True)
class JoinedMachine:
    """A contributor's machine in an operator's cluster. No other one calculates its parts."""

    node_ip: str
    contributor: str
    """Its label."""


class BatchProcess:
    """The child starts with the first part, and keeps its model. For one thread at a time."""

    def __init__(self, consent: BatchConsent, folder: Path) -> None:
        self._consent, self._folder = consent, folder
        self.cluster: OwnCluster | None = None
        self.machine: JoinedMachine | None = None
        self._child: PipedChild | None = None
        self._dropped_s: float | None = None
        """When it dropped a part whose answer is still to be read."""

    def answer(self, arguments: EnginePart, inputs: Sequence[bytes]) -> bytes:
        """The output of a part. Raises Unavailable: `job_failed`, `head_unreachable`; and as
        `answer_rows`, `decode_rows`, `encode_results`, `join_cluster` and `RowActors.share`."""
        child = self._find_child() or self._start()
        try:
            if self._dropped_s is not None:
                self._receive(child)
            child.pipe.send((arguments, inputs))
            failure, output = self._receive(child)
        except (OSError, EOFError):
            fault = self.explain_end(child, "batches")
            self.close()
            raise fault from None
        if failure:
            raise error_of(schema.decode(Failure, failure))
        return output

    def close(self) -> None:
        """Also ends its actors."""
        child, self._child, self._dropped_s = self._child, None, None
        if child is not None:
            child.kill()

    def _find_child(self) -> PipedChild | None:
        if (child := self._child) is not None:
            dropping_s = 0 if self._dropped_s is None else time.monotonic() - self._dropped_s
            is_stuck = dropping_s > DROPPING_S_MAX and not child.pipe.poll()
            if is_stuck or child.process.poll() is not None:
                self.close()
        return self._child

    def _start(self) -> PipedChild:
        self._child = self.start_child("compute.contributor.batches.child")
        return self._child

    def start_child(self, module: str) -> PipedChild:
        """Start a child, and send it the owner's consent and machines, and the worker's folder."""
        threads = dict.fromkeys(THREAD_VARIABLES, str(self._consent.threads or 1))
        child = PipedChild(module, **threads)
        child.pipe.send((self._consent, self.cluster, self.machine, self._folder))
        return child

    def _receive(self, child: PipedChild) -> tuple[bytes, bytes]:
        """If the chain takes the part back meanwhile, the child drops it, and stays."""
        try:
            failure = child.receive(PART_BYTES_MAX)
        except BaseException:
            self._dropped_s = self._dropped_s or time.monotonic()
            child.pipe.send(None)
            raise
        self._dropped_s = None
        return failure, child.pipe.recv_bytes(PART_BYTES_MAX)

    def explain_end(self, child: PipedChild, work: str) -> Unavailable:
        """Say why a child has closed its pipe. work: what it calculates."""
        cluster, who = self.cluster, f"the process that calculates {work}"
        if cluster is not None and not is_listening(cluster.address):
            why = f"the Ray head at {cluster.address} has ended, or cannot be reached"
            return Unavailable("head_unreachable", why)
        with suppress(subprocess.TimeoutExpired):
            child.process.wait(EXIT_S_MAX)
        if child.process.returncode == -signal.SIGKILL:
            return Unavailable("job_failed", f"{who} was killed, perhaps for lack of memory")
        if cluster is not None:
            why = f"{who} has lost Ray: the head at {cluster.address}, or this machine's raylet"
            return Unavailable("ray_failed", why)
        return Unavailable("job_failed", f"{who} has ended with code {child.process.returncode}")
