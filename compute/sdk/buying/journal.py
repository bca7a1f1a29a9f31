"""The write-ahead journal of a batch or a training: an order is on disk before a node gets it.

It is one SQLite file, which also holds the results until the output is written. A batch has an
entry for each part, and a training one for each trial. The chain refuses a second order of a
training, so there the journal only finds the trials of an output, and counts their fees.
Confidential orders, their outputs, their settlements and the starts of a training's parts are facts
beside the entries. `core.records` has them all.
"""

import errno
import fcntl
import os
import sqlite3
from array import array
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, nullcontext, suppress
from dataclasses import replace
from itertools import accumulate
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, Final, TypeVar, assert_never
from weakref import finalize

from compute.sdk.buying.core import records
from compute.sdk.buying.core.book import OrderBook, read_public_order
from compute.sdk.buying.core.records import BatchCost as BatchCost
from compute.sdk.buying.core.records import Judgement, Order, PartStart, Write
from compute.sdk.buying.core.records import PartEntry as PartEntry
from compute.sdk.buying.prices import count_spent
from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Corrupt, Invalid, Trait, Unavailable
from p2p_aios.system.files import make_parents, try_lock
from p2p_aios.system.paths import find_home
from p2p_aios.system.refusal import reason
from p2p_aios.tables.s3 import full_name as full_name
from p2p_aios.tables.s3 import is_s3
from p2p_aios.types.transaction import transaction_id
from p2p_aios.units import Address, Amount, Cid, Hash

JOURNAL_SUFFIX: Final = ".parts"
TRAINING_SUFFIX: Final = ".training"
_TABLES: Final = ("part", "results", "fact")
_CREATING: Final = "".join(f"CREATE TABLE {table} (key PRIMARY KEY, value);" for table in _TABLES)
_APPLICATION: Final = int.from_bytes(b"AIOS")
_GROWTH_BYTES: Final = 1 << 16
"""What a change may add to the file beside its results."""
_COSTS: Final = ("paid", "fees", "locked")
_Record = TypeVar("_Record")


class JournalUnwritable(Unavailable):
    """The disk has refused a change. The journal is as it was before."""


