"""All jobs that the node has taken, and what they cost, in SQLite.

An entry outlasts the files of its job, so that a request id never pays twice. A cost is written
before it is spent, so the limit holds across crashes.
"""

import fcntl
import os
import shutil
import sqlite3
from collections import Counter
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from compute.fitting.api import FitOptions
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.types.batch_api import KeyName, SpendingKeys
from p2p_aios.types.node_jobs import (
    ENDED,
    JOBS_LOCK,
    JOBS_STOPPED,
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
    """How often the service has begun to read its rows since it last survived that."""
    is_inline: bool = False
    """Whether the rows came in the call, and not as a file."""
    options: FitOptions | None = None
    """Of a training. Their base is from `ServedModels.resolve_base`."""
    trials: JobTrials = ()
    owner: KeyName = ""
    """The API key whose limit it also counts for. Empty for a job of the operator."""


class JobBook:
    def __init__(self, root: Path, limit: Amount, keys: SpendingKeys) -> None:
        """It waits until an earlier process has let go of the folder."""
        self.root, self._limit = root, limit
        self._key_limits = {key.name: key.limit for key in keys}
        fcntl.flock(os.open(root / JOBS_LOCK, os.O_RDWR | os.O_CREAT, 0o600), fcntl.LOCK_EX)
        self.database = sqlite3.connect(root / "jobs.sqlite")
        self.database.execute("PRAGMA journal_mode = WAL")
        self.database.execute("PRAGMA synchronous = FULL")
        self.database.execute(
            "CREATE TABLE IF NOT EXISTS job (id PRIMARY KEY, cost, open, entry, owner)"
        )
        costs = self.database.execute("SELECT owner, SUM(cost) FROM job GROUP BY owner")
        self._spent = Counter[str](dict(costs))

    def folder(self, id: Hash) -> Path:
        return self.root / id.hex()

    def find(self, id: Hash) -> BookedJob | None:
        row = self.database.execute("SELECT entry FROM job WHERE id = ?", (id,)).fetchone()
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
        rows = self.database.execute("SELECT id FROM job WHERE open ORDER BY rowid")
        ids = [id for (id,) in rows]
        if (stopped := self.root / JOBS_STOPPED).exists():
            for id in ids:
                self.note(id, readings=0)
            stopped.unlink()
        return ids

    def add(self, job: BookedJob) -> None:
        with self.database:
            row = job.id, schema.encode(job), job.owner
            self.database.execute("INSERT INTO job VALUES (?, 0, 1, ?, ?)", row)

    def note(self, id: Hash, **changes: Any) -> None:
        before = self.get(id)
        if (job := replace(before, **changes)) == before:
            return
        with self.database:
            self.database.execute(
                "UPDATE job SET cost = ?, open = ?, entry = ? WHERE id = ?",
                (job.cost, job.state.is_open, schema.encode(job), id),
            )
        self._spent[job.owner] += job.cost - before.cost
        if not job.state.is_open and self.folder(id).exists():
            (self.folder(id) / ENDED).touch()

    def reserve(self, id: Hash, cost: int) -> None:
        """Let a job cost so much in all. Raises Invalid(`jobs_limit_reached`)."""
        job = self.get(id)
        if (more := cost - job.cost) > 0:
            self.require_room(more, job.owner)
            self.note(id, cost=cost)

    def require_room(self, amount: int, owner: str) -> None:
        """Raises Invalid(`jobs_limit_reached`)."""
        if owner:
            limit = self._key_limits.get(owner, _NOTHING)
            _check_limit(amount, self._spent[owner], limit, "this API key's", "it in jobs.api_keys")
        _check_limit(amount, self._spent.total(), self._limit, "the node's", "jobs.limit")


def _check_limit(amount: int, spent: int, limit: Amount, whose: str, setting: str) -> None:
    if amount > (left := Amount(max(0, limit - spent))):
        raise Invalid(
            "jobs_limit_reached",
            f"the job needs at least {format_amount(Amount(amount))} AIOS, but only "
            f"{format_amount(left)} of {whose} limit of {format_amount(limit)} are left; the "
            f"operator can raise {setting}",
        )
