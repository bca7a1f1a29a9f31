"""Imports modules once, and then forks a process for each service that needs them.

`forking` starts this program, and sends it the order as JSON. It prints the pid of each service,
and ends. It has read no key and no data, so the services share only code.
"""

import ctypes
import gc
import json
import os
import runpy
import sys
import warnings
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any


def main() -> None:
    order = json.load(sys.stdin)
    gc.disable()
    for name in order["modules"]:
        with suppress(ModuleNotFoundError):  # a service that needs it says so in its own log
            import_module(name)
    gc.freeze()  # a collection would write to each shared page, and so copy it
    gc.enable()
    # Arrow's allocator has a thread, of which Python 3.12 warns. It prepares for forks by itself.
    warnings.filterwarnings("ignore", ".*use of fork", DeprecationWarning, "__main__")
    for service in order["services"]:
        sys.stdout.flush()
        if (pid := os.fork()) == 0:
            _become(service)
            return
        os.write(1, b"\npid %d\n" % pid)
    os._exit(0)


def _become(service: dict[str, Any]) -> None:
    """Run the service as if its command line had been started."""
    os.setsid()
    with open(os.devnull) as nothing, open(service["log"], "ab") as log:
        for number, file in enumerate((nothing, log, log)):
            os.dup2(file.fileno(), number)
    argv = service["argv"]
    _show_command(argv)
    _show_variable(*service["mark"])
    if (random := sys.modules.get("numpy.random")) is not None:
        random.seed()  # Python does this only for its own generator
    sys.argv = argv[argv.index("-m") + 1 :]
    sys.modules.pop(sys.argv[0], None)
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


def _show_command(argv: list[str]) -> None:
    """For `ps`: overwrite the command line of the launcher, which is padded for this."""
    start, end = map(int, Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[45:47])
    if start:
        _overwrite(start, end - start - 1, "\0".join(argv))


def _show_variable(name: str, value: str) -> None:
    """/proc shows the first memory of the environment, which `os.environ` does not change."""
    getenv = ctypes.CDLL(None).getenv
    getenv.restype = ctypes.c_void_p
    _overwrite(getenv(name.encode()), len(os.environ[name]), value)
    os.environ[name] = value


def _overwrite(address: int, length: int, text: str) -> None:
    ctypes.memmove(address, os.fsencode(text).ljust(length, b"\0"), length)


if __name__ == "__main__":
    main()
