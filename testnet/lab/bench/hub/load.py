"""Sends HTTP requests over connections that stay open.

It shares the machine with the server, so it uses plain sockets, and reads only status and length.
"""

import json
import re
import selectors
import socket
import time
from collections import defaultdict, deque
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from itertools import cycle
from typing import Final
from urllib.parse import urlsplit

from compute.answers.skills import Json
from p2p_aios.errors import Unavailable

READ_BYTES: Final = 1 << 16
SILENT_S_MAX: Final = 120.0
_LENGTH: Final = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)


@dataclass(slots=True)
class LoadOutcome:
    sent: int = 0
    seconds: float = 0.0
    """From the first request to the last answer."""
    times_ms: dict[int, list[float]] = field(default_factory=lambda: defaultdict(list))
    """From sending a request to the end of its answer, by status."""
    bodies: deque[bytes] = field(default_factory=lambda: deque(maxlen=100))
    """Of the last answers with status 200."""

    @property
    def answers_per_s(self) -> float:
        return len(self.times_ms[200]) / self.seconds

    def require(self, *statuses: int) -> "LoadOutcome":
        """Raises Unavailable(`check_failed`) if an answer had another status."""
        for status in self.times_ms.keys() - set(statuses):
            raise Unavailable("check_failed", f"the server has answered with status {status}")
        return self


@dataclass(slots=True)
class _Line:
    socket: socket.socket
    sent_s: float = 0.0
    received: bytes = b""

    def read(self) -> tuple[int, bytes] | None:
        """Status and body, if the answer is complete."""
        if not (data := self.socket.recv(READ_BYTES)):
            raise Unavailable("check_failed", "the server has closed a connection")
        self.received += data
        head, end, body = self.received.partition(b"\r\n\r\n")
        if not end:
            return None
        if (length := _LENGTH.search(head)) is None:
            raise Unavailable("check_failed", "an answer has no content-length")
        if len(body) < int(length[1]):
            return None
        self.received = b""
        return int(head[9:12]), body


def send_load(
    url: str, bodies: Sequence[Json], connections: int, seconds: float, per_s: float | None = None
) -> LoadOutcome:
    """POST the bodies in turn for so long, and wait for all answers.

    per_s: requests are due at this rate, whatever the server does, and wait only for a free
    connection. None: each connection asks again at once. Raises Unavailable(`check_failed`).
    """
    place, outcome = urlsplit(url), LoadOutcome()
    head = f"POST {place.path} HTTP/1.1\r\nHost: {place.netloc}\r\nContent-Type: application/json"
    texts = [json.dumps(body) for body in bodies]
    requests = cycle(
        [f"{head}\r\nContent-Length: {len(own)}\r\n\r\n{own}".encode() for own in texts]
    )
    with ExitStack() as stack:
        selector, idle = stack.enter_context(selectors.DefaultSelector()), deque[_Line]()
        for _ in range(connections):
            opened = socket.create_connection((place.hostname, place.port or 80), SILENT_S_MAX)
            idle.append(_Line(stack.enter_context(opened)))
            selector.register(opened, selectors.EVENT_READ, idle[-1])
        begun_s = heard_s = time.perf_counter()
        while (spent_s := time.perf_counter() - begun_s) < seconds or len(idle) < connections:
            while idle and spent_s < seconds and (not per_s or outcome.sent <= spent_s * per_s):
                line = idle.popleft()
                line.sent_s = time.perf_counter()
                line.socket.sendall(next(requests))
                outcome.sent += 1
            for key, _ in selector.select(1 / per_s if per_s else 1):
                if (answer := key.data.read()) is not None:
                    (status, body), heard_s = answer, time.perf_counter()
                    outcome.times_ms[status].append(1000 * (heard_s - key.data.sent_s))
                    if status == 200:
                        outcome.bodies.append(body)
                    idle.append(key.data)
            if time.perf_counter() - heard_s > SILENT_S_MAX:
                raise Unavailable("check_failed", "the server has stopped answering")
    outcome.seconds = heard_s - begun_s
    return outcome
