"""For a program that parses the files of strangers: `serve` fences it, and then lets it work.

    def main() -> None:
        serve(count_rows, ProcessLimits(memory_bytes=4 << 30, processor_s=300))

    def count_rows(read: ReadPiece) -> int:
        order = json.loads(read())
        ...

Before `serve`, the program must import all that it needs: afterwards, it can open no file. For
the same reason, libraries must have started their threads. `outside.ask_sandboxed` starts such a
program.
"""

import json
import os
import resource
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.system.refusal import tell_refusal
from p2p_aios.system.sandbox.callfilter import filter_calls
from p2p_aios.system.support import is_linux

SIZE_BYTES: Final = 8
"""Before each piece, its length as a big-endian number."""
NICENESS: Final = 10
FIRST_TO_END: Final = "1000"
"""If the machine has no memory left, Linux ends this process, and not the node."""

ReadPiece = Callable[[], bytes]
"""Reads what the parent has sent, piece by piece."""
_LIMITED: Final = threading.Event()


@dataclass(frozen=True, slots=True)
class ProcessLimits:
    memory_bytes: int
    """Address space, with that of Python and its libraries."""
    processor_s: int


Fence = Callable[[ProcessLimits], None]
"""`enter_sandbox` by default. `limit_process` alone works on all systems."""


def serve(
    work: Callable[[ReadPiece], Any], limits: ProcessLimits, fence: Fence | None = None
) -> None:
    """Fence this process, do the work, and print its result as JSON, or its error."""
    try:
        (fence or enter_sandbox)(limits)
        answer = {"answer": work(_read_piece)}
    except (AiosError, OSError) as error:
        tell_fault(error)
    except Exception as error:  # noqa: BLE001 - a parser may raise anything for the file of a stranger
        # Its text could be as long as the file.
        tell_fault(Unavailable("sandbox_ended", f"the parser failed: {type(error).__name__}"))
    else:
        print(json.dumps(answer), flush=True)


def tell_fault(fault: AiosError | OSError) -> None:
    """Print the error that the parent will raise. The program must then end."""
    print(json.dumps({"refusal": tell_refusal(fault)}), flush=True)


def serve_replies(
    reply: Callable[[bytes], bytes | memoryview], limits: ProcessLimits, fence: Fence | None = None
) -> None:
    """Fence this process, and reply to each question of a `SandboxDialogue`, until one fails."""
    # The standard input is a socket. It stays open until the process ends, and so has told why.
    line = open(sys.stdin.fileno(), "wb", closefd=False)  # noqa: SIM115

    def work(read: ReadPiece) -> None:
        while True:
            data = reply(read())
            line.write(len(data).to_bytes(SIZE_BYTES, "big"))
            line.write(data)
            line.flush()

    serve(work, limits, fence)


def enter_sandbox(limits: ProcessLimits) -> None:
    """From now on, this process can only calculate, and use what is open.

    Raises Unavailable(`sandbox_missing`).
    """
    limit_process(limits)
    filter_calls()


def limit_process(limits: ProcessLimits) -> None:
    """Limit this process, which can write no files any more. Others go first."""
    os.nice(max(0, NICENESS - os.nice(0)))
    with suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text(FIRST_TO_END)
    for kind, most in (
        (resource.RLIMIT_AS, limits.memory_bytes),
        (resource.RLIMIT_CPU, limits.processor_s),
        (resource.RLIMIT_FSIZE, 0),
        (resource.RLIMIT_CORE, 0),
    ):
        if kind == resource.RLIMIT_AS and not is_linux():
            continue  # macOS refuses a limit below the vast range that it maps into each process
        # Nobody but root may raise a limit that the user has set.
        _, allowed = resource.getrlimit(kind)
        limit = most if allowed == resource.RLIM_INFINITY else min(most, allowed)
        resource.setrlimit(kind, (limit, limit))
    _LIMITED.set()


def is_limited() -> bool:
    """Tell whether `limit_process` has run here, so that work needs no further child for limits."""
    return _LIMITED.is_set()


def _read_piece() -> bytes:
    return _read(int.from_bytes(_read(SIZE_BYTES), "big"))


def _read(length: int) -> bytes:
    data = sys.stdin.buffer.read(length)
    if len(data) != length:
        raise Unavailable("sandbox_ended", "the parent has ended")
    return data
