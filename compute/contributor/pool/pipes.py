"""Calls the methods of an object in a child process, several at once.

Calls are pickled. What comes back is plain bytes, so a child cannot make its parent run code.
"""

import logging
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from itertools import count
from multiprocessing.connection import Connection
from queue import SimpleQueue
from threading import Lock, Thread
from typing import Any, Final

from compute.contributor.piped_child import PipedChild
from compute.models.overtime import dropping_when
from p2p_aios.codec import schema
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.system.terminal import log_to_stderr
from p2p_aios.types.gateway import Failure, error_of, failure_of

EXIT_S_MAX: Final = 1.0
_ID_BYTES: Final = 8

log = logging.getLogger(__name__)


def explain_exit(code: int | None) -> Unavailable:
    """Say why a child has closed its pipe."""
    is_killed = code == -signal.SIGKILL
    how = "was killed, perhaps for lack of memory" if is_killed else f"has ended with code {code}"
    return Unavailable("job_failed", f"the process that calculates {how}")


class PipedCalls:
    """The parent's end. It never waits for the child, whose end fails all open calls."""

    def __init__(
        self,
        child: PipedChild,
        arguments: tuple[object, ...],
        bytes_max: int | None = None,
        explain: Callable[[int | None], Unavailable] = explain_exit,
    ) -> None:
        """arguments: from which the child makes its object. bytes_max: of an answer."""
        self.child, self._bytes_max, self._explain = child, bytes_max, explain
        self._ids, self._lock = count(), Lock()
        self._calls: dict[int, Future[bytes]] = {}
        self._end: Unavailable | None = None
        self._outbox = SimpleQueue[object]()
        self._outbox.put(arguments)
        for loop in (self._send, self._receive):
            Thread(target=loop, daemon=True).start()

    @property
    def is_busy(self) -> bool:
        return bool(self._calls)

    def call(self, method: str, *arguments: object) -> Future[bytes]:
        call = Future[bytes]()
        with self._lock:
            if self._end is not None:
                call.set_exception(self._end)
            else:
                self._calls[id := next(self._ids)] = call
                self._outbox.put((id, method, arguments))
        return call

    def drop(self, call: Future[bytes]) -> None:
        """Let a call fail at its next `check_overtime`."""
        for id, open_call in self._calls.copy().items():
            if open_call is call:
                self._outbox.put((id, None, ()))

    def kill(self) -> None:
        self.child.kill()

    def _send(self) -> None:
        with suppress(OSError):
            for message in iter(self._outbox.get, None):
                self.child.pipe.send(message)

    def _receive(self) -> None:
        with suppress(OSError, EOFError, Invalid, KeyError):
            while True:
                id, failure, answer = (
                    self.child.pipe.recv_bytes(self._bytes_max) for _ in range(3)
                )
                fault = error_of(schema.decode(Failure, failure)) if failure else None
                call = self._calls.pop(int.from_bytes(id))
                if fault is None:
                    call.set_result(answer)
                else:
                    call.set_exception(fault)
        with suppress(subprocess.TimeoutExpired):
            self.child.process.wait(EXIT_S_MAX)
        end = self._explain(self.child.process.returncode)
        self.kill()
        self._outbox.put(None)
        with self._lock:
            self._end = end
        for call in self._calls.values():
            call.set_exception(end)


def serve_calls(make: Callable[..., object]) -> None:
    """Be the child, with a thread for each call. It ends with its parent, also within a call."""
    log_to_stderr()
    pipe, sending, wanted = Connection(int(sys.argv[-1])), Lock(), set[int]()

    def answer(id: int, method: str, arguments: Any) -> None:
        failure = output = b""
        try:
            with dropping_when(lambda: id not in wanted):
                output = getattr(served, method)(*arguments) or b""
        except AiosError as fault:
            failure = schema.encode(failure_of(0, fault))
        except BaseException as error:  # boundary: one job's failure must not end the others
            log.exception("a calculation failed")
            why = f"the calculation failed with {type(error).__name__}"
            failure = schema.encode(failure_of(0, Unavailable("job_failed", why)))
        wanted.discard(id)
        with sending, suppress(OSError):
            for frame in (id.to_bytes(_ID_BYTES), failure, output):
                pipe.send_bytes(frame)

    with suppress(OSError, EOFError):
        served = make(*pipe.recv())
        while True:
            id, method, arguments = pipe.recv()
            if method is None:
                wanted.discard(id)
            else:
                wanted.add(id)
                Thread(target=answer, args=(id, method, arguments), daemon=True).start()
    os._exit(0)
