"""One LMDB environment with named tables, write transactions and readers.

LMDB is a memory-mapped B+ tree. It has one writer, and any number of readers that never wait for
the writer. This module takes care of its rules:

- A write transaction begins and ends inside one call of `write`.
- The memory map grows when it is full. This needs a moment without open transactions
(`remap_lock`).
- Readers should be short. LMDB cannot use the pages of an open reader again.
- One process owns a folder, with a lock that ends with the process. Other processes may only read
  (`reading`).
- A damaged or foreign file is refused before LMDB uses it. A truncated file would end the process
  with SIGBUS.
- The environment names its format. Its owner converts an older one step by step. Each step is one
  transaction, which also writes the new number. So a crash leaves one whole format or the next.
"""

import os
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final, Self, TypeVar

import lmdb
from lmdb.verify import VerifyError
from lmdb.verify import verify as verify_pages

from p2p_aios.codec import cbor
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.store.formats import MIGRATED_FORMAT, check_format, migration_due
from p2p_aios.store.remap_lock import RemapLock
from p2p_aios.store.transaction import Reader, Writer, fault
from p2p_aios.system.files import flush_path, try_lock
from p2p_aios.system.refusal import reason

MAP_BYTES_FIRST: Final = 1 << 30
"""Size of the map of a new environment. This is address space, not disk space."""
MAP_BYTES_MAX: Final = 1 << 42
READERS_MAX: Final = 126
TABLES_MAX: Final = 64
"""With those that only older formats have."""
GROW_WAIT_S_MAX: Final = 30.0
"""Longest time that a writer waits for readers, when the map must grow."""
DATA_FILE: Final = "data.mdb"
OWNER_FILE: Final = "owner.lock"
_ABOUT: Final = b"about"
"""Name of the table with the format record."""
_FORMAT: Final = b"format"

T = TypeVar("T")
Upgrades = Mapping[int, Callable[[Writer], None]]
"""By format: the step that converts it to the next one. A step gets the stored tables and those of
the newest format. It may run twice, as in `LmdbEnvironment.write`."""
NO_UPGRADES: Final[Upgrades] = MappingProxyType({})


