"""Run a command, and end all its processes when its owner ends.

    python -m compute.cluster.parent_watch NAMES -- COMMAND...

The owner is the process that starts this module. If `ray start` is killed, its servers continue to
run. This module becomes the parent of such orphans (PR_SET_CHILD_SUBREAPER). It finds its
descendants by the process tree, never by name, and ends all of them in these cases:

- Its standard input reaches the end of file. This means that the owner has ended.
- It receives SIGTERM or SIGINT.
- The command exits.
- A descendant with one of the NAMES (separated by commas) was running, and has ended. `ray start
  --block` does not notice servers that exit with code 0.

The exit code is that of the command, or 128 + the signal that ended it. This module uses only the
standard library, so that it starts quickly and needs little memory.
"""

import ctypes
import os
import select
import signal
import subprocess
import sys
import time
from typing import Final

GRACE_S: Final = 2.0
"""Time from SIGTERM to SIGKILL."""
NICENESS: Final = 5
"""Lower priority, because consensus on the same machine is more important."""
CHECK_S: Final = 0.5
KILL_ROUNDS_MAX: Final = 100
_PR_SET_CHILD_SUBREAPER: Final = 36


def main(arguments: list[str]) -> int:
    """Run `NAMES -- COMMAND...` as described above. Returns the exit code."""
    names, dashes, *command = arguments
    if dashes != "--" or not command:
        print("usage: python -m compute.cluster.parent_watch NAMES -- COMMAND...", file=sys.stderr)
        return 2
    os.nice(NICENESS)
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    wake_reader, wake_writer = os.pipe()
    os.set_blocking(wake_writer, False)
    signal.set_wakeup_fd(wake_writer)
    received: list[int] = []
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGCHLD):
        signal.signal(number, lambda found, _frame: received.append(found))
    child = subprocess.Popen(command, stdin=subprocess.DEVNULL, env=os.environ)
    watched = frozenset(filter(None, names.split(",")))
    code = _hold(child, watched, wake_reader, received)
    _end_descendants(child)
    return code


def descendants_of(root: int) -> dict[int, str]:
    """Names of all descendants of `root` by process id, without zombies."""
    parents: dict[int, int] = {}
    names: dict[int, str] = {}
    for entry in os.listdir("/proc"):
        if not entry.isdecimal():
            continue
        pid = int(entry)
        name, parents[pid] = _read_stat(pid)
        if name is not None:
            names[pid] = name
    return {pid: name for pid, name in names.items() if _is_below(pid, root, parents)}


def _name_of(pid: int) -> str | None:
    """None if the process has ended."""
    return _read_stat(pid)[0]


def _read_stat(pid: int) -> tuple[str | None, int]:
    """Name and parent of a process. The name is None if it is a zombie, or if there is none."""
    try:
        with open(f"/proc/{pid}/stat", "rb", buffering=0) as file:
            text = file.read().decode(errors="replace")
    except OSError:
        return None, 0
    # The format is "pid (name) state parent ...". A name may contain spaces and parentheses.
    head, _, tail = text.rpartition(")")
    state, parent = tail.split()[:2]
    return (None if state == "Z" else head.partition("(")[2]), int(parent)


def _is_below(pid: int, root: int, parents: dict[int, int]) -> bool:
    for _ in range(len(parents)):
        pid = parents.get(pid, 0)
        if pid == root:
            return True
        if pid == 0:
            return False
    return False


def _hold(
    child: "subprocess.Popen[bytes]", watched: frozenset[str], wake: int, received: list[int]
) -> int:
    """Wait until one of the cases above occurs. Returns the exit code."""
    seen: dict[str, int] = {}
    while True:
        ready, _, _ = select.select([0, wake], [], [], CHECK_S)
        if wake in ready:
            os.read(wake, 4096)
        if child.poll() is not None:
            return child.returncode if child.returncode >= 0 else 128 - child.returncode
        if 0 in ready and not os.read(0, 4096):
            return 0
        ended = [number for number in received if number != signal.SIGCHLD]
        if ended:
            return 128 + ended[0]
        # Looking at all processes is slow, so do it only if there may be news.
        if len(seen) < len(watched) or any(_name_of(pid) != name for name, pid in seen.items()):
            found = {name: pid for pid, name in descendants_of(os.getpid()).items()}
            if gone := seen.keys() - found.keys():
                print(f"{min(gone)} has ended", file=sys.stderr)
                return 1
            seen = {name: found[name] for name in watched if name in found}


def _end_descendants(child: "subprocess.Popen[bytes]") -> None:
    if child.poll() is None:
        child.terminate()
    gives_up_at = time.monotonic() + GRACE_S
    while time.monotonic() < gives_up_at:
        _reap(child)
        if not descendants_of(os.getpid()):
            return
        if child.poll() is not None:
            break
        time.sleep(0.05)
    for _ in range(KILL_ROUNDS_MAX):
        remaining = descendants_of(os.getpid())
        if not remaining:
            return
        for pid in remaining:
            _kill(pid)
        time.sleep(0.05)
        _reap(child)


def _kill(pid: int) -> None:
    try:
        os.kill(pid, signal.SIGKILL)
    except ProcessLookupError, PermissionError:
        return


def _reap(child: "subprocess.Popen[bytes]") -> None:
    child.poll()
    for _ in range(KILL_ROUNDS_MAX):
        try:
            pid, _ = os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            return
        if pid == 0:
            return


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
