"""The files and batches of each API key, as the JSON objects that its client gets."""

import json
import shutil
import time
from pathlib import Path
from typing import Final, Literal

from compute.answers.skills import Json
from compute.service.book import JobBook
from p2p_aios.errors import Invalid
from p2p_aios.system.files import sync_folder
from p2p_aios.types.batch_api import FILE_CONTENT
from p2p_aios.types.node_jobs import ENDED, KEPT_DAYS

KEPT_S: Final = KEPT_DAYS * 86_400
KEY_BYTES_MAX: Final = 2 << 30
KEY_OBJECTS_MAX: Final = 4000
"""Files and batches of one key. Results that are paid for are kept even beyond both limits."""
REMOVED_S: Final = 86_400
"""So long, what is deleted or has expired keeps its place, since a page may have ended with it."""
_REMOVING: Final = "UPDATE shelf SET kind = 'removed', bytes = 0, entry = '{}', expiry = ? WHERE "
Kind = Literal["file", "batch"]


class BatchShelf:
    """A table beside that of the jobs. The RPC process removes old folders by their `ENDED`."""

    def __init__(self, book: JobBook) -> None:
        self._root, self._database = book.root, book.database
        self._database.execute(
            "CREATE TABLE IF NOT EXISTS shelf (id PRIMARY KEY, owner, kind, bytes, expiry, entry)"
        )

    def get(self, owner: str, kind: Kind, id: str) -> Json:
        """Raises Invalid: `unknown_file`, `unknown_job`."""
        query = "SELECT entry FROM shelf WHERE id = ? AND owner = ? AND kind = ?"
        if row := self._database.execute(query, (id, owner, kind)).fetchone():
            return dict(json.loads(row[0]))
        raise _unknown(kind)

    def entries(
        self, owner: str, kind: Kind, after: str | None = None, *, is_ascending: bool = False
    ) -> list[Json]:
        """List them, by default the newest first. Raises as `get` for an unknown `after`."""
        rows = self._database.execute(
            "SELECT id, kind, entry FROM shelf WHERE owner = ? AND kind IN (?, 'removed') "
            f"ORDER BY rowid {'ASC' if is_ascending else 'DESC'}",
            (owner, kind),
        ).fetchall()
        if after is not None:
            if after not in (ids := [id for id, _, _ in rows]):
                raise _unknown(kind)
            rows = rows[ids.index(after) + 1 :]
        return [json.loads(entry) for _, own, entry in rows if own == kind]

    def open_batches(self) -> list[tuple[str, Json]]:
        """Each after its owner."""
        rows = self._database.execute("SELECT owner, entry FROM shelf WHERE expiry IS NULL")
        return [(owner, json.loads(entry)) for owner, entry in rows]

    def require_room(self, owner: str, size: int) -> None:
        """Raises Invalid(`batch_storage_full`)."""
        query = "SELECT COUNT(*), TOTAL(bytes) FROM shelf WHERE owner = ? AND kind != 'removed'"
        objects, used = self._database.execute(query, (owner,)).fetchone()
        if objects >= KEY_OBJECTS_MAX or used + size > KEY_BYTES_MAX:
            raise Invalid(
                "batch_storage_full",
                f"an API key may keep {KEY_OBJECTS_MAX:,} files and batches, with "
                f"{KEY_BYTES_MAX >> 30} GiB; delete files, or wait until old batches are removed",
            )

    def put(self, owner: str, entry: Json, size: int, expiry_s: int | None = None) -> None:
        """Add or replace it. size: its bytes on disk. expiry_s: None for an open batch."""
        with self._database:
            self._database.execute(
                "INSERT INTO shelf VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (id) DO UPDATE "
                "SET kind = excluded.kind, bytes = excluded.bytes, "
                "expiry = excluded.expiry, entry = excluded.entry",
                (entry["id"], owner, entry["object"], size, expiry_s, json.dumps(entry)),
            )

    def update(self, entry: Json) -> None:
        with self._database:
            query = "UPDATE shelf SET entry = ? WHERE id = ?"
            self._database.execute(query, (json.dumps(entry), entry["id"]))

    def forget(self, id: str) -> None:
        with self._database:
            self._database.execute("DELETE FROM shelf WHERE id = ?", (id,))

    def forget_expired(self) -> None:
        now = time.time()
        with self._database:
            self._database.execute("DELETE FROM shelf WHERE kind = 'removed' AND expiry < ?", [now])
            self._database.execute(_REMOVING + "expiry < ?", (now + REMOVED_S, now))

    def content(self, id: str) -> Path:
        return self._root / id / FILE_CONTENT

    def add_file(self, owner: str, id: str, draft: Path, name: str, purpose: str) -> Json:
        """It moves the draft."""
        folder, size, now = self._root / id, draft.stat().st_size, int(time.time())
        folder.mkdir(exist_ok=True)
        (folder / ENDED).touch()
        draft.replace(self.content(id))
        sync_folder(folder)
        sync_folder(self._root)
        file = {
            "id": id,
            "object": "file",
            "bytes": size,
            "created_at": now,
            "expires_at": now + KEPT_S,
            "filename": name,
            "purpose": purpose,
            "status": "processed",
        }
        self.put(owner, file, size, now + KEPT_S)
        return file

    def delete_file(self, owner: str, id: str) -> None:
        """Raises as `get`."""
        self.get(owner, "file", id)
        with self._database:
            self._database.execute(_REMOVING + "id = ?", (time.time() + REMOVED_S, id))
            self._database.execute(
                "DELETE FROM shelf WHERE id IN (SELECT id FROM shelf WHERE owner = ? "
                "AND kind = 'removed' ORDER BY expiry DESC LIMIT -1 OFFSET ?)",
                (owner, KEY_OBJECTS_MAX),
            )
        shutil.rmtree(self._root / id, ignore_errors=True)


def _unknown(kind: Kind) -> Invalid:
    why = f"this API key has no such {kind}; each is kept for {KEPT_DAYS} days"
    return Invalid("unknown_file", why) if kind == "file" else Invalid("unknown_job", why)
