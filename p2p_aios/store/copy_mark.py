"""Tells a folder from a copy of it.

The kernel sets the change time (`st_ctime`) of a file, and no program can choose it. So the folder
gets an empty file, and a note of this file's change time. In a copy, the two differ. They also
differ after `chown` or `chmod`. They do not differ if a whole disk is put back, as with the
snapshot of a virtual machine.
"""

from pathlib import Path
from typing import Final

from p2p_aios.system.files import flush_path, sync_folder, write_new

MARK: Final = "mark"
NOTE: Final = "mark.time"


def is_copy(folder: Path) -> bool:
    """False for a folder without a note. Raises OSError."""
    if not (folder / NOTE).exists():
        return False
    return not (folder / MARK).exists() or (folder / NOTE).read_bytes() != _time_of_mark(folder)


def renew_mark(folder: Path) -> None:
    """Declare the folder to be the original. Raises OSError.

    With a new mark, programs that skip unchanged files cannot put back an earlier copy unnoticed.
    """
    # The note goes first and comes last, so a crash leaves nothing that looks like a copy.
    (folder / NOTE).unlink(missing_ok=True)
    sync_folder(folder)
    (folder / MARK).unlink(missing_ok=True)
    (folder / MARK).touch(0o600)
    flush_path(folder / MARK)
    write_new(folder / NOTE, _time_of_mark(folder), 0o644)


def _time_of_mark(folder: Path) -> bytes:
    return b"%d\n" % (folder / MARK).stat().st_ctime_ns
