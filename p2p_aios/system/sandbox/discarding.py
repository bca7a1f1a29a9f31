"""A filter of system calls (seccomp) under which a process seems to write files, and changes none.

It is for the user's own code, which may save to any path, also from C, and must not fail for that.
A filter can answer a call with 0 without running it. To remove or rename a file, that means
success. To open one for writing, it means the descriptor 0, so the process first puts a scratch
file there. New folders are really made, because libraries look for them before they save.

It prevents accidents, and holds no attacker. `compute.flower.hosted.discarding` installs it.
"""

import errno
import os
from typing import Final

from p2p_aios.system.sandbox import callfilter
from p2p_aios.system.sandbox.callfilter import ALLOW, IF_EQUAL, LOAD, RETURN, FilterStep

_SKIPPED: Final = {
    # On x86-64 and on ARM64, which lacks the older calls.
    "truncate": (76, 45),
    "rename": (82, None),
    "rmdir": (84, None),
    "creat": (85, None),
    "link": (86, None),
    "unlink": (87, None),
    "symlink": (88, None),
    "chmod": (90, None),
    "fchmod": (91, 52),
    "setxattr": (188, 5),
    "unlinkat": (263, 35),
    "renameat": (264, 38),
    "linkat": (265, 37),
    "symlinkat": (266, 36),
    "fchmodat": (268, 53),
    "utimensat": (280, 88),
    "renameat2": (316, 276),
    "fchmodat2": (452, 452),
}
_HIDDEN: Final = {"io_uring_setup": (425, 425), "openat2": (437, 437)}
"""A filter cannot see what these open. Programs do without them, as on an older Linux."""
_OPEN, _OPEN_AT, _CLOSE = (2, None), (257, 56), (3, 57)
_WRITING: Final = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC
_ANSWER: Final = 0x00050000
"""The call does not run. It fails with the error number that is added to this, or returns 0."""
_IF_ANY_BIT: Final = 0x45
_ARGUMENTS_AT: Final = 16


def write_discarding() -> tuple[int, str] | None:
    """The number of the call `seccomp`, and the filter in hex. None if this machine has none."""
    if (machine := callfilter.find_machine()) is None:
        return None
    rules = [
        *((call, [(RETURN, 0, 0, _ANSWER)]) for call in _SKIPPED.values()),
        *((call, [(RETURN, 0, 0, _ANSWER + errno.ENOSYS)]) for call in _HIDDEN.values()),
        (_OPEN, _skip_if(1, _IF_ANY_BIT, _WRITING)),
        (_OPEN_AT, _skip_if(2, _IF_ANY_BIT, _WRITING)),
        (_CLOSE, _skip_if(0, IF_EQUAL, 0)),
    ]
    steps: list[FilterStep] = []
    for call, rule in rules:
        if (number := call[machine.column]) is not None:
            steps += [(IF_EQUAL, 0, len(rule), number), *rule]
    return machine.seccomp, callfilter.pack_filter(machine, [*steps, (RETURN, 0, 0, ALLOW)]).hex()


def _skip_if(argument: int, test: int, value: int) -> list[FilterStep]:
    return [
        (LOAD, 0, 0, _ARGUMENTS_AT + 8 * argument),
        (test, 0, 1, value),
        (RETURN, 0, 0, _ANSWER),
        (RETURN, 0, 0, ALLOW),
    ]
