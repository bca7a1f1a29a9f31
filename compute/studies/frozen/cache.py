"""Keeps what an encoder has made of an image or a text, by the hash of its content.

It only saves time, so a cache that is damaged, or cannot be written, stops no study. After each
use, the files of the least recently used encoders go until the folder is within its bound.
"""

import logging
import sqlite3
from contextlib import suppress
from pathlib import Path
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.system.disk import EMBEDDING_BYTES_MAX, trim_cache
from p2p_aios.system.refusal import warn_if_home_is_read_only

FOLDER: Final = "embeddings"
"""In $AIOS_HOME."""
_OWN_FILES: Final = "[0-9a-f]" * 32 + ".sqlite"
_CHECK_BYTES: Final = 8
_WAIT_S: Final = 30

log = logging.getLogger(__name__)


class EmbeddingCache:
    """One file for each encoder with its settings. Several processes may share it."""

    def __init__(self, home: Path | None, encoder: bytes) -> None:
        self._database: sqlite3.Connection | None = None
        if home is None:
            return
        self._path = home / FOLDER / f"{sha256(encoder).hex()[:32]}.sqlite"
        try:
            for folder in (home, home / FOLDER):
                folder.mkdir(0o700, parents=True, exist_ok=True)
            self._database = sqlite3.connect(self._path, timeout=_WAIT_S)
            self._database.execute("PRAGMA synchronous = OFF")
            self._database.execute("CREATE TABLE IF NOT EXISTS kept (key BLOB PRIMARY KEY, value)")
        except (OSError, sqlite3.Error) as fault:
            self._give_up(fault)

    def get(self, key: bytes) -> bytes | None:
        if self._database is None:
            return None
        try:
            found = self._database.execute(
                "SELECT value FROM kept WHERE key = ?", (key,)
            ).fetchone()
        except sqlite3.Error as fault:
            self._give_up(fault)
            return None
        if found is None or not isinstance(stored := found[0], bytes):
            return None
        value = stored[_CHECK_BYTES:]
        return value if stored == _checked(key, value) else None

    def put(self, values: dict[bytes, bytes]) -> None:
        if self._database is None:
            return
        rows = [(key, _checked(key, value)) for key, value in values.items()]
        try:
            with self._database:
                self._database.executemany("INSERT OR REPLACE INTO kept VALUES (?, ?)", rows)
        except sqlite3.Error as fault:
            self._give_up(fault)

    def close(self) -> None:
        if self._database is not None:
            self._database.close()
            trim_cache(self._path.parent.glob(_OWN_FILES), EMBEDDING_BYTES_MAX)
        self._database = None

    def _give_up(self, fault: Exception) -> None:
        log.warning("going on without the cache of embeddings %s: %s", self._path, fault)
        warn_if_home_is_read_only(fault)
        self.close()
        if type(fault) is sqlite3.DatabaseError:  # It is damaged; the next study makes a new one.
            with suppress(OSError):
                self._path.unlink()


def _checked(key: bytes, value: bytes) -> bytes:
    return sha256(key + value)[:_CHECK_BYTES] + value
