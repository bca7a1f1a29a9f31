"""The write-ahead journal of a batch or a training: an order is on disk before a node gets it.

It is one SQLite file, which also holds the results until the output is written. A batch has an
entry for each part, and a training one for each trial. The chain refuses a second order of a
training, so there the journal only finds the trials of an output, and counts their fees.
Confidential orders are facts beside the entries: see `confidential.book` and `confidential.course`.
"""

import errno
import os
import sqlite3
from array import array
from collections.abc import Iterator
from contextlib import closing, contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from itertools import accumulate
from pathlib import Path
from tempfile import TemporaryFile
from typing import Annotated, Any, Final, TypeVar
from weakref import finalize

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Corrupt, Invalid, Trait, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.system.files import make_parents, try_lock
from p2p_aios.system.paths import find_home
from p2p_aios.system.refusal import reason
from p2p_aios.tables.s3 import full_name as full_name
from p2p_aios.tables.s3 import is_s3
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.transaction import Transaction, TransactionBody
from p2p_aios.types.views import Natural
from p2p_aios.units import Address, Amount, Cid, Hash

JOURNAL_SUFFIX: Final = ".parts"
TRAINING_SUFFIX: Final = ".training"
_TABLES: Final = ("part", "results", "fact")
_CREATING: Final = "".join(f"CREATE TABLE {table} (key PRIMARY KEY, value);" for table in _TABLES)
_APPLICATION: Final = int.from_bytes(b"AIOS")
_GROWTH_BYTES: Final = 1 << 16
"""What a change may add to the file beside its results."""
_NOTHING: Final = Amount(0)
_COSTS: Final = ("paid", "fees", "locked")
_Record = TypeVar("_Record")


@dataclass(frozen=True, slots=True)
class PartEntry:
    """What the buyer knows of a part of a batch, or of a trial."""

    offset: Natural
    """Not read. Journals of 0.13.1 have it."""
    rows: Natural
    work_ms: Natural
    """An estimate, for one core."""
    job: Hash | None = None
    """None while it has to be ordered."""
    signed: Annotated[bytes, Size(0, 1 << 16)] = b""
    """The transaction of the job, until its cost is counted."""
    worker: Address | None = None
    """Who was paid for the job."""
    is_audited: bool = False
    is_fetched: bool = False
    struck: Annotated[tuple[Address, ...], Size(0, 1024)] = ()
    """Workers whose output for it was wrong."""
    fees: Amount = _NOTHING
    paid: Amount = _NOTHING
    lost: Amount = _NOTHING
    """What of `paid` went to results that were thrown away."""

    def read_signed(self) -> TransactionBody:
        """Decode its signed transaction."""
        return schema.decode(Transaction, self.signed, vocabulary=RULEBOOK.vocabulary).body

    @property
    def locked(self) -> Amount:
        """The payment of its order, until its cost is counted."""
        order = self.read_signed().action if self.signed else None
        return order.payment if isinstance(order, SubmitJob) else _NOTHING


@dataclass(frozen=True, slots=True)
class BatchCost:
    """What all runs have spent, as far as they have seen. The sum is an upper bound."""

    paid: Amount
    fees: Amount
    locked: Amount
    """The payments of open orders."""


class JournalUnwritable(Unavailable):
    """The disk has refused a change. The journal is as it was before."""


