"""The private folder of each job in $AIOS_HOME/calls, which the same call finds again."""

import os
import re
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.frames.access import require_home
from p2p_aios.system.background import POLL_S
from p2p_aios.system.files import try_lock

DAY_S: Final = 86_400
KEPT_S_MAX: Final = 30 * DAY_S
"""After its last use. Nodes keep results no longer either."""
RETURNED_BYTES_MAX: Final = 1 << 30
"""For all batches together that a caller has got, and not asked for since a day."""
RETURNED: Final = "returned"
"""The file that marks such a batch."""
ORDERED: Final = "ordered"
"""The file that marks a bought training, whose journal may lie elsewhere."""
PATIENCE_S: Final = 60
"""For a cancelled call to collect its rows and end."""
_VALUABLE: Final = ("*.parts", ORDERED, "model", ".*.states")
"""A journal stays only if something was ordered. The states are those of a local training."""
_DRAFTS: Final = ".*." + "[0-9a-f]" * 16
_LOCK: Final = "lock"


def make_root() -> Path:
    """Make the folder of all jobs, which only the user can enter."""
    home = require_home()
    for folder in (home, root := home / "calls"):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    if root.stat().st_mode & 0o077:
        root.chmod(0o700)
    return root


def name_folder(*identity: bytes) -> Path:
    """Name the folder of the job that consists of these things."""
    return make_root() / sha256(b"".join(map(sha256, identity))).hex()[:32]


@contextmanager
def hold_folder(folder: Path, *, is_patient: bool = False) -> Iterator[None]:
    """Lock a folder, and remove old ones. At the end it goes too, if it has nothing of value.

    Raises Unavailable(`account_busy`).
    """
    folder.mkdir(mode=0o700, exist_ok=True)
    with _locking(folder, PATIENCE_S if is_patient else 0) as is_ours:
        if not is_ours:
            why = f"another call is running this job; see {folder}"
            raise Unavailable("account_busy", why, Trait.LATER)
        try:
            note_use(folder)
            for draft in filter(Path.is_file, folder.glob(_DRAFTS)):  # of a call that has crashed
                draft.unlink()
            _remove_old(folder.parent)
            yield
        finally:
            if _has_value(folder):
                note_use(folder)
            else:
                shutil.rmtree(folder, ignore_errors=True)


def note_use(folder: Path) -> None:
    """Let the time of a job's folder begin anew. Other folders stay as they are."""
    if folder.parent.resolve() == make_root().resolve() and folder.is_dir():
        (folder / _LOCK).touch()


def _remove_old(root: Path) -> None:
    ages_s, room = {}, RETURNED_BYTES_MAX
    for folder in root.iterdir():
        with suppress(OSError):  # Another program is removing it.
            if re.fullmatch("[0-9a-f]{32}", folder.name):
                ages_s[folder] = time.time() - (folder / _LOCK).stat().st_mtime
    for folder in sorted((own for own in ages_s if ages_s[own] > DAY_S), key=ages_s.__getitem__):
        with suppress(OSError):
            is_returned = (folder / RETURNED).exists()
            size = sum(file.stat().st_size for file in folder.iterdir()) if is_returned else 0
            if ages_s[folder] <= KEPT_S_MAX and size <= room and _has_value(folder):
                room -= size
                continue
            with _locking(folder) as is_ours:
                if is_ours:
                    shutil.rmtree(folder)


def _has_value(folder: Path) -> bool:
    return any(any(folder.glob(pattern)) for pattern in _VALUABLE)


@contextmanager
def _locking(folder: Path, wait_s: float = 0) -> Iterator[bool]:
    deadline_s = time.monotonic() + wait_s
    with (folder / _LOCK).open("ab") as lock:
        while time.monotonic() < deadline_s and not try_lock(lock.fileno(), folder):
            time.sleep(POLL_S)
        # Without links, another program has removed it just now.
        yield try_lock(lock.fileno(), folder) and os.fstat(lock.fileno()).st_nlink > 0
