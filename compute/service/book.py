"""All jobs that the node has taken, and what they cost, in SQLite.

An entry outlasts the files of its job, so that a request id never pays twice. A cost is written
before it is spent, so the limit holds across crashes.
"""

import fcntl
import os
import shutil
import sqlite3
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from compute.fitting.api import FitOptions
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.types.node_jobs import (
    ENDED,
    JobFault,
    JobNotes,
    JobProgress,
    JobText,
    JobTrials,
    NodeJobState,
    NodeJobTask,
)
from p2p_aios.types.views import Natural
from p2p_aios.units import Amount, Hash, format_amount

_NOTHING: Final = Amount(0)
_UNREAD: Final = JobProgress(0, 0)


@dataclass(frozen=True, slots=True)
class BookedJob:
    id: Hash
    request: Hash
    """The hash of the call."""
    task: NodeJobTask
    model: JobText
    """From `ServedModels.resolve`."""
    text: JobText
    notes: JobNotes = ()
    state: NodeJobState = NodeJobState.PREPARING
    progress: JobProgress = _UNREAD
    cost: Amount = _NOTHING
    """While the job is open, it is at least what all its signed orders can cost."""
    error: JobFault | None = None
    readings: Natural = 0
    """How often the service has begun to read its rows."""
    is_inline: bool = False
    """Whether the rows came in the call, and not as a file."""
    options: FitOptions | None = None
    """Of a training. Their base is from `ServedModels.resolve_base`."""
    trials: JobTrials = ()


class JobBook:
    def __init__(self, root: Path, limit: Amount) -> None:
        """It waits until an earlier process has let go of the folder."""
        self.root, self._limit = root, limit
        fcntl.flock(os.open(root / "jobs.lock", os.O_RDWR | os.O_CREAT, 0o600), fcntl.LOCK_EX)
        self._database = sqlite3.connect(root / "jobs.sqlite")
        self._database.execute("PRAGMA journal_mode = WAL")
        self._database.execute("PRAGMA synchronous = FULL")
        self._database.execute("CREATE TABLE IF NOT EXISTS job (id PRIMARY KEY, cost, open, entry)")
        self._spent = self._database.execute("SELECT SUM(cost) FROM job").fetchone()[0] or 0

    def folder(self, id: Hash) -> Path:
        return self.root / id.hex()

    def find(self, id: Hash) -> BookedJob | None:
        row = self._database.execute("SELECT entry FROM job WHERE id = ?", (id,)).fetchone()
        return None if row is None else schema.decode(BookedJob, row[0])

    def get(self, id: Hash) -> BookedJob:
        """Raises Invalid(`unknown_job`)."""
        if (job := self.find(id)) is None:
            raise Invalid("unknown_job", "job.run of this node has returned no such id")
        return job

    def recover(self) -> list[Hash]:
        """Tidy up after a crash. Returns the open jobs, the oldest first."""
        for folder in self.root.glob("[0-9a-f]" * 64):
            if (folder / ENDED).exists():
                continue
            if (job := self.find(Hash(bytes.fromhex(folder.name)))) is None:
                shutil.rmtree(folder)
            elif not job.state.is_open:
                (folder / ENDED).touch()
        rows = self._database.execute("SELECT id FROM job WHERE open ORDER BY rowid")
        return [id for (id,) in rows]

    def add(self, job: BookedJob) -> None:
        with self._database:
            entry = schema.encode(job)
            self._database.execute("INSERT INTO job VALUES (?, 0, 1, ?)", (job.id, entry))

    def note(self, id: Hash, **changes: Any) -> None:
        before = self.get(id)
        if (job := replace(before, **changes)) == before:
            return
        with self._database:
            self._database.execute(
                "UPDATE job SET cost = ?, open = ?, entry = ? WHERE id = ?",
                (job.cost, job.state.is_open, schema.encode(job), id),
            )
        self._spent += job.cost - before.cost
        if not job.state.is_open and self.folder(id).exists():
            (self.folder(id) / ENDED).touch()

    def reserve(self, id: Hash, cost: int) -> None:
        """Let a job cost so much in all. Raises Invalid(`jobs_limit_reached`)."""
        if (more := cost - self.get(id).cost) > 0:
            self.require_room(more)
            self.note(id, cost=cost)

    def require_room(self, amount: int) -> None:
        """Raises Invalid(`jobs_limit_reached`)."""
        if amount > (left := Amount(max(0, self._limit - self._spent))):
            raise Invalid(
                "jobs_limit_reached",
                f"the job needs at least {format_amount(Amount(amount))} AIOS, but only "
                f"{format_amount(left)} of the node's {format_amount(self._limit)} are left; its "
                "operator can raise jobs.limit",
            )