class PartJournal:
    """An open journal. Each change is on disk when its method returns, or raises
    `JournalUnwritable`. Its sums follow each change, so that no step of a run reads all parts."""

    def __init__(self, path: Path, database: sqlite3.Connection) -> None:
        self.path, self._database = path, database
        self._is_changing = False
        self._load()

    @property
    def is_confidential(self) -> bool:
        return bool(self.read("fact", "key"))

    @property
    def has_orders(self) -> bool:
        """Whether anything was ordered, so that the journal must stay."""
        has_cost = any(self._other.values()) and self.is_confidential
        return has_cost or any(part.job or part.fees for part in self.parts)

    def cost(self) -> BatchCost:
        """Add up the payments and the fees of all runs."""
        pairs = zip(_COSTS, (self._paid, self._fees, self._locked), strict=True)
        return BatchCost(*(Amount(own + self._other[name]) for name, own in pairs))

    def first_row(self, number: int) -> int:
        """Count the rows before a part."""
        return self._first_rows[number]

    def find_unordered(self) -> int | None:
        """Find the first part that has to be ordered."""
        while self._ordered < len(self.parts) and self.parts[self._ordered].job:
            self._ordered += 1
        return self._ordered if self._ordered < len(self.parts) else None

    def add_fee(self, fee: int) -> None:
        """Count the fee of a transaction that orders no part."""
        self.add_cost(fees=fee)

    def add_cost(self, *, paid: int = 0, fees: int = 0, locked: int = 0) -> None:
        """Count coins that no entry has."""
        with self.together():
            for name, change in zip(_COSTS, (paid, fees, locked), strict=True):
                if change:
                    self._other[name] += change
                    self._put("fact", name, b"%d" % self._other[name])

    def read(self, table: str, key: int | str) -> bytes:
        """Read a `fact`, or the `results` of a part. Empty if there is none."""
        stored = self._database.execute(f"SELECT value FROM {table} WHERE key = ?", (key,))
        return b"".join(value for (value,) in stored)

    def read_records(self, prefix: str, kind: type[_Record]) -> list[_Record]:
        """Decode the facts whose names begin so. Raises Corrupt."""
        stored = self._database.execute("SELECT value FROM fact WHERE key GLOB ?", (prefix + "*",))
        return self._decode(kind, stored)

    def begin(self, identity: bytes, parts: list[PartEntry]) -> None:
        """Forget everything, and start the work that has this identity."""
        with self._changing():
            for table in _TABLES:
                self._database.execute(f"DELETE FROM {table}")
            self._put("fact", "identity", identity)
            for number, part in enumerate(parts):
                self._put("part", number, schema.encode(part))
        self._other = dict.fromkeys(_COSTS, 0)
        self._take(parts)

    def make_draft(self) -> "PartJournal":
        """Make an empty one in memory, to plan other work without forgetting this."""
        database = sqlite3.connect(":memory:", check_same_thread=False)
        database.executescript(_CREATING)
        finalize(draft := PartJournal(self.path, database), database.close)
        return draft

    def note(self, number: int, results: bytes = b"", **changes: Any) -> None:
        """Change fields of an entry, and replace its results."""
        part = replace(self.parts[number], is_fetched=bool(results), **changes)
        with self._changing(len(results)):
            self._put("part", number, schema.encode(part))
            self._put("results", number, results)
        self._count(number, -1)
        self.parts[number] = part
        self._count(number, 1)

    def add_part(self, part: PartEntry) -> None:
        """Append an entry."""
        with self._changing():
            self._put("part", len(self.parts), schema.encode(part))
        self.parts.append(part)
        self._first_rows.append(self._first_rows[-1] + part.rows)
        self._count(len(self.parts) - 1, 1)

    def note_fact(self, name: str, value: bytes) -> None:
        """Store a value that concerns the whole work."""
        with self._changing(len(value)):
            self._put("fact", name, value)

    def drop_fact(self, name: str) -> None:
        with self._changing():
            self._database.execute("DELETE FROM fact WHERE key = ?", (name,))

    @contextmanager
    def together(self) -> Iterator[None]:
        """Store all changes of a block, or none. No other task may run meanwhile."""
        try:
            with self._changing():
                yield
        except BaseException:
            if not self._is_changing:
                self._load()
            raise

    def keep_blob(self, cid: Cid, blob: bytes) -> None:
        """Store a result that is known by its hash, such as a state of a training."""
        with self._changing(len(blob)):
            self._put("results", cid.hex(), blob)

    def load_blob(self, cid: Cid) -> bytes:
        """Read what `keep_blob` has stored. Empty if there is none."""
        return self.read("results", cid.hex())

    def finish(self, fingerprint: bytes, counts: bytes) -> None:
        """Drop the results. What stays keeps a second run from paying again."""
        parts = [replace(part, is_fetched=False) for part in self.parts]
        with self._changing():
            self._database.execute("DELETE FROM results")
            for name, value in ("written", fingerprint), ("counts", counts), ("writing", b""):
                self._put("fact", name, value)
            for number, part in enumerate(parts):
                self._put("part", number, schema.encode(part))
        self._take(parts)
        with suppress(sqlite3.OperationalError):  # It only frees space, and needs some for that.
            self._database.execute("VACUUM")

    def _load(self) -> None:
        self._other = {name: int(self.read("fact", name) or 0) for name in _COSTS}
        stored = self._database.execute("SELECT value FROM part ORDER BY key")
        self._take(self._decode(PartEntry, stored))

    def _decode(self, kind: type[_Record], stored: sqlite3.Cursor) -> list[_Record]:
        try:
            return [schema.decode(kind, value) for (value,) in stored]
        except Invalid:
            raise _damaged(self.path) from None

    def _take(self, parts: list[PartEntry]) -> None:
        self.parts = parts
        self.open_parts: set[int] = set()
        """Those that are ordered, and whose results are still missing."""
        self.fetched_parts = self.fetched_rows = 0
        self._paid = self._fees = self._locked = self._ordered = 0
        self._first_rows = array("q", accumulate((part.rows for part in parts), initial=0))
        for number in range(len(parts)):
            self._count(number, 1)

    def _count(self, number: int, sign: int) -> None:
        """Add a part to the sums, or with the sign -1 take it out."""
        part = self.parts[number]
        self._paid += sign * part.paid
        self._fees += sign * (part.fees + (part.read_signed().fee if part.signed else 0))
        self._locked += sign * part.locked
        if part.is_fetched:
            self.fetched_parts += sign
            self.fetched_rows += sign * part.rows
        elif part.job:
            self.open_parts ^= {number}
        else:
            self._ordered = min(self._ordered, number)

    @contextmanager
    def _changing(self, size: int = 0) -> Iterator[None]:
        is_inner, self._is_changing = self._is_changing, True
        try:
            with nullcontext() if is_inner else self._database:
                yield
        except sqlite3.OperationalError as error:
            raise _unwritable(self.path, error, size) from None
        finally:
            self._is_changing = is_inner

    def _put(self, table: str, key: int | str, value: bytes) -> None:
        self._database.execute(f"REPLACE INTO {table} VALUES (?, ?)", (key, value))


