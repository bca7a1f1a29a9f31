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
from itertools import islice
from pathlib import Path
from typing import Annotated, Any, Final

from compute.batch.api import RequestReader
from compute.fitting.api import FitOptions
from p2p_aios.codec import schema
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.system.files import replace_file
from p2p_aios.system.job_disk import CLAIM
from p2p_aios.types.batch_api import KeyName, SpendingKeys
from p2p_aios.types.node_jobs import (
    ENDED,
    JOBS_BOOK,
    JOBS_LOCK,
    JOBS_STOPPED,
    PLACE,
    JobFault,
    JobNotes,
    JobPlace,
    JobProgress,
    JobQuote,
    JobText,
    JobTrials,
    JsonValue,
    NodeJobState,
    NodeJobTask,
    RowRanges,
)
from p2p_aios.types.views import Natural
from p2p_aios.units import Amount, Hash, format_amount

_NOTHING: Final = Amount(0)
_UNREAD: Final = JobProgress(0, 0)


@dataclass(frozen=True, slots=True)
class SavedRows:
    """The output of a batch that was cancelled or has failed."""

    missing_rows: Natural
    missing: RowRanges
    task_version: Natural
    request_reader: RequestReader
    """An output with missing rows has no record that tells these two."""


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
    created_s: Annotated[Natural | None, Since(5)] = None
    """None if AIOS 0.13.1 has taken it. Its id then follows from its `request_id`."""
    max_cost: Annotated[Amount | None, Since(5)] = None
    is_quote: Annotated[bool, Since(5)] = False
    """Whether it is done when it has its price. It is then forgotten."""
    quote: Annotated[JobQuote | None, Since(5)] = None
    batch: Annotated[Hash | None, Since(5)] = None
    is_salvaged: Annotated[bool, Since(5)] = False
    """Whether its finished parts were looked for, after a cancellation or a failure."""
    saved: Annotated[SavedRows | None, Since(5)] = None
    """None if there were none."""
    confidential: Annotated[JsonValue | None, Since(5)] = None
    """From `choose_confidential`. None for a public job."""

    @property
    def has_rows(self) -> bool:
        return self.options is None and (self.state is NodeJobState.DONE or bool(self.saved))

    @property
    def place(self) -> JobPlace:
        return JobPlace(self.batch, tuple(trial.id for trial in self.trials))


class JobBook:
    def __init__(self, root: Path, limit: Amount, keys: SpendingKeys) -> None:
        """It waits until an earlier process has let go of the folder."""
        self.root, self._limit = root, limit
        self._key_limits = {key.name: key.limit for key in keys}
        fcntl.flock(os.open(root / JOBS_LOCK, os.O_RDWR | os.O_CREAT, 0o600), fcntl.LOCK_EX)
        self.database = sqlite3.connect(root / JOBS_BOOK)
        self.database.execute("PRAGMA journal_mode = WAL")
        self.database.execute("PRAGMA synchronous = FULL")
        self.database.execute(
            "CREATE TABLE IF NOT EXISTS job (id PRIMARY KEY, cost, open, entry, owner)"
        )
        self.database.execute("CREATE TABLE IF NOT EXISTS request (name PRIMARY KEY, job)")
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

    def find_request(self, name: Hash) -> BookedJob | None:
        """Find a job by the hash of its `request_id`, which AIOS 0.13.1 took as its id."""
        row = self.database.execute("SELECT job FROM request WHERE name = ?", (name,)).fetchone()
        return self.find(row[0] if row else name)

    def list_newest(self, before: Hash | None, is_open: bool | None, count: int) -> list[BookedJob]:
        """List jobs, without quotes. Raises as `get` for an unknown `before`."""
        rows = self.database.execute(
            "SELECT entry FROM job WHERE open = COALESCE(?, open) AND rowid < "
            "COALESCE((SELECT rowid FROM job WHERE id = ?), 1 << 62) ORDER BY rowid DESC",
            (is_open, before and self.get(before).id),
        )
        jobs = (schema.decode(BookedJob, entry) for (entry,) in rows)
        return list(islice((job for job in jobs if not job.is_quote), count))

    def recover(self) -> list[Hash]:
        """Tidy up after a crash. Returns the open jobs, the oldest first."""
        for folder in self.root.glob("[0-9a-f]" * 64):
            if (folder / ENDED).exists():
                continue
            id = Hash(bytes.fromhex(folder.name))
            if (job := self.find(id)) is None or job.is_quote:
                self.forget(id)
                continue
            for draft in folder.glob(".output.*"):
                draft.unlink()
            if not job.state.is_open:
                self._close_folder(id)
        rows = self.database.execute("SELECT id FROM job WHERE open ORDER BY rowid")
        ids = [id for (id,) in rows]
        if (stopped := self.root / JOBS_STOPPED).exists():
            for id in ids:
                self.note(id, readings=0)
            stopped.unlink()
        return ids

    def add(self, job: BookedJob, name: Hash | None = None) -> None:
        """Book a job. name: for `find_request`."""
        self._publish(job)
        with self.database:
            row = job.id, schema.encode(job), job.owner
            self.database.execute("INSERT INTO job VALUES (?, 0, 1, ?, ?)", row)
            if name:
                self.database.execute("INSERT INTO request VALUES (?, ?)", (name, job.id))

    def forget(self, id: Hash) -> None:
        """Remove a quote, or what a crash has left of a call."""
        with self.database:
            self.database.execute("DELETE FROM job WHERE id = ?", (id,))
        shutil.rmtree(self.folder(id), ignore_errors=True)

    def note(self, id: Hash, **changes: Any) -> None:
        before = self.get(id)
        if (job := replace(before, **changes)) == before:
            return
        if job.place != before.place:
            self._publish(job)
        with self.database:
            self.database.execute(
                "UPDATE job SET cost = ?, open = ?, entry = ? WHERE id = ?",
                (job.cost, job.state.is_open, schema.encode(job), id),
            )
        self._spent[job.owner] += job.cost - before.cost
        if before.state.is_open and not (job.state.is_open or job.is_quote):
            self._close_folder(id)

    def _publish(self, job: BookedJob) -> None:
        if job.created_s is not None and not job.is_quote:
            replace_file(self.folder(job.id) / PLACE, schema.encode(job.place))

    def _close_folder(self, id: Hash) -> None:
        if (folder := self.folder(id)).exists():
            (folder / CLAIM).unlink(missing_ok=True)
            (folder / ENDED).touch()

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