class LmdbEnvironment:
    """A folder with one LMDB environment. This process owns it."""

    def __init__(self, folder: Path, env: Any, lock: int) -> None:
        """For `open_environment` only."""
        self.folder = folder
        self._env = env
        self._lock = lock
        self._tables: dict[str, Any] = {}
        self._write_lock = threading.Lock()
        self._remap_lock = RemapLock()

    def read(self) -> Reader:
        """Open a reader of the current state. Use it as a context manager, for a short time.

        Raises Unavailable(`store_failed`), Corrupt(`store_damaged`), as all its methods do.
        """
        self._remap_lock.enter()
        try:
            return Reader(self._tables, self._env.begin(), self._remap_lock.leave)
        except lmdb.Error as error:
            self._remap_lock.leave()
            raise fault(error, self.folder) from error

    def write(self, change: Callable[[Writer], T]) -> T:
        """Run `change` in one transaction. After that, all its changes are on disk, or none.

        `change` may run a second time after the map has grown, so it must only write. It must not
        open another transaction, and the caller must have no open reader.
        Raises Unavailable(`store_full`, `store_busy`, `store_failed`), Corrupt(`store_damaged`).
        """
        return self._transact(lambda txn: change(Writer(self._tables, txn, _nothing)))

    def _transact(self, change: Callable[[Any], T]) -> T:
        with self._write_lock:
            while True:
                try:
                    with self._env.begin(write=True) as txn:
                        return change(txn)
                except lmdb.MapFullError:
                    self._grow()
                except lmdb.Error as error:
                    raise fault(error, self.folder) from error

    def _grow(self) -> None:
        size = self._env.info()["map_size"] * 2
        if size > MAP_BYTES_MAX:
            raise Unavailable(
                "store_full", f"{self.folder} has reached its limit of {MAP_BYTES_MAX} bytes"
            )
        try:
            grew = self._remap_lock.run_alone(lambda: self._env.set_mapsize(size), GROW_WAIT_S_MAX)
        except lmdb.Error as error:
            raise fault(error, self.folder) from error
        if not grew:
            raise Unavailable("store_busy", "the map cannot grow, because readers are open")

    def forget_dead_readers(self) -> int:
        """Remove readers whose process was killed. Returns their number."""
        return int(self._env.reader_check())

    def sync(self) -> None:
        """Write everything to disk. Only needed if the environment was opened with sync=False."""
        self._env.sync(True)

    def file_bytes(self) -> int:
        """Size of the file. It never becomes smaller by itself (see `compact`)."""
        return int((self._env.info()["last_pgno"] + 1) * self._env.stat()["psize"])

    def map_bytes(self) -> int:
        return int(self._env.info()["map_size"])

    def copy(self, folder: Path) -> None:
        """Write a copy without unused pages into an existing folder, and sync it to disk.

        Raises as `write`.
        """
        try:
            self._env.copy(os.fspath(folder), compact=True)
        except lmdb.Error as error:
            raise fault(error, self.folder) from error
        flush_path(folder / DATA_FILE)
        flush_path(folder)

    def close_and_adopt(self, folder: Path) -> None:
        """Close the environment, and replace its data file by the one in `folder`, in one step.

        The lock is kept until then. Raises Unavailable(`store_failed`).
        """
        self._env.close()
        try:
            os.replace(folder / DATA_FILE, self.folder / DATA_FILE)
            flush_path(self.folder)
        except OSError as error:
            raise Unavailable("store_failed", f"cannot replace the file: {error}") from None
        finally:
            os.close(self._lock)
            self._lock = -1

    def close(self) -> None:
        """Release files and lock. No reader or writer may be active."""
        if self._lock >= 0:
            self._env.close()
            os.close(self._lock)
            self._lock = -1

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def prepare(
        self,
        kind: str,
        version: int,
        tables: Sequence[str],
        upgrades: Upgrades,
        may_upgrade: bool,
        newest: int,
    ) -> None:
        """Bring the data into this format, then open the tables. For `open_environment` only."""
        if self._env.stat()["entries"] == 0:
            self._transact(partial(self._stamp, kind, version))
        stored = check_stored_format(
            self._env, self.folder, kind, version, upgrades, may_upgrade, newest
        )
        for old in range(stored, version):
            self._transact(partial(self._upgrade, upgrades[old], kind, old + 1, tables))
        self._tables = self._transact(partial(self._open_tables, [*tables, _ABOUT.decode()]))

    def _upgrade(
        self, step: Callable[[Writer], None], kind: str, to: int, tables: Sequence[str], txn: Any
    ) -> None:
        # The keys of LMDB's unnamed table are the names of the others.
        stored = [name.decode() for name in txn.cursor().iternext(values=False) if name != _ABOUT]
        step(Writer(self._open_tables([*stored, *tables], txn), txn, _nothing))
        self._stamp(kind, to, txn)

    def _stamp(self, kind: str, version: int, txn: Any) -> None:
        txn.put(_FORMAT, cbor.encode((kind, version)), db=self._env.open_db(_ABOUT, txn=txn))

    def _open_tables(self, tables: Sequence[str], txn: Any) -> dict[str, Any]:
        return {name: self._env.open_db(name.encode(), txn=txn) for name in dict.fromkeys(tables)}


