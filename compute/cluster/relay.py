"""Lets a closed head, which listens only on 127.0.0.1, answer at its own loopback address.

Ray's clients cannot name 127.0.0.1: they replace it by the address of the machine.
"""

import socket
from contextlib import suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer
from threading import Thread
from typing import Final

from compute.cluster.environment import LOCALHOST

PIECE_BYTES: Final = 1 << 16


class BackgroundServer(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = socket.SOMAXCONN

    def start(self) -> None:
        """Serve until this process ends."""
        Thread(target=self.serve_forever, args=(None,), daemon=True).start()


def start_relay(host: str, port: int) -> None:
    """Pass all connections on to the same port of 127.0.0.1."""
    BackgroundServer((host, port), _RelayHandler).start()


class _RelayHandler(BaseRequestHandler):
    def handle(self) -> None:
        _, port = self.request.getsockname()
        with suppress(OSError), socket.create_connection((LOCALHOST, port)) as head:
            answers = Thread(target=_copy, args=(head, self.request), daemon=True)
            answers.start()
            _copy(self.request, head)
            answers.join()


def _copy(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while piece := source.recv(PIECE_BYTES):
            sink.sendall(piece)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)
