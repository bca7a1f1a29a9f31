"""Folders of results, which appear whole or not at all."""

import os
import secrets
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from p2p_aios.errors import Unavailable
from p2p_aios.system.files import sync_folder
from p2p_aios.system.refusal import attempting

FILE_MODE: Final = 0o666
"""The umask decides."""


def list_place(folder: Path) -> set[str] | None:
    """The names in the folder. None if it is a file or the current folder.

    Raises Unavailable(`file_unwritable`).
    """
    with attempting("file_unwritable", f"write {folder}"):
        place = folder.resolve()
        parent = next(path for path in (*place.parents, place) if path.exists())
        if not parent.is_dir() or not os.access(parent, os.W_OK | os.X_OK):
            raise Unavailable(
                "file_unwritable", f"cannot write {folder}: {parent} is no writable folder"
            )
        if not place.exists():
            return set()
        return set(os.listdir(place)) if place.is_dir() and place != Path.cwd() else None


@contextmanager
def open_draft(
    folder: Path, check: Callable[[Path], None], *, may_replace: bool = False
) -> Iterator[Path]:
    """An empty draft, which becomes `folder`. check: raises if the place is taken."""
    check(folder)
    place = folder.resolve()
    draft, replaced = (place.with_name(f".draft.{secrets.token_hex(8)}") for _ in range(2))
    try:
        with attempting("file_unwritable", f"write {folder}"):
            draft.mkdir(parents=True)
            yield draft
            check(folder)
            if may_replace and place.exists():
                place.rename(replaced)
            try:
                # The system refuses this if the place is a file, or a folder that is not empty.
                draft.rename(place)
            except BaseException:
                if replaced.exists():
                    replaced.rename(place)
                raise
            sync_folder(place.parent)
            shutil.rmtree(replaced, ignore_errors=True)
    finally:
        shutil.rmtree(draft, ignore_errors=True)
