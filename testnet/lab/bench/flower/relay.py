"""Relays on the loopback interface, which count the bytes between each site and its server."""

import socket
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Final

_HOST: Final = "127.0.0.1"
_BUFFER_BYTES: Final = 1 << 18


class CountingRelays(ExitStack):
    def __init__(self) -> None:
        super().__init__()
        self.moved_bytes: list[int] = []
        """Of each relay, in both directions together. Headers of TCP and IP do not count."""
        self._lock = threading.Lock()

    def route(self, port: int) -> int:
        """Start a relay to this port. Returns the port on which it listens."""
        listener = self.enter_context(socket.create_server((_HOST, 0)))
        self.callback(listener.shutdown, socket.SHUT_RDWR)  # Only this ends an `accept`.
        self.moved_bytes.append(0)
        _start_thread(self._accept, listener, port, len(self.moved_bytes) - 1)
        return int(listener.getsockname()[1])

    def _accept(self, listener: socket.socket, port: int, relay: int) -> None:
        with suppress(OSError):
            while True:
                _start_thread(self._serve, listener.accept()[0], port, relay)

    def _serve(self, near: socket.socket, port: int, relay: int) -> None:
        with near, suppress(OSError), socket.create_connection((_HOST, port)) as far:
            answering = _start_thread(self._copy, far, near, relay)
            self._copy(near, far, relay)
            answering.join()

    def _copy(self, source: socket.socket, target: socket.socket, relay: int) -> None:
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(_BUFFER_BYTES):
                with self._lock:
                    self.moved_bytes[relay] += len(data)
                target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_WR)


def _start_thread(work: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread
