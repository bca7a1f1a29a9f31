"""Lets this process use only a few system calls, for ever (seccomp).

They are enough to calculate, and to use what is open already. No file and no connection can be
opened any more, no process or thread started, and no signal sent to others.

The list says what is allowed. A list of forbidden calls would lack those that Linux will add. This
filter needs Linux 4.14. It works for every user, and also in most containers.
"""

import ctypes
import os
import struct
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from p2p_aios.errors import Unavailable

ALLOWED: Final = {
    # On x86-64 and on ARM64.
    "read": (0, 63),
    "write": (1, 64),
    "close": (3, 57),
    "lseek": (8, 62),
    "mmap": (9, 222),
    "mprotect": (10, 226),
    "munmap": (11, 215),
    "brk": (12, 214),
    "rt_sigaction": (13, 134),
    "rt_sigprocmask": (14, 135),
    "rt_sigreturn": (15, 139),
    "sched_yield": (24, 124),
    "mremap": (25, 216),
    "madvise": (28, 233),
    "nanosleep": (35, 101),
    "exit": (60, 93),
    "gettimeofday": (96, 169),
    "sigaltstack": (131, 132),
    "futex": (202, 98),
    "restart_syscall": (219, 128),
    "clock_gettime": (228, 113),
    "clock_nanosleep": (230, 115),
    "exit_group": (231, 94),
    "getrandom": (318, 278),
}
"""Numbers of the system calls (Linux, `asm/unistd_64.h` and `asm-generic/unistd.h`)."""


@dataclass(frozen=True, slots=True)
class FilteredMachine:
    column: int
    """In `ALLOWED`."""
    audit: int
    """Its number in the data that a filter sees (Linux, `audit.h`)."""
    seccomp: int
    """Number of the system call that installs a filter."""


_MACHINES: Final = {
    "x86_64": FilteredMachine(0, 0xC000003E, 317),
    "aarch64": FilteredMachine(1, 0xC00000B7, 277),
}
_SET_NO_NEW_PRIVILEGES: Final = 38
_SET_FILTER, _HAS_ACTION = 1, 2
_ALL_THREADS: Final = 1
ALLOW: Final = 0x7FFF0000
_REFUSE: Final = 0x00050001
"""The call fails with EPERM. So a library that can do without it goes on."""
_KILL: Final = 0x80000000
LOAD, IF_EQUAL, RETURN = 0x20, 0x15, 0x06
"""Instructions of the filter (Linux, `filter.h`)."""
_CALL_AT, _MACHINE_AT = 0, 4
"""Where the data of a filter has the number of the call, and the machine."""

FilterStep = tuple[int, int, int, int]
"""An instruction: its code, the steps to skip if its test holds, those if not, and its value."""


class _Program(ctypes.Structure):
    _fields_ = (("length", ctypes.c_ushort), ("instructions", ctypes.c_void_p))


def is_available() -> bool:
    """Whether this machine can filter system calls."""
    machine = find_machine()
    action = ctypes.c_uint32(_KILL)
    return machine is not None and not _call(machine.seccomp, _HAS_ACTION, 0, ctypes.byref(action))


def filter_calls() -> None:
    """Allow only the calls in `ALLOWED`, for all threads. Nothing can undo this.

    Raises Unavailable(`sandbox_missing`).
    """
    machine = find_machine()
    if machine is not None:
        written = _write_filter(machine)
        buffer = ctypes.create_string_buffer(written)
        program = _Program(len(written) // 8, ctypes.addressof(buffer))
        ctypes.CDLL(None).prctl(_SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0)
        if _call(machine.seccomp, _SET_FILTER, _ALL_THREADS, ctypes.byref(program)) == 0:
            return
    raise Unavailable(
        "sandbox_missing",
        "this machine cannot fence programs that read the files of others: this needs Linux with "
        "seccomp, on x86-64 or ARM64",
    )


def _write_filter(machine: FilteredMachine) -> bytes:
    numbers = [call[machine.column] for call in ALLOWED.values()]
    tests = [(IF_EQUAL, len(numbers) - at, 0, number) for at, number in enumerate(numbers)]
    return pack_filter(machine, [*tests, (RETURN, 0, 0, _REFUSE), (RETURN, 0, 0, ALLOW)])


def pack_filter(machine: FilteredMachine, rules: Sequence[FilterStep]) -> bytes:
    """rules: begin with the number of the call loaded."""
    steps = [
        (LOAD, 0, 0, _MACHINE_AT),
        # The same program can also call as another machine, where numbers mean something else.
        (IF_EQUAL, 1, 0, machine.audit),
        (RETURN, 0, 0, _KILL),
        (LOAD, 0, 0, _CALL_AT),
        *rules,
    ]
    return b"".join(struct.pack("HBBI", *step) for step in steps)


def find_machine() -> FilteredMachine | None:
    is_wide = sys.maxsize > 1 << 32
    return _MACHINES.get(os.uname().machine) if sys.platform == "linux" and is_wide else None


def _call(number: int, *arguments: object) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(number, *arguments)
    return result
