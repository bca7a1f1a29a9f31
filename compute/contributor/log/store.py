"""The log on disk. An entry is durable before its message leaves, and is never changed.

`Agent.sign` is the only place that signs, and only `DutyPerformer` and `ConfidentialParts` upload.
All write here first. SQLite makes each write whole or absent, also after a crash. Only the module
`standing` removes entries.
"""

import json
import os
import sqlite3
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from compute.contributor.approval.desk import RequestDesk, RequestState
from compute.contributor.approval.request import UsedData
from compute.contributor.log.kinds import SentMessage, read_message
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Corrupt, Unavailable
from p2p_aios.system.names import with_names
from p2p_aios.system.refusal import reason
from p2p_aios.types.action import Action
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Cid, Hash

LOG: Final = "log.sqlite"
SPARE_BYTES: Final = 1 << 19
"""Room that is given up when the disk is full, so that a reveal or a refusal can still leave."""
NO_COST: Final = {"cost": 0}
"""The note of a job that uses none of the site's rows."""
_NAMELESS: Final = '"submitter_name": ""'
_SCHEMA: Final = """
PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON;
PRAGMA wal_autocheckpoint = 64;
BEGIN;
CREATE TABLE IF NOT EXISTS site (address PRIMARY KEY, began_s, first_nonce);
CREATE TABLE IF NOT EXISTS notes (note INTEGER PRIMARY KEY, request, step, facts);
CREATE TABLE IF NOT EXISTS entries (
    entry INTEGER PRIMARY KEY AUTOINCREMENT,
    digest, kind, request, step, cid, detail, time_s, bytes, note);
CREATE TABLE IF NOT EXISTS signed (nonce, id, entry, PRIMARY KEY (nonce, id)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS included (nonce INTEGER PRIMARY KEY, id, block, message);
CREATE TABLE IF NOT EXISTS standing (nonce, digest, PRIMARY KEY (nonce, digest)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS dropped (first, last INTEGER PRIMARY KEY, entries);
CREATE INDEX IF NOT EXISTS notes_by_request ON notes (request, step);
CREATE INDEX IF NOT EXISTS entries_by_request ON entries (request, kind, step);
CREATE INDEX IF NOT EXISTS entries_by_cid ON entries (cid);
COMMIT;
"""
"""`signed` has each attempt to send an entry, and `included` what proofs have shown of the key.
`standing` marks the recent receipts of standing work, and `dropped` has the nonces of the old ones.
"""