def open_environment(
    folder: Path,
    kind: str,
    version: int,
    tables: Sequence[str],
    *,
    upgrades: Upgrades = NO_UPGRADES,
    may_upgrade: bool = True,
    newest: int = 0,
    sync: bool = True,
    map_bytes: int = MAP_BYTES_FIRST,
) -> LmdbEnvironment:
    """Open or create the environment in `folder`. Its format is named by `kind` and `version`.

    An older format is converted with `upgrades`, or refused if not `may_upgrade`. Later formats up
    to `newest` are used as they are: the owner gives them to some data with `stamp_format`.
    With sync=False, a commit survives a crash of the process, but not of the machine.
    Raises Unavailable: `store_locked`, `store_failed`, `locks_missing`; Corrupt(`store_damaged`);
    and as `check_stored_format`.
    """
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with ExitStack() as undo:
            lock = _own(folder)
            undo.callback(os.close, lock)
            env = undo.enter_context(_open_lmdb(folder, sync, map_bytes))
            refuse_truncated(folder, env)
            environment = LmdbEnvironment(folder, env, lock)
            environment.prepare(kind, version, tables, upgrades, may_upgrade, newest)
            flush_path(folder)
            undo.pop_all()
            return environment
    except lmdb.Error as error:
        raise fault(error, folder) from error
    except OSError as error:
        raise Unavailable("store_failed", f"{folder} cannot be used: {reason(error)}") from None


def stamp_format(writer: Writer, kind: str, version: int) -> None:
    """Change the number of the format together with the data."""
    writer.put(_ABOUT.decode(), _FORMAT, cbor.encode((kind, version)))


def _open_lmdb(folder: Path, sync: bool, map_bytes: int) -> Any:
    data = folder / DATA_FILE
    found_bytes = data.stat().st_size if data.exists() else 0
    return lmdb.open(
        os.fspath(folder),
        map_size=max(map_bytes, min(2 * found_bytes, MAP_BYTES_MAX)),
        max_dbs=TABLES_MAX,
        max_readers=READERS_MAX,
        max_spare_txns=1,
        sync=sync,
        mode=0o700,
    )


def check_stored_format(
    env: Any,
    folder: Path,
    kind: str,
    version: int,
    upgrades: Upgrades,
    may_upgrade: bool,
    newest: int = 0,
) -> int:
    """The format of an open environment, if this program can use it.

    Raises Corrupt(`store_foreign`), Unavailable(`store_upgrade_due`), Invalid(`migration_due`), and
    as `check_format`.
    """
    try:
        about = env.open_db(_ABOUT, create=False)
        with env.begin() as txn:
            stored_kind, stored = cbor.decode(txn.get(_FORMAT, b"", db=about))
    except lmdb.NotFoundError, lmdb.IncompatibleError, Invalid, TypeError, ValueError:
        stored_kind = stored = None
    if stored_kind != kind or not isinstance(stored, int):
        raise Corrupt("store_foreign", f"{folder} contains another database, and no {kind}")
    if (kind, stored) == MIGRATED_FORMAT and stored not in (version, *upgrades):
        raise migration_due(folder)
    check_format(
        folder,
        stored,
        version if stored <= version else max(version, min(stored, newest)),
        upgrades,
    )
    if stored < version and not may_upgrade:
        raise Unavailable(
            "store_upgrade_due",
            f"{folder} still has format {stored}; start the node once with this version of AIOS, "
            f"and it converts the folder to format {version}",
        )
    return stored


def _own(folder: Path) -> int:
    """Lock the folder until this process ends. Returns the file descriptor of the lock."""
    lock = os.open(folder / OWNER_FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        if not try_lock(lock, folder):
            raise Unavailable("store_locked", f"another process uses {folder}")
    except BaseException:
        os.close(lock)
        raise
    return lock


def refuse_truncated(folder: Path, env: Any) -> None:
    """Raises Corrupt(`store_damaged`) if the file lacks pages that are in use."""
    # Missing pages at the end of the file may be unused. Only a slow check of all pages can tell,
    # so it is done only if pages are missing.
    expected = (env.info()["last_pgno"] + 1) * env.stat()["psize"]
    if (folder / DATA_FILE).stat().st_size >= expected:
        return
    try:
        with env.begin():  # so that a writer in another process leaves the pages as they are
            findings = verify_pages(os.fspath(folder))
    except VerifyError as error:
        findings = [str(error)]
    if findings:
        raise Corrupt("store_damaged", f"{folder} is damaged: {findings[0]}")


def _nothing() -> None:
    pass
