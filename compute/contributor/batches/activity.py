"""What a worker's machines do for batches, in a file that `aios worker status` reads.

The child of the pool writes the file, and holds a lock while it lives. So a file that a crash
has left shows no actors and no running part.
"""

import fcntl
import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import AiosError
from p2p_aios.system.files import open_result, try_lock
from p2p_aios.units import Hash, Millis

ACTIVITY: Final = "activity.cbor"
ACTIVITY_LOCK: Final = "activity.lock"
MACHINES_MAX: Final = 1024

_Count = Annotated[int, Range(0, 2**63 - 1)]
_Text = Annotated[str, Size(0, 1024)]
MachineName = tuple[str, str]
"""A host name and an IP address."""


@dataclass(frozen=True, slots=True)
class MachineActivity:
    host: _Text
    ip: _Text
    """In the Ray cluster. Empty for a worker without Ray."""
    actors: _Count = 0
    """0 if the machine has left, and without Ray."""
    rows: _Count = 0
    """All that it has calculated for this worker's folder."""


@dataclass(frozen=True, slots=True)
class RunningPart:
    batch: Hash
    number: _Count
    """In its batch, as the submitter counts: `aios job run` from 1."""
    rows: _Count
    model: _Text
    """The submitter's name for the pretrained base. Empty without one."""
    begun_ms: Millis
    """Unix time."""


@dataclass(frozen=True, slots=True)
class BatchActivity:
    machines: Annotated[tuple[MachineActivity, ...], Size(0, MACHINES_MAX)] = ()
    """Empty before the first part."""
    part: RunningPart | None = None
    """Of several, the one that began first."""


def read_activity(folder: Path) -> BatchActivity:
    """folder: of the worker. A missing or damaged file gives an empty result."""
    try:
        activity = schema.decode(BatchActivity, (folder / ACTIVITY).read_bytes())
        with (folder / ACTIVITY_LOCK).open("rb") as lock:
            has_ended = try_lock(lock.fileno(), folder, is_shared=True)
    except OSError, AiosError:
        return BatchActivity()
    if has_ended:
        return BatchActivity(tuple(replace(machine, actors=0) for machine in activity.machines))
    return activity


class ActivityWriter:
    """Keeps the file up to date until this process ends. A full disk stops no work."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / ACTIVITY
        self._rows = {(own.host, own.ip): own.rows for own in read_activity(folder).machines}
        self._actors: Mapping[MachineName, int] = {}
        self._part: RunningPart | None = None
        self._write()
        with suppress(OSError):
            lock = os.open(folder / ACTIVITY_LOCK, os.O_RDWR | os.O_CREAT, 0o600)
            fcntl.flock(lock, fcntl.LOCK_EX)

    def show_part(self, part: RunningPart | None) -> None:
        if part != self._part:
            self._part = part
            self._write()

    def show_actors(self, actors: Mapping[MachineName, int]) -> None:
        if actors != self._actors:
            self._actors = actors
            self._write()

    def count_rows(self, machine: MachineName, rows: int) -> None:
        """Add rows, which are written with the next change."""
        self._rows[machine] = self._rows.get(machine, 0) + rows

    def _write(self) -> None:
        names = list(dict.fromkeys((*self._actors, *self._rows)))[:MACHINES_MAX]
        machines = tuple(
            MachineActivity(*name, self._actors.get(name, 0), self._rows.get(name, 0))
            for name in sorted(names)
        )
        with suppress(AiosError), open_result(self._path, is_private=True) as file:
            file.write(schema.encode(BatchActivity(machines, self._part)))
