"""Stores a contributor's committed updates on disk, so that it can reveal them after a crash.

There is one file for each (task, round, base). It is complete on disk before the agent sends the
commitment.
"""

import os
import secrets
import threading
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Final

from compute.privacy.budget import PrivacyCharge
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.system.files import replace_file, sync_folder
from p2p_aios.types.gateway import BLOB_BYTES_MAX
from p2p_aios.types.learning import Round, TaskId
from p2p_aios.types.privacy import BudgetStatement
from p2p_aios.units import Cid, Hash

COMMITMENTS: Final = "commitments"
"""Folder in a worker's folder."""
COMMITMENTS_KEPT_MAX: Final = 128
"""Number of updates to keep. Older ones are deleted, because their rounds have ended long ago."""
_FILE_BYTES_MAX: Final = BLOB_BYTES_MAX + (1 << 16)
_SUFFIX: Final = ".committed"
_SAVING: Final = threading.Lock()


@dataclass(frozen=True, slots=True)
class CommittedUpdate:
    """An update, with the values that its commitment was calculated from."""

    task: TaskId
    round: Round
    base: Cid
    salt: Hash = field(repr=False)
    """Secret until the update is revealed. With it, somebody could test guesses of the update."""
    blob: Annotated[bytes, Size(1, BLOB_BYTES_MAX)]
    budget: Annotated[BudgetStatement | None, Since(2)] = None
    """What the chain is told with it. The chain adds later updates by itself."""
    charge: Annotated[PrivacyCharge | None, Since(3)] = None
    """Due when it leaves. None if it costs nothing, or an earlier release has charged it."""

    @property
    def place(self) -> tuple[TaskId, Round, Cid]:
        return self.task, self.round, self.base

    @property
    def update(self) -> Cid:
        return cid_of(self.blob)


def make_committed(task: TaskId, round: Round, base: Cid, blob: bytes) -> CommittedUpdate:
    """Make a committed update with a new random salt."""
    return CommittedUpdate(task, round, base, Hash(secrets.token_bytes(32)), blob)


class CommitmentStore:
    """The folder of committed updates. Any thread may save and read, but only one for a round."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._folder = folder

    def save(self, committed: CommittedUpdate) -> None:
        """Save an update. It is on disk when this returns."""
        draft = self._path(*committed.place).with_suffix(".draft")
        with _SAVING:
            try:
                with draft.open("wb") as file:
                    file.write(schema.encode(committed))
                    file.flush()
                    os.fsync(file.fileno())
                self._adopt(draft, committed)
            finally:
                draft.unlink(missing_ok=True)

    def take(self, other: "CommitmentStore", committed: CommittedUpdate) -> None:
        """Move an update here from a store on the same disk. Its bytes need no further room."""
        with _SAVING:
            self._adopt(other._path(*committed.place), committed)

    def save_note(self, committed: CommittedUpdate, name: str, note: bytes) -> None:
        """It is kept for as long as the update."""
        replace_file(self._path(*committed.place).with_suffix(f".{name}"), note)

    def find_note(self, committed: CommittedUpdate, name: str) -> bytes | None:
        path = self._path(*committed.place).with_suffix(f".{name}")
        return path.read_bytes() if path.exists() else None

    def _adopt(self, draft: Path, committed: CommittedUpdate) -> None:
        # The oldest files are deleted. So the new file must have the latest time, even if somebody
        # has set the clock back.
        newest_ns = max((_written_ns(other) for other in self._kept()), default=0)
        if _written_ns(draft) <= newest_ns:
            os.utime(draft, ns=(newest_ns + 1, newest_ns + 1))
        draft.rename(self._path(*committed.place))
        sync_folder(self._folder)
        self._prune()

    def find(self, task: TaskId, round: Round, base: Cid) -> CommittedUpdate | None:
        """The stored update, or None. Raises Corrupt(`commitment_corrupt`) if it is damaged."""
        return self._read(self._path(task, round, base))

    def _read(self, path: Path) -> CommittedUpdate | None:
        try:
            data = path.read_bytes()
        except FileNotFoundError:
            return None
        try:
            return schema.decode(CommittedUpdate, data, _FILE_BYTES_MAX)
        except Invalid as error:
            raise Corrupt("commitment_corrupt", f"in {self._folder}: {error.message}") from None

    def find_last(self, task: TaskId, round: Round) -> CommittedUpdate | None:
        """The newest update of a round, whatever its base. Raises as `find`."""
        found = (path for path in self._kept() if path.name.startswith(f"{task.hex()}-{round}-"))
        newest = max(found, key=_written_ns, default=None)
        return None if newest is None else self._read(newest)

    def _path(self, task: TaskId, round: Round, base: Cid) -> Path:
        return self._folder / f"{task.hex()}-{round}-{base.hex()[-16:]}{_SUFFIX}"

    def _prune(self) -> None:
        for path in sorted(self._kept(), key=_written_ns)[:-COMMITMENTS_KEPT_MAX]:
            path.unlink()
            for note in self._folder.glob("*"):
                if note.name.startswith(f"{path.stem}."):
                    note.unlink()

    def _kept(self) -> list[Path]:
        return list(self._folder.glob(f"*{_SUFFIX}"))


def _written_ns(path: Path) -> int:
    return path.stat().st_mtime_ns
