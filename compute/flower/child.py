"""Runs `host` in the environment of an app, on a private copy of the files that have its hash."""

import json
import os
import re
import selectors
import signal
import subprocess
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import Any, Final

from compute.flower import host
from compute.flower.project import AppConfig, AppProject, environment_missing, read_project
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.children import PYTHON, public_environment
from p2p_aios.system.disk import bound_log
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.system.refusal import FULL_DISK, REASONS

CHECK_S: Final = 0.25
EXIT_S_MAX: Final = 3.0
"""After its reply. A thread of the app may keep it from ending by itself."""
OUTPUT_BYTES_SHOWN: Final = 4096
ROOM_BYTES_MIN: Final = 1 << 20
"""An app that fails on a disk with less room is taken to have failed for that."""
QUIET: Final = {"FLWR_TELEMETRY_ENABLED": "0", "FLWR_DISABLE_UPDATE_CHECK": "1"}
_WITHHELD: Final = re.compile(
    r"^(AIOS_|RAY_|FLWR_|PYTHON|VIRTUAL_ENV$|PGPASS)"
    r"|PASSW|PASSPHRASE|SECRET|CREDENTIAL|(KEY|TOKEN|AUTH|PASS|_PWD)S?(_|$)",
    re.IGNORECASE,
)
_HAS_PASSWORD: Final = re.compile(r"://[^/]*@")
_FIND_FLOWER: Final = "from importlib.metadata import version; print(version('flwr'))"
FLOWER_MIN: Final = (1, 22)
_WATCH: Final = str(Path(__file__).parents[1] / "cluster" / "parent_watch.py")
"""By its path, because the app must not get the search path with which AIOS may be found."""


@dataclass(frozen=True, slots=True)
class InstalledApp:
    folder: Path
    hash: str
    """What the owner has approved."""
    python: Path
    node_config: AppConfig = field(default_factory=dict, repr=False)
    threads: int | None = None
    """None: one for each core."""

    def read(self) -> AppProject:
        """Raises Invalid(`flower_app_changed`), which names no path."""
        try:
            if (project := read_project(self.folder)).hash == self.hash:
                return project
        except Invalid:
            pass
        why = "the files of the app are not those that were approved; see `aios worker app`"
        raise Invalid("flower_app_changed", why)

    def check_environment(self) -> None:
        """Runs nothing of the app. Raises Invalid(`flower_environment_missing`)."""
        command = [str(self.python), "-I", "-c", _FIND_FLOWER]
        try:
            found = subprocess.run(command, env=self._environment(), capture_output=True).stdout
        except OSError:
            found = b""
        if tuple(map(int, re.findall(rb"\d+", found))) < FLOWER_MIN:
            why = "{} lacks flwr {}.{} or later".format(self.python, *FLOWER_MIN)
            raise environment_missing(self.folder, why)

    def take_turn(
        self,
        order: Mapping[str, Any],
        weights: Path,
        own: Path | None,
        folder: Path,
        output: Path,
        check: Callable[[], None] = lambda: None,
    ) -> bytes:
        """Let the ClientApp work on an array file. Returns and raises as `ask`.

        own: its pickled `context.state`. folder: gets the two files that the order names in
        `writes`, the trained arrays and the new state.
        """
        files = {
            "weights": str(weights.absolute()),
            "own": own and str(own.absolute()),
            "writes": [str(folder.absolute() / name) for name in order["writes"]],
        }
        return self.ask({**order, **files}, folder, output, check)

    def ask(
        self,
        order: Mapping[str, Any],
        scratch: Path,
        output: Path,
        check: Callable[[], None] = lambda: None,
    ) -> bytes:
        """Give `host` an order. Returns its reply, a JSON object.

        output: gets what the app prints. check: stops the app and its descendants by raising.

        Raises Invalid(`flower_app_failed`), whose message has only the kind of error, and whose
        detail `whole` has all of it; Unavailable(`flower_app_stopped`); OSError, also if the app
        meets a full disk; the refusals of `host`; and as `read` and `AppProject.run_config`.
        """
        with TemporaryDirectory(prefix="app-", dir=scratch) as name:
            return self._ask_in(Path(name).absolute(), order, output, check)

    def _ask_in(
        self, folder: Path, order: Mapping[str, Any], output: Path, check: Callable[[], None]
    ) -> bytes:
        project = self.read()
        order = {**order, **project.components, "node_config": self.node_config}
        order["run_config"] = project.run_config(order["run_config"])
        project.copy_to(folder / "code")
        (folder / "order").write_text(json.dumps(order))
        status = self._run(folder, output, check)
        if not (fields := _read_reply(folder)):
            _check_room(folder.parent, self.folder)
            raise _explain_exit(status, output)
        said = json.loads(fields.replace(os.fsencode(folder / "code"), b"."))
        if "error" in said:
            _check_error(said["details"])
            _check_room(folder.parent, self.folder)
            raise _failed(f"in {said['doing']}, with {said['error'][:64]}", said["details"])
        if "refusal" in said:
            raise Invalid(said["refusal"], said["why"])
        return fields

    def _run(self, folder: Path, output: Path, check: Callable[[], None]) -> int:
        """Returns the exit status."""
        script = self.python, "-I", "-u", host.__file__, folder
        bound_log(output)
        # Only the watch holds this pipe open, so its end is noticed without polling.
        reader, writer = os.pipe()
        with open(reader, "rb") as ended, selectors.DefaultSelector() as waiting:
            waiting.register(ended, selectors.EVENT_READ)
            with open(writer, "wb"), open(output, "ab", opener=_open_private) as file:
                # The watch ends all descendants when its input closes: also if we are killed.
                watch = subprocess.Popen(
                    [*PYTHON, _WATCH, "", "--", *map(str, script)],
                    stdin=subprocess.PIPE,
                    stdout=file,
                    stderr=file,
                    cwd=self.folder,
                    env=self._environment(),
                    start_new_session=True,
                    pass_fds=(writer,),
                )
            with watch:
                check()
                while not waiting.select(CHECK_S) and not _read_reply(folder):
                    check()
                    bound_log(output)
                waiting.select(EXIT_S_MAX)
        return watch.returncode

    def _environment(self) -> dict[str, str]:
        kept = {
            name: value
            for name, value in public_environment().items()
            if not _WITHHELD.search(name) and not _HAS_PASSWORD.search(value)
        }
        threads = dict.fromkeys(ONE_THREAD, str(self.threads or len(os.sched_getaffinity(0))))
        path = os.pathsep.join([str(self.python.parent), kept.get("PATH", os.defpath)])
        return kept | threads | QUIET | {"PATH": path}


