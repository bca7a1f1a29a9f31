"""Records until which height each blob must be kept, in a small SQLite table."""

import sqlite3
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Final

from p2p_aios.codec.cid import fragment_cid
from p2p_aios.errors import Corrupt, Unavailable
from p2p_aios.store.formats import check_format
from p2p_aios.units import Cid, Hash, Height

KEEP: Final = Height(2**63 - 1)
"""A pin that never expires."""
VERSION: Final = 0
"""Format of the whole blob folder. It is the `user_version` of the table, which begins at 0."""


class Pins:
    """The last height for which each blob must be kept. Only one thread may use it at a time.

    All methods raise Unavailable(`storage_failed`) if the disk fails.
    """

    def __init__(self, path: Path) -> None:
        """Raises Corrupt(`pins_corrupt`), and as `check_format`."""
        try:
            self._database = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
            (stored,) = self._database.execute("PRAGMA user_version").fetchone()
            check_format(path.parent, stored, VERSION)
            self._database.execute("PRAGMA journal_mode = WAL")
            self._database.execute("PRAGMA synchronous = FULL")
            self._database.execute(
                "CREATE TABLE IF NOT EXISTS pins (cid BLOB PRIMARY KEY, until INTEGER NOT NULL)"
                " WITHOUT ROWID"
            )
            self._database.execute(
                "CREATE TABLE IF NOT EXISTS kept (object BLOB, cid BLOB, PRIMARY KEY (object, cid))"
                " WITHOUT ROWID"
            )
            self._database.execute("CREATE INDEX IF NOT EXISTS kept_cids ON kept (cid)")
            self._database.execute("CREATE TABLE IF NOT EXISTS own (cid BLOB PRIMARY KEY)")
            self._own = {Cid(cid) for (cid,) in self._database.execute("SELECT cid FROM own")}
            (verdict,) = self._database.execute("PRAGMA quick_check").fetchone()
        except sqlite3.DatabaseError as error:
            raise Corrupt("pins_corrupt", f"{path} cannot be read: {error}") from None
        if verdict != "ok":
            raise Corrupt("pins_corrupt", f"{path} is damaged: {verdict}")

    def extend(self, cids: Iterable[Cid], until: Height) -> None:
        """Pin blobs at least until this height. After a crash, all are pinned or none.

        If all are pinned for long enough, nothing is written: each write waits for the disk.
        """
        last = min(until, KEEP)
        short = [(cid, last) for cid in cids if (self.until(cid) or -1) < last]
        if short:
            self._change(
                "INSERT INTO pins VALUES (?, ?)"
                " ON CONFLICT (cid) DO UPDATE SET until = excluded.until",
                short,
            )

    def until(self, cid: Cid) -> Height | None:
        rows = self._read("SELECT until FROM pins WHERE cid = ?", (cid,))
        return Height(rows[0][0]) if rows else None

    def run_out(self, height: Height) -> list[Cid]:
        """Blobs whose pins expired before `height`, and that no object needs."""
        rows = self._read(
            "SELECT cid FROM pins WHERE until < ?"
            " AND NOT EXISTS (SELECT 1 FROM kept WHERE kept.cid = pins.cid)",
            (min(height, KEEP),),
        )
        return [Cid(cid) for (cid,) in rows]

    def is_own(self, cid: Cid) -> bool:
        """Tell whether the operator has uploaded a blob, and nobody else has needed it since."""
        return cid in self._own and not self._read("SELECT 1 FROM kept WHERE cid = ?", (cid,))

    def mark(self, cids: Iterable[Cid], *, is_own: bool) -> None:
        """Note whose blobs these are. It reaches the disk with the next pin, and adds no wait."""
        if not (changed := {cid for cid in cids if (cid in self._own) != is_own}):
            return
        statement = "INSERT INTO own VALUES (?)" if is_own else "DELETE FROM own WHERE cid = ?"
        self._read("PRAGMA synchronous = NORMAL", ())
        try:
            self._change(statement, [(cid,) for cid in changed])
        finally:
            self._read("PRAGMA synchronous = FULL", ())
        self._own ^= changed

    def drop(self, cids: Sequence[Cid]) -> None:
        self.mark(cids, is_own=False)
        self._change("DELETE FROM pins WHERE cid = ?", [(cid,) for cid in cids])

    def keep(self, owner: Cid, cids: Iterable[Cid]) -> None:
        """Keep blobs until the object `owner` is released. It can be called several times."""
        self._change("INSERT OR IGNORE INTO kept VALUES (?, ?)", [(owner, cid) for cid in cids])

    def release(self, owner: Cid, until: Height) -> bool:
        """Keep the blobs of an object only until this height. Returns whether it was kept.

        Blobs that other objects need stay.
        """
        cids = [cid for (cid,) in self._read("SELECT cid FROM kept WHERE object = ?", (owner,))]
        # Blobs without a pin would never be deleted. So a crash must not come in between.
        self.extend(map(Cid, cids), until)
        self._change("DELETE FROM kept WHERE object = ?", [(owner,)])
        return bool(cids)

    def objects(self, after: Cid | None, limit: int) -> list[Cid]:
        """Objects that are kept, in order of CID."""
        found: list[Cid] = []
        # One question for each object. DISTINCT would read the rows of all their blobs.
        next_one = "SELECT object FROM kept WHERE object > ? ORDER BY object LIMIT 1"
        while len(found) < limit and (rows := self._read(next_one, (after or b"",))):
            after = Cid(rows[0][0])
            found.append(after)
        return found

    def owners(self, cid: Cid) -> list[Cid]:
        """The objects for which a blob is kept."""
        return [Cid(row[0]) for row in self._read("SELECT object FROM kept WHERE cid = ?", (cid,))]

    def has_fragments(self, owner: Cid) -> bool:
        """Whether the object is encrypted, or will be when its upload is complete."""
        bounds = [fragment_cid(Hash(each * 32)) for each in (b"\x00", b"\xff")]
        ask = "SELECT 1 FROM kept WHERE object = ? AND cid BETWEEN ? AND ? LIMIT 1"
        return bool(self._read(ask, (owner, *bounds)))

    def _read(self, question: str, values: Sequence[object]) -> list[tuple[Any, ...]]:
        try:
            return self._database.execute(question, values).fetchall()
        except sqlite3.Error as error:
            raise _failed(error) from error

    def _change(self, statement: str, rows: Sequence[Sequence[object]]) -> None:
        try:
            self._database.execute("BEGIN IMMEDIATE")
            self._database.executemany(statement, rows)
            self._database.execute("COMMIT")
        except sqlite3.Error as error:
            # An open transaction would prevent all later ones.
            if self._database.in_transaction:
                self._database.rollback()
            raise _failed(error) from error

    def close(self) -> None:
        self._database.close()


def _failed(error: sqlite3.Error) -> Unavailable:
    return Unavailable("storage_failed", f"cannot write or read the list of pins: {error}")
