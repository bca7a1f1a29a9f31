"""Run command lines in this process's forks, each in a folder of its own and in some trouble.

    python troubled.py FOLDER < [["trouble", ["argument", …]], …]

Each gets an untouched copy of `FOLDER`. Prints one JSON object a command line: exit status (None:
it did not end), output, errors. What a fork does to itself, it does for real: closed files, limits,
signals.

After a command has run without trouble, this process imports what the command has imported, so that
later forks need not. A fork costs more with each library, so light commands should come first.
"""

import errno
import gc
import io
import json
import math
import os
import pwd
import resource
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from contextlib import redirect_stdout, suppress
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Any, Final

from p2p_aios.cli.main import main
from p2p_aios.cli.shell import plugins

SECONDS_MAX: Final = 120.0
WRITING: Final = os.O_WRONLY | os.O_RDWR | os.O_CREAT
CHANGING: Final = {"os.mkdir", "os.rename", "os.link", "os.truncate", "os.chmod", "os.remove"}
FORKS_FOLDER: Final = "fork"
MODULES_FILE: Final = "modules"


def refuse_changes(number: int) -> None:
    """Let the system refuse, with this error, to open for writing and to change folders."""

    def watch(event: str, arguments: tuple[Any, ...]) -> None:
        path = arguments[0] if arguments else None
        if event == "open":
            is_asked = isinstance(path, str | bytes) and arguments[2] & WRITING
        else:
            is_asked = event in CHANGING
        if is_asked and not os.fsdecode(path).startswith(("/dev/", "/proc/")):
            raise OSError(number, os.strerror(number), path)

    sys.addaudithook(watch)


def be_poor() -> None:
    """What a command puts up with: no hard links, an ASCII terminal, a passphrase in Latin-1."""

    def watch(event: str, arguments: tuple[Any, ...]) -> None:
        if event == "os.link":
            raise OSError(errno.EPERM, os.strerror(errno.EPERM), arguments[0])

    sys.addaudithook(watch)
    sys.stdout.reconfigure(encoding="ascii")  # type: ignore[union-attr]
    os.environ["AIOS_PASSPHRASE"] = os.fsdecode(b"caf\xe9")


def fill_output() -> None:
    os.dup2(os.open("/dev/full", os.O_WRONLY), 1)


def close_output() -> None:
    os.close(1)
    sys.stdout = None  # type: ignore[assignment]


def close_all() -> None:
    os.closerange(0, 3)
    sys.stdin = sys.stdout = sys.stderr = None  # type: ignore[assignment]


def leave_reader() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    os.dup2(writer, 1)


def forget_home() -> None:
    def unknown(_user: int) -> None:
        raise KeyError("no such user")

    del os.environ["AIOS_HOME"]
    os.environ.pop("HOME", None)
    pwd.getpwuid = unknown  # type: ignore[assignment]


def put_file_for_home() -> None:
    os.environ["AIOS_HOME"] = os.path.abspath("base.bin")


def limit_files() -> None:
    """A few more than are open."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (len(os.listdir("/proc/self/fd")) + 1,) * 2)


def remove_folder() -> None:
    shutil.rmtree(os.getcwd())


TROUBLES: Final[dict[str, Callable[[], None]]] = {
    "none": lambda: None,
    "output full": fill_output,
    "no home": forget_home,
    "home is a file": put_file_for_home,
    "folder gone": remove_folder,
    "few files": limit_files,
    "poor": be_poor,
    "output closed": close_output,
    "all closed": close_all,
    "reader gone": leave_reader,
    # A real limit, which the databases meet too: every write fails once it would add a byte.
    "no room": lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0)),
    **{
        f"refused: {errno.errorcode[number]}": lambda number=number: refuse_changes(number)
        for number in (errno.ENOSPC, errno.EROFS, errno.EACCES, errno.EDQUOT, errno.EIO)
    },
}


def run(trouble: Callable[[], None], words: list[str], folder: Path) -> dict[str, Any]:
    """What became of one command line."""
    with tempfile.TemporaryDirectory() as name:
        out, err = Path(name, "out"), Path(name, "err")
        pid = os.fork()
        if pid == 0:
            _be_command(trouble, words, folder, out, err)
        status = _wait(pid)
        code = None if status is None else os.waitstatus_to_exitcode(status)
        if (imported := out.with_name(MODULES_FILE)).exists():
            load(imported.read_text().split())
        texts = (file.read_text(errors="replace") for file in (out, err))
        return dict(zip(("code", "out", "err"), (code, *texts), strict=True))


def _be_command(
    trouble: Callable[[], None], words: list[str], folder: Path, out: Path, err: Path
) -> None:
    """Never returns: ends as the interpreter would."""
    code = 1
    try:
        os.setsid()
        os.chdir(folder)
        os.environ["AIOS_HOME"] = str(folder / "home")
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND
        os.dup2(os.open(out, flags), 1)
        os.dup2(os.open(err, flags), 2)
        trouble()
        code = main(words)
        sys.stdout.flush()
        if trouble is TROUBLES["none"]:
            out.with_name(MODULES_FILE).write_text(" ".join(sys.modules))
    except SystemExit as end:
        code = end.code if isinstance(end.code, int) else 1
    except BaseException:  # noqa: BLE001 - as the interpreter: a traceback, and status 1
        os.write(2, traceback.format_exc().encode())
    os._exit(code)


def _wait(pid: int) -> int | None:
    deadline = time.monotonic() + SECONDS_MAX
    while time.monotonic() < deadline:
        ended, status = os.waitpid(pid, os.WNOHANG)
        if ended:
            return status
        time.sleep(0.005)
    os.killpg(pid, signal.SIGKILL)
    os.waitpid(pid, 0)
    return None


def describe_files(folder: Path) -> dict[str, tuple[int, ...]]:
    """It differs after any change in the folder."""
    paths = (f"{at}/{name}" for at, _, names in os.walk(folder) for name in (".", *names))
    stats = {path: os.lstat(path) for path in paths}
    return {path: (s.st_mode, s.st_size, s.st_mtime_ns, s.st_ino) for path, s in stats.items()}


def load(modules: list[str]) -> None:
    for name in modules:
        if name not in sys.modules:
            with suppress(ImportError):  # Libraries also list modules that they have made up.
                import_module(name)
    gc.freeze()


@cache
def prepare(group: str) -> None:
    """Do once what each fork would do for a command of this group."""
    with redirect_stdout(io.StringIO()):
        main([group, "--help"])
    if group == "doctor":  # It would wait for a new block, and race with it.
        import_module("p2p_aios.node.doctor.examination").CLOCK_BEHIND_S_MAX = math.inf
    if group == "model":
        import_module("compute.exact.transformer.known").checked_kernels()


if __name__ == "__main__":
    plugins.make_command = cache(plugins.make_command)  # the parser of a group
    sample = Path(sys.argv[1])
    copy, untouched = sample.parent / FORKS_FOLDER, None
    for trouble, words in json.load(sys.stdin):
        prepare(words[0])
        if describe_files(copy) != untouched:
            shutil.rmtree(copy, ignore_errors=True)
            untouched = describe_files(shutil.copytree(sample, copy))
        print(json.dumps(run(TROUBLES[trouble], words, copy)), flush=True)