def _read_reply(folder: Path) -> bytes:
    """Empty unless it is complete."""
    try:
        reply = (folder / "reply").read_bytes()
    except FileNotFoundError:
        return b""
    return reply if reply.endswith(b"\n") else b""


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def _check_error(traceback: str) -> None:
    """Raise an OSError if the app has told of a full disk. Libraries keep only the text of that."""
    for number in FULL_DISK:
        # PyTorch's loaders say the same of /dev/shm, where no wait makes room.
        if os.strerror(number) in traceback and "</torch_" not in traceback:
            told = next(line for line in traceback.splitlines() if os.strerror(number) in line)
            raise OSError(number, f"the app cannot write ({told.strip()}): {REASONS[number][1]}")


def _check_room(*folders: Path) -> None:
    """Raise an OSError if a disk is full: an app may lack the room to say so, or not say why.

    Only an attempt shows a quota.
    """
    for folder in folders:
        try:
            with TemporaryFile(dir=folder) as file:
                file.write(os.urandom(ROOM_BYTES_MIN))  # Some disks store zeros without room.
                file.flush()
                os.fsync(file.fileno())
        except OSError as error:
            if error.errno in FULL_DISK:
                why = f"the app cannot write in {folder}: {REASONS[error.errno][1]}"
                raise OSError(error.errno, why) from None


def _explain_exit(status: int, output: Path) -> Exception:
    if status == 128 + signal.SIGTERM:  # As when the machine shuts down. The step runs again.
        return Unavailable("flower_app_stopped", "the app was stopped from outside")
    with output.open("rb") as file:
        file.seek(max(0, output.stat().st_size - OUTPUT_BYTES_SHOWN))
        last = file.read().decode(errors="replace")
    memory = ", perhaps for lack of memory" if status == 128 + signal.SIGKILL else ""
    return _failed(f"with exit status {status}{memory}", last)


def _failed(kind: str, whole: str) -> Invalid:
    return Invalid("flower_app_failed", f"the app has failed {kind}", whole=whole.rstrip())
