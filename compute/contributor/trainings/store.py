"""The rows, states and outcomes of a worker's trainings, in its folder.

They outlast a restart, so that nothing is fetched or calculated twice. But each can be made again,
so a damaged file counts as absent.
"""

import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid, matches
from p2p_aios.codec.limits import Range, Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.system.files import replace_file
from p2p_aios.system.refusal import attempting
from p2p_aios.types.compute import JobId
from p2p_aios.types.job_work import TrainingPart
from p2p_aios.types.trainings import PartNumber, PartOutcome
from p2p_aios.units import Cid, Millis

FOLDER: Final = "trainings"
RUNNING: Final = "running.cbor"
FRESH_S: Final = 60.0
"""A younger file is not removed: it may be a state whose outcome is about to be written."""


@dataclass(frozen=True, slots=True)
class RunningTraining:
    """A part that is being calculated, for `aios worker status`."""

    training: JobId
    part: PartNumber
    parts: PartNumber
    host: Annotated[str, Size(0, 1024)]
    threads: Annotated[int, Range(1, 2**32)]
    begun_ms: Millis
    """Unix time."""

    @staticmethod
    def begin(part: TrainingPart, host: str, threads: int) -> "RunningTraining":
        now_ms = Millis(time.time_ns() // 10**6)
        return RunningTraining(part.training, part.number, part.work.parts, host, threads, now_ms)


_RunningTrainings = Annotated[tuple[RunningTraining, ...], Size(0, 1024)]


class TrainingStore:
    """The worker and its child both use it. Writing raises Unavailable(`file_unwritable`)."""

    def __init__(self, worker_folder: Path) -> None:
        self._folder = worker_folder / FOLDER

    def size(self, cid: Cid) -> int | None:
        """The bytes of a blob, or None if it is absent."""
        with suppress(OSError):
            return (self._folder / format_cid(cid)).stat().st_size
        return None

    def put(self, cid: Cid, blob: bytes) -> None:
        self._write(format_cid(cid), blob)

    def load(self, cid: Cid) -> bytes:
        """Read and check a blob, since the bond rests on it. Raises Unavailable(`blob_absent`)."""
        path = self._folder / format_cid(cid)
        with suppress(OSError):
            if matches(cid, blob := path.read_bytes()):
                return blob
            path.unlink()
        raise Unavailable("blob_absent", f"{path} is missing or damaged")

    def put_outcome(self, part: TrainingPart, state: bytes, is_last: bool) -> None:
        outcome = PartOutcome(cid_of(state), is_last)
        self.put(outcome.state, state)
        self._write(_outcome_name(part), schema.encode(outcome))

    def find_outcome(self, part: TrainingPart) -> PartOutcome | None:
        """The outcome of a part, if it was calculated and its state is still here."""
        with suppress(OSError, AiosError):
            outcome = schema.decode(PartOutcome, (self._folder / _outcome_name(part)).read_bytes())
            if self.size(outcome.state) is not None:
                return outcome
        return None

    def sweep(self, parts: Iterable[TrainingPart]) -> None:
        """Remove the files that none of these parts needs."""
        needed = {RUNNING}
        for part in parts:
            needed.update(map(format_cid, part.blobs))
            if (outcome := self.find_outcome(part)) is not None:
                needed.update((_outcome_name(part), format_cid(outcome.state)))
        for path in self._folder.glob("*"):
            with suppress(OSError):
                if path.name not in needed and path.stat().st_mtime <= time.time() - FRESH_S:
                    path.unlink()

    def show_running(self, running: Iterable[RunningTraining]) -> None:
        """Note what is being calculated now. A failure to do so stops no work."""
        with suppress(OSError):
            replace_file(self._folder / RUNNING, schema.encode_as(_RunningTrainings, (*running,)))

    def read_running(self) -> list[RunningTraining]:
        with suppress(OSError, AiosError):
            return list(schema.decode_as(_RunningTrainings, (self._folder / RUNNING).read_bytes()))
        return []

    def _write(self, name: str, content: bytes) -> None:
        with attempting("file_unwritable", f"write into {self._folder}"):
            self._folder.mkdir(mode=0o700, exist_ok=True)
            replace_file(self._folder / name, content)


def _outcome_name(part: TrainingPart) -> str:
    return f"{sha256(schema.encode(part)).hex()}.outcome"