class SiteLog:
    """Any thread or process may use it.

    All methods raise Unavailable(`site_log_unusable`) and Corrupt(`site_log_corrupt`).
    """

    def __init__(self, folder: Path, address: Address | None = None) -> None:
        """address: of the contributor. Without it, no new log is begun."""
        self.path, self._address = folder / LOG, address
        self._desk = RequestDesk(folder)
        self._spare = self.path.with_suffix(".spare")
        self._database: sqlite3.Connection | None = None
        self._turn = threading.RLock()
        self._names: Mapping[str, str] = {}
        self._last_named = 0
        """The notes up to this one have been compared with `_names`."""

    def note(self, work: Hash, step: int | None = None, **facts: Any) -> None:
        """Add to what the later entries of a request say, or those of one of its rounds."""
        with self._turn:
            if (known := self.facts(work, step)) | facts != known:
                text = json.dumps(known | facts)
                self.run("INSERT INTO notes VALUES (NULL, ?, ?, ?)", work.hex(), step, text)

    def note_submitter(self, work: Hash, submitter: Address | None) -> None:
        """Note who has signed a request. None: that is unknown.

        Also raises as `RequestDesk`, which learns the name of a new member first.
        """
        if submitter is None:
            self.note(work, submitter="", submitter_name="", purpose="")
            return
        address, filed = format_address(submitter), self._desk.latest(work)
        name = filed.request.submitter.name if filed else with_names(address).replace(address, "")
        purpose = filed.request.purpose if filed else ""
        self.note(work, submitter=address, submitter_name=name, purpose=purpose)

    def add_names(self, names: Mapping[str, str]) -> None:
        """By address. A new member can submit work before this process has heard of its name."""
        if not names:
            return
        after = self._last_named if names == self._names else 0
        ((last,),) = self.run("SELECT coalesce(max(note), 0) FROM notes")
        nameless = "SELECT note, facts FROM notes WHERE note > ? AND instr(facts, ?)"
        for note, text in self.run(nameless, after, _NAMELESS):
            if name := names.get((facts := json.loads(text))["submitter"]):
                named = json.dumps(facts | {"submitter_name": name})
                self.run("UPDATE notes SET facts = ? WHERE note = ?", named, note)
        self._names, self._last_named = dict(names), last

    def note_data(self, work: Hash, step: int | None, data: UsedData, **facts: Any) -> None:
        """With the approval of exactly this data, if there is one. Also raises as `RequestDesk`."""
        filed, approval, by = self._desk.latest(work), "", ""
        if filed and filed.state is RequestState.APPROVED and filed.request.data == data:
            self.note_submitter(work, filed.request.submitter.address)
            approval, by = filed.request.digest.hex(), filed.decisions[0].by
        used = {"table": data.table, "version": data.version.hex(), "columns": list(data.columns)}
        self.note(work, step, **used, rows=data.known_rows, approval=approval, approver=by, **facts)

    def facts(self, work: Hash, step: int | None = None) -> dict[str, Any]:
        with self.understanding():
            return dict(json.loads(self._find_note(work.hex(), step)[1]))

    def record(self, message: SentMessage, size_bytes: int) -> None:
        with self.using():
            self._enter(message, size_bytes)

    def record_action(
        self, action: Action, blob: bytes, noted_as: bytes = b"", *, more_bytes: int = 0
    ) -> None:
        """Before it is signed. noted_as: the id of its notes, if not that of its request.
        more_bytes: of the chunks or files that the blob names, and that leave with it."""
        with self.using():
            size = _size_of(action, [blob]) + more_bytes
            self._enter(read_message(action), size, noted_as.hex())

    def record_signed(self, signed: CheckedTransaction, blobs: Sequence[bytes]) -> None:
        action, nonce = signed.body.action, signed.body.nonce
        with self.using() as database:
            entry = self._enter(read_message(action), _size_of(action, blobs))
            attempt = nonce, signed.id.hex(), entry
            database.execute("INSERT OR IGNORE INTO signed VALUES (?, ?, ?)", attempt)
            first = "UPDATE site SET first_nonce = :n WHERE first_nonce IS NULL OR first_nonce > :n"
            database.execute(first, {"n": nonce})

    def mark_standing(self, nonce: int, receipt: Action) -> None:
        """Note that this is the receipt of standing work, which the log does not keep for ever."""
        digest = read_message(receipt).digest
        self.run("INSERT OR IGNORE INTO standing VALUES (?, ?)", nonce, digest)

    def record_blob(self, blob: bytes, known: Cid | None = None) -> None:
        """Usually the entry of an action names it already."""
        cid = format_cid(known or cid_of(blob))
        if not self.run("SELECT 1 FROM entries WHERE cid = ?", cid):
            self.record(SentMessage(cid, "Blob", cid=cid), len(blob))

    def run(self, statement: str, *values: Any) -> list[Any]:
        with self.using() as database:
            return database.execute(statement, values).fetchall()

    @contextmanager
    def understanding(self) -> Iterator[None]:
        """For a block that reads cells. SQLite does not notice damage within one."""
        try:
            yield
        except (ValueError, TypeError, OverflowError) as error:
            raise self._damaged() from error

    def close(self) -> None:
        if self._database is not None:
            self._database.close()
        self._database, self._last_named = None, 0

    __del__ = close

    def _enter(self, message: SentMessage, size_bytes: int, noted_as: str = "") -> Any:
        """Its number. It shares an entry only if it repeats the latest message of its kind."""
        latest = "SELECT max(entry), digest FROM entries WHERE request = ? AND kind = ? "
        place = message.request, message.kind, message.step
        ((entry, digest),) = self.run(latest + "AND step IS ?", *place)
        if digest == message.digest:
            return entry
        note, _ = self._find_note(noted_as or message.request, message.step)
        row = (*message, int(time.time()), size_bytes, note)
        return self._open().execute(f"INSERT INTO entries VALUES (NULL{', ?' * 9})", row).lastrowid

    def _find_note(self, request: str, step: int | None) -> Any:
        latest = "SELECT note, facts FROM notes WHERE request = ? AND step IS ? "
        latest += "ORDER BY note DESC LIMIT 1"
        notes = self.run(latest, request, step) or self.run(latest, request, None)
        return notes[0] if notes else (None, "{}")

    @contextmanager
    def using(self) -> Iterator[sqlite3.Connection]:
        """What the block writes is on disk at its end."""
        try:
            with self._turn, self._open() as database:
                yield database
        except (OSError, sqlite3.OperationalError) as error:
            with suppress(OSError):
                self._spare.unlink()
            why = reason(error) if isinstance(error, OSError) else error
            raise Unavailable("site_log_unusable", f"cannot use {self.path}: {why}") from None
        except sqlite3.DatabaseError as error:
            raise self._damaged() from error

    def _damaged(self) -> Corrupt:
        why = f"{self.path} is damaged; restore it, or move it away to begin anew"
        return Corrupt("site_log_corrupt", why)

    def _open(self) -> sqlite3.Connection:
        # SQLite would go on writing to a file that somebody has deleted.
        if self._address is not None and not self.path.exists():
            self.close()
            self.path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            self.path.touch(0o600)
        if self._database is None:
            place = f"{self.path.absolute().as_uri()}?mode=rw"
            database = sqlite3.connect(place, uri=True, check_same_thread=False)
            if self._address is not None:
                site = format_address(self._address), int(time.time())
                database.executescript(_SCHEMA)
                database.execute("INSERT OR IGNORE INTO site VALUES (?, ?, NULL)", site)
                database.commit()
                with suppress(OSError), self._spare.open("xb") as file:
                    file.write(os.urandom(SPARE_BYTES))  # Some disks compress zeros.
            self._database = database
        return self._database


def _size_of(action: Action, blobs: Sequence[bytes]) -> int:
    return len(schema.encode(action)) + sum(map(len, blobs))