def journal_place(out: str | Path) -> Path:
    """Name the journal of the batch with this output."""
    name = full_name(out)
    if not is_s3(name):
        return Path(name + JOURNAL_SUFFIX)
    home = find_home() or Path()
    return home / "batches" / (sha256(os.fsencode(name)).hex()[:32] + JOURNAL_SUFFIX)


def training_journal_place(out: str | Path) -> Path:
    """Name the journal of the training with this output."""
    return Path(f"{Path(out).resolve()}{TRAINING_SUFFIX}")


def cancel_request(journal: Path, account: Address) -> Path:
    """Name the empty file that asks the run of this account to stop, and unlock the journal."""
    return journal.with_name(f".cancel-{sha256(os.fsencode(journal.name) + account).hex()[:32]}")


def is_cancel_waiting(out: str | Path, account: Address) -> bool:
    """Tell whether another program waits for the journal of this output, to cancel its job."""
    places = journal_place(out), training_journal_place(out)
    return any(cancel_request(place, account).exists() for place in places)


@contextmanager
def open_part_journal(path: Path) -> Iterator[PartJournal]:
    """Open and lock a journal. Raises Unavailable: `account_busy`, `file_unwritable`; Corrupt."""
    make_parents(path)
    with os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT, 0o600), "rb") as lock:
        # Without links, another run has removed it just now.
        if not try_lock(lock.fileno(), path) or not os.fstat(lock.fileno()).st_nlink:
            why = f"another program is running this job; see {path}"
            raise Unavailable("account_busy", why, Trait.LATER)
        # On macOS and NFS, SQLite's own locks would wait for ours.
        place = f"{path.absolute().as_uri()}?nolock=1"
        try:
            with closing(sqlite3.connect(place, uri=True, check_same_thread=False)) as database:
                _prepare(path, database)
                journal = PartJournal(path, database)
                try:
                    yield journal
                finally:
                    if not journal.has_orders:
                        path.unlink(missing_ok=True)
        except sqlite3.OperationalError as error:
            raise _unwritable(path, error) from None
        except sqlite3.DatabaseError:
            raise _damaged(path) from None


def _prepare(path: Path, database: sqlite3.Connection) -> None:
    database.execute("PRAGMA synchronous = EXTRA")
    database.execute("PRAGMA secure_delete = OFF")  # Else dropping the results first copies them.
    if database.execute("PRAGMA application_id").fetchone() != (_APPLICATION,):
        if path.stat().st_size:
            raise _damaged(path)
        database.executescript(f"BEGIN; PRAGMA application_id = {_APPLICATION}; {_CREATING} COMMIT")


def _unwritable(path: Path, error: sqlite3.Error, size: int = 0) -> JournalUnwritable:
    why = str(error)
    if error.sqlite_errorcode == sqlite3.SQLITE_FULL:
        why = reason(OSError(errno.ENOSPC, None))
    else:
        try:  # SQLite hides the cause, such as a quota. So we meet it again.
            with TemporaryFile(dir=path.parent) as probe:
                probe.seek(path.stat().st_size)
                probe.write(bytes(size + _GROWTH_BYTES))
        except OSError as cause:
            why = reason(cause)
    kept = "Keep this file: with it, the job goes on and pays nothing twice"
    return JournalUnwritable("file_unwritable", f"cannot write {path}: {why}. {kept}")


def _damaged(path: Path) -> Corrupt:
    why = f"{path} is damaged, or no journal of a job; without it, a batch is paid anew"
    return Corrupt("batch_journal_damaged", why)
