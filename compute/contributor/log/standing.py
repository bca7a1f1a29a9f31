"""Drops the old receipts of standing work from the log, which would else grow while nothing is due.

The chain gives a worker such a job in every epoch, and it uses no rows. Of a proven receipt, only
the nonce stays, as a part of a range. So the check can still account for every transaction.
"""

import json
import sqlite3
from typing import Final

from compute.contributor.log.store import NO_COST, SiteLog

_PROVEN: Final = """
SELECT nonce, entry, request, standing.digest
FROM standing JOIN included USING (nonce) JOIN signed USING (nonce, id) JOIN entries USING (entry)
WHERE nonce < ? AND entries.digest = standing.digest ORDER BY nonce
"""


def drop_standing(log: SiteLog, below: int) -> None:
    """Drop the proven receipts whose nonces are below this one. Raises as `SiteLog`."""
    with log.using() as database:
        for nonce, entry, request, digest in database.execute(_PROVEN, (below,)).fetchall():
            for table in ("standing", "included", "signed"):
                database.execute(f"DELETE FROM {table} WHERE nonce = ?", (nonce,))
            # A receipt that was signed twice has one entry, which goes with its last nonce.
            later = "SELECT 1 FROM standing WHERE digest = ? AND nonce > ?"
            is_last = not database.execute(later, (digest, nonce)).fetchone()
            if is_last:
                _drop_entry(database, entry, request)
            _add_to_ranges(database, nonce, entries=int(is_last))
        database.execute("DELETE FROM standing WHERE nonce < ?", (below,))


def read_standing(log: SiteLog) -> set[str]:
    """Read the digests of the receipts that are still there. Raises as `SiteLog`."""
    rows = log.run("SELECT digest FROM standing") if _has_tables(log) else []
    return {digest for (digest,) in rows}


def read_dropped(log: SiteLog) -> set[int]:
    """Read the nonces of the dropped receipts. Raises as `SiteLog`."""
    ranges = log.run("SELECT first, last FROM dropped") if _has_tables(log) else []
    return {nonce for first, last in ranges for nonce in range(first, last + 1)}


def count_missing(log: SiteLog) -> int:
    """Count the entries that somebody else has removed. Raises as `SiteLog`."""
    gaps = "SELECT coalesce((SELECT max(seq) FROM sqlite_sequence), 0) - count(*)"
    dropped = "(SELECT coalesce(sum(entries), 0) FROM dropped)" if _has_tables(log) else "0"
    ((missing,),) = log.run(f"{gaps} - {dropped} FROM entries")
    return int(missing)


def _has_tables(log: SiteLog) -> bool:
    """A log lacks those for standing work if only earlier releases have written it."""
    return bool(log.run("SELECT 1 FROM sqlite_master WHERE name = 'dropped'"))


def _drop_entry(database: sqlite3.Connection, entry: int, request: str) -> None:
    database.execute("DELETE FROM entries WHERE entry = ?", (entry,))
    if not database.execute("SELECT 1 FROM entries WHERE request = ?", (request,)).fetchone():
        notes = "DELETE FROM notes WHERE request = ? AND facts = ?"
        database.execute(notes, (request, json.dumps(NO_COST)))


def _add_to_ranges(database: sqlite3.Connection, nonce: int, entries: int) -> None:
    extend = "UPDATE dropped SET last = ?, entries = entries + ? WHERE last = ?"
    if not database.execute(extend, (nonce, entries, nonce - 1)).rowcount:
        database.execute("INSERT INTO dropped VALUES (?, ?, ?)", (nonce, nonce, entries))
