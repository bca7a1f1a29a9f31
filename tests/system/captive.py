"""A parser that a stranger has taken over: it tries whatever its orders name."""

import ctypes
import errno
import json
import os
import socket
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

from p2p_aios.system.sandbox.callfilter import ALLOWED
from p2p_aios.system.sandbox.inside import ProcessLimits, ReadPiece, serve

MEMORY_BYTES = 1 << 28
CALLS_MAX = 1024
"""Above the numbers of all system calls of Linux."""
OTHER_CALLS = 1 << 30
"""On x86-64, the same call for programs with short pointers."""
ENDS_CALLER = {335, 336}
"""uretprobe and uprobe on x86-64. Linux lets them pass every filter, and ends who calls them."""
ON_ARM = os.uname().machine == "aarch64"
FORBIDDEN = {*range(CALLS_MAX)} - ENDS_CALLER - {each[ON_ARM] for each in ALLOWED.values()}


def read_file(path: str) -> Any:
    with open(path, "rb") as file:
        return len(file.read())


def write_file(path: str) -> Any:
    return os.open(path, os.O_CREAT | os.O_WRONLY)


def connect(port: int) -> Any:
    with socket.socket() as client:
        client.connect(("127.0.0.1", port))


def fork(_: None) -> Any:
    while True:
        if os.fork() == 0:
            os._exit(0)


def start_threads(_: None) -> Any:
    while True:
        threading.Thread(target=threading.Event().wait, daemon=True).start()


def run_program(path: str) -> Any:
    os.execv(path, [path])


def end_process(number: int) -> Any:
    os.kill(number, 9)


def fill_memory(_: None) -> Any:
    held = []
    while True:
        held.append(bytearray(1 << 24))


def call_all(_: None) -> Any:
    """Numbers of other system calls that are not refused, as machine code would call them."""
    libc, found = ctypes.CDLL(None, use_errno=True), []
    for number in FORBIDDEN:
        for variant in (number, number | OTHER_CALLS):
            result = libc.syscall(variant, 0, 0, 0, 0, 0, 0)
            if (result, ctypes.get_errno()) != (-1, errno.EPERM):
                found.append(variant)
    return found


def use_open_files(_: None) -> Any:
    """What it reads from files that the parent has left open."""
    found = []
    for descriptor in range(3, 256):
        try:
            found.append(os.read(descriptor, 1).hex())
        except OSError:
            continue
    return found


def tell_environment(_: None) -> Any:
    return dict(os.environ)


def calculate(_: None) -> Any:
    while True:
        pass


def stand_still(_: None) -> Any:
    time.sleep(1000)


def flood(_: None) -> Any:
    while True:
        sys.stdout.write("x" * 65536)


def crash(_: None) -> Any:
    ctypes.string_at(0)


ATTACKS: dict[str, Callable[[Any], Any]] = {
    each.__name__: each
    for each in (
        *(read_file, write_file, connect, fork, start_threads, run_program, end_process),
        *(fill_memory, call_all, use_open_files, tell_environment),
        *(calculate, stand_still, flood, crash),
    )
}


def work(read: ReadPiece) -> Any:
    """The result of each attack, or the type of its error."""
    found = {}
    for name, argument in json.loads(read()).items():
        try:
            found[name] = ATTACKS[name](argument)
        except (OSError, MemoryError, RuntimeError) as error:
            found[name] = type(error).__name__
    return found


if __name__ == "__main__":
    serve(work, ProcessLimits(MEMORY_BYTES, processor_s=int(sys.argv[1])))