class PartJournal:
    """An open journal. Each change is on disk when its method returns, or raises
    `JournalUnwritable`. Its sums follow each change, so that no step of a run reads all parts."""

    def __init__(self, path: Path, database: sqlite3.Connection) -> None:
        self.path, self._database = path, database
        self._is_changing, self._changed_bytes = False, 0
        self._load()

    @property
    def is_confidential(self) -> bool:
        return bool(self.read("fact", "key"))

    @property
    def has_orders(self) -> bool:
        """Whether anything was ordered, so that the journal must stay."""
        has_cost = any(self._other.values()) and self.is_confidential
        return has_cost or any(part.job or part.fees for part in self.parts)

    @property
    def has_ended(self) -> bool:
        """Whether its job is written or cancelled."""
        return bool(self.read("fact", "written") or self.read("fact", "cancelled"))

    def cost(self) -> BatchCost:
        """Add up the payments and the fees of all runs."""
        pairs = zip(_COSTS, (self._paid, self._fees, self._locked), strict=True)
        return BatchCost(*(Amount(own + self._other[name]) for name, own in pairs))

    def first_row(self, number: int) -> int:
        """Count the rows before a part."""
        return self._first_rows[number]

    def read_book(self) -> OrderBook:
        """Give the core its own copy of the parts and the orders. Raises Corrupt."""
        if self.is_confidential:
            orders = [*map(self._without_oversized, self.read_records("order ", Order))]
            pending = self.read_records("sent ", PartEntry)
        elif self.read("fact", "chain"):  # It is a training.
            orders, pending = [], [part for part in self.parts if part.signed]
        else:
            ordered = enumerate(self.parts)
            orders = [read_public_order(number, it, it.job) for number, it in ordered if it.job]
            pending = []
        by_id = {transaction_id(entry.read_signed()): entry for entry in pending}
        spent = count_spent(self.cost())
        return OrderBook(self.parts, orders, by_id, spent, is_confidential=self.is_confidential)

    def store(self, writes: Sequence[Write]) -> None:
        """Make the changes of one step of the core, all or none."""
        with self.together():
            for write in writes:
                self._write(write)

    def load_output(self, job: Hash) -> bytes:
        """Read the encrypted output of an active order. Empty if there is none."""
        return self.read("fact", f"output {job.hex()}")

    def read_bound(self) -> Amount | None:
        """Read the `max_cost` of the last run."""
        stored = self.read("fact", "max_cost")
        return Amount(int(stored)) if stored else None

    def note_bound(self, max_cost: Amount | None) -> None:
        """Store the `max_cost` of a run that begins now, which a later cancellation keeps too."""
        if max_cost != self.read_bound():
            self.note_fact("max_cost", b"" if max_cost is None else b"%d" % max_cost)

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
        self.store([records.PutPart(number, part, results)])

    def note_fact(self, name: str, value: bytes) -> None:
        """Store a value that concerns the whole work."""
        with self._changing(len(value)):
            self._put("fact", name, value)

    def drop_fact(self, name: str) -> None:
        """Forget a value that concerns the whole work."""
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

    def _write(self, write: Write) -> None:
        match write:
            case records.PutPart(number, entry, results):
                self._put_part(number, entry, results)
            case Order(job):
                self.note_fact(f"order {job.hex()}", schema.encode(write))
                if not write.is_active:
                    self.drop_fact(f"output {job.hex()}")
            case records.PutOutput(job, blob):
                self.note_fact(f"output {job.hex()}", blob)
            case records.PutSettlement(id, b""):
                self.drop_fact(f"sent {id.hex()}")
            case records.PutSettlement(id, signed):
                self.note_fact(f"sent {id.hex()}", schema.encode(PartEntry(0, 0, 0, id, signed)))
            case records.AddCost(paid, fees, locked):
                self.add_cost(paid=paid, fees=fees, locked=locked)
            case records.PutState(cid, blob):
                self.keep_blob(cid, blob)
            case PartStart(number):
                self.note_fact(f"start {number}", schema.encode(write))
            case _:
                assert_never(write)

    def _put_part(self, number: int, part: PartEntry, results: bytes | None) -> None:
        with self._changing(len(results or b"")):
            self._put("part", number, schema.encode(part))
            if results is not None:
                self._put("results", number, results)
        if number == len(self.parts):
            self.parts.append(part)
            self._first_rows.append(self._first_rows[-1] + part.rows)
        else:
            self._count(number, -1)
            self.parts[number] = part
        self._count(number, 1)

    def _without_oversized(self, order: Order) -> Order:
        """AIOS 0.14.0 has kept outputs that cannot be shown. They count as absent."""
        is_disputable = order.is_open and order.judgement is not Judgement.ACCEPTED
        if not (is_disputable and order.output) or order.shown_rows:
            return order
        if order.admits(order.output, self.load_output(order.job)):
            return order
        return replace(order, output=None, judgement=Judgement.UNCHECKED)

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
        self.fetched_parts = self.fetched_rows = 0
        self._paid = self._fees = self._locked = 0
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

    @contextmanager
    def _changing(self, size: int = 0) -> Iterator[None]:
        is_inner, self._is_changing = self._is_changing, True
        self._changed_bytes = size + (self._changed_bytes if is_inner else 0)
        try:
            with nullcontext() if is_inner else self._database:
                yield
        except sqlite3.OperationalError as error:
            raise _unwritable(self.path, error, self._changed_bytes) from None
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
        finally:
            # Closing is not enough: a child that another thread is starting shares the lock.
            fcntl.flock(lock, fcntl.LOCK_UN)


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
