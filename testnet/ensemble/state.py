"""The running processes: the supervisor writes them to a file, and other commands read it."""

import json
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from typing import Any, Final

from p2p_aios.errors import Unavailable
from p2p_aios.system.files import try_lock
from testnet.ensemble.processes import ProcessId, boot_id, read_process
from testnet.ensemble.service import ServicePhase
from testnet.folder.layout import Layout, write_json

WARM_UP_OF: Final = "the warm-up of "
"""In `waiting_for`, before the name of a worker."""
LOCK_ATTEMPTS: Final = 5
"""More than one, because `is_supervised` also holds the lock for a moment."""
LOCK_POLL_S: Final = 0.02


@dataclass(frozen=True, slots=True)
class ServiceState:
    name: str
    phase: ServicePhase
    process: ProcessId | None
    """The current or the last process."""
    restarts: int
    exit_status: int | None


@dataclass(frozen=True, slots=True)
class EnsembleState:
    supervisor: ProcessId
    boot: str
    """Identifies the boot of the system in which the process ids are valid."""
    started_ms: int
    ready: bool
    """Whether every node has finalized a block and every worker has joined."""
    waiting_for: tuple[str, ...]
    """What does not work yet, before it is ready."""
    failure: str | None
    """Why the testnet stopped by itself, in one sentence."""
    services: tuple[ServiceState, ...]
    leaders: tuple[ProcessId, ...]
    """Leaders of all sessions of the testnet, also dead ones: orphans may still be there."""

    def service(self, name: str) -> ServiceState | None:
        return next((service for service in self.services if service.name == name), None)


def write_state(layout: Layout, state: EnsembleState) -> None:
    write_json(layout.state_file, asdict(state))


def read_state(layout: Layout) -> EnsembleState | None:
    """None if the testnet has not run since the system booted, or if the file is damaged."""
    try:
        state = _state_of(json.loads(layout.state_file.read_text()))
    except OSError, ValueError, KeyError, TypeError:
        return None
    return state if state.boot == boot_id() else None


def _state_of(value: dict[str, Any]) -> EnsembleState:
    return EnsembleState(
        supervisor=ProcessId(**value["supervisor"]),
        boot=value["boot"],
        started_ms=value["started_ms"],
        ready=value["ready"],
        waiting_for=tuple(value["waiting_for"]),
        failure=value["failure"],
        services=tuple(_service_of(service) for service in value["services"]),
        leaders=tuple(ProcessId(**leader) for leader in value["leaders"]),
    )


def _service_of(value: dict[str, Any]) -> ServiceState:
    process = value["process"]
    return ServiceState(
        name=value["name"],
        phase=ServicePhase(value["phase"]),
        process=ProcessId(**process) if process else None,
        restarts=value["restarts"],
        exit_status=value["exit_status"],
    )


@contextmanager
def hold_lock(layout: Layout) -> Iterator[None]:
    """Hold the lock of the folder's only supervisor. The kernel frees it when the process ends.

    Raises Unavailable(`testnet_running`).
    """
    layout.root.mkdir(parents=True, exist_ok=True)
    handle = os.open(layout.lock_file, os.O_RDWR | os.O_CREAT, 0o644)
    try:
        if not _hold(layout, handle):
            raise running_refusal(layout)
        me = read_process(os.getpid())
        if me is not None:
            os.truncate(handle, 0)
            os.pwrite(handle, f"{me.id.pid} {me.id.started_ticks}\n".encode(), 0)
        yield
    finally:
        os.close(handle)


def supervisor_of(layout: Layout) -> ProcessId | None:
    """The process that holds the lock, or held it last."""
    try:
        pid, started_ticks = layout.lock_file.read_text().split()
        return ProcessId(int(pid), int(started_ticks))
    except OSError, ValueError:
        return None


def is_supervised(layout: Layout) -> bool:
    """Whether a supervisor runs for this folder."""
    try:
        handle = os.open(layout.lock_file, os.O_RDONLY)
    except FileNotFoundError:
        return False
    try:
        return not try_lock(handle, layout.lock_file, is_shared=True)
    finally:
        os.close(handle)


def running_refusal(layout: Layout) -> Unavailable:
    """The error for a second supervisor of the same folder."""
    return Unavailable(
        "testnet_running",
        f"a testnet runs in {layout.root}; `aios testnet status` shows it, "
        "`aios testnet down` ends it, --dir names another folder. Options such as --allow-batch "
        "are fixed when a testnet is made: to change them, end it and start it with --fresh, "
        "which replaces its chain",
    )


def _hold(layout: Layout, handle: int) -> bool:
    for _ in range(LOCK_ATTEMPTS):
        if try_lock(handle, layout.lock_file):
            return True
        time.sleep(LOCK_POLL_S)
    return False
