"""`python -m testnet.lab.bench.network.attacker NAME PORT CLIENTS SECONDS`: attacks one node.

Each client has its own loopback address, and a thread for each of its connections. Real attackers
would run on other machines. So this process has the lowest priority: it gets only the processor
time that the node does not use. It connects to this machine only and ends by itself.
"""

import os
import socket
import sys
import time
from contextlib import suppress
from threading import Thread
from typing import Final

from testnet.lab.bench.network.attacks import ATTACKS, UPGRADE, Attack

CLIENTS_MAX: Final = 200
SECONDS_MAX: Final = 120.0
FIRST_HOST: Final = 10
"""The first client has the address 127.0.0.10."""
PATIENCE_S: Final = 0.05
"""How long a client tries to send before it reads again."""
REFUSED_PAUSE_S: Final = 0.02
"""Pause after a connection was refused or closed."""
ANSWER_BYTES: Final = 1 << 20


class Attacker:
    """One attacker."""

    def __init__(self, attack: Attack, port: int, number: int, end_s: float) -> None:
        self._attack = attack
        self._port = port
        self._host = f"127.0.0.{FIRST_HOST + number}"
        self._end_s = end_s

    def run(self) -> None:
        """Open one connection after the other until the time is over."""
        while not self._is_over():
            with suppress(OSError):
                self._attack_once()
                continue
            time.sleep(REFUSED_PAUSE_S)

    def _attack_once(self) -> None:
        with socket.create_connection(
            ("127.0.0.1", self._port), timeout=PATIENCE_S, source_address=(self._host, 0)
        ) as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._attack.is_socket:
                self._push(connection, UPGRADE)
                while not self._is_over() and not _is_answered(connection):
                    pass
            self._push(connection, self._attack.opening)
            sent = 0
            while sent < self._attack.sends_max and not self._is_over():
                self._push(connection, self._attack.flood)
                self._take(connection)
                if self._attack.pause_s:
                    time.sleep(self._attack.pause_s)
                sent += 1

    def _push(self, connection: socket.socket, data: bytes) -> None:
        rest = memoryview(data)
        while rest and not self._is_over():
            try:
                rest = rest[connection.send(rest) :]
            except TimeoutError:
                self._take(connection)

    def _take(self, connection: socket.socket) -> None:
        """Read all that the node has sent so far."""
        if not self._attack.reads:
            return
        with suppress(BlockingIOError):
            while answer := connection.recv(ANSWER_BYTES, socket.MSG_DONTWAIT):
                if len(answer) < ANSWER_BYTES:
                    return
            raise ConnectionResetError

    def _is_over(self) -> bool:
        return time.monotonic() >= self._end_s


def _is_answered(connection: socket.socket) -> bool:
    """Raises ConnectionRefusedError if the node does not open a WebSocket."""
    try:
        if connection.recv(ANSWER_BYTES).startswith(b"HTTP/1.1 101"):
            return True
    except TimeoutError:
        return False
    raise ConnectionRefusedError


def main() -> None:
    name, port, clients, seconds = sys.argv[1:]
    end_s = time.monotonic() + min(float(seconds), SECONDS_MAX)
    os.nice(19)
    if hasattr(os, "SCHED_IDLE"):  # Linux
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    attackers = [
        Thread(target=Attacker(ATTACKS[name], int(port), number, end_s).run)
        for number in range(min(int(clients), CLIENTS_MAX))
        for _ in range(ATTACKS[name].connections)
    ]
    for attacker in attackers:
        attacker.start()


if __name__ == "__main__":
    main()
