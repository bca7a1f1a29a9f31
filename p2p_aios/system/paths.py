"""Replaces `~` by the home folder.

A shell does this only at the beginning of a word: not in `--out=~/x`, in a settings file, or in a
quoted variable. Without this module, such a path would create a folder with the name `~`.
"""

import os
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

PATH_VARIABLES: Final = (
    "AIOS_HOME",
    "AIOS_KEY",
    "AIOS_PASSPHRASE_FILE",
    "AIOS_RAY_TOKEN_FILE",
)
"""Environment variables that contain a path."""
_PLACE: Final = re.compile(r"(--[a-z-]+=)?(~(?:/.*)?)", re.DOTALL)


def expand_home(words: Sequence[str]) -> list[str]:
    """Replace `~` in `~/x` and `--option=~/x`. Other words stay unchanged."""
    found = [(word, _PLACE.fullmatch(word)) for word in words]
    return [
        (match[1] or "") + os.path.expanduser(match[2]) if match else word for word, match in found
    ]


def expand_variables() -> None:
    """Replace `~` in our environment, for options that read it, and for child processes."""
    for name in PATH_VARIABLES:
        if name in os.environ:
            (os.environ[name],) = expand_home([os.environ[name]])


def find_home() -> Path | None:
    """The folder that $AIOS_HOME names, else `.aios` in the user's home folder.

    None if the user has no home folder, for example a user without an account in a container.
    """
    if given := os.environ.get("AIOS_HOME"):
        return Path(*expand_home([given]))
    try:
        return Path.home() / ".aios"
    except RuntimeError:
        return None


def is_writable(folder: Path) -> bool:
    """Tell whether files can be made in a folder, once it and the folders above it are made."""
    folder = folder.absolute()
    existing = next(place for place in (folder, *folder.parents) if os.path.exists(place))
    return os.access(existing, os.W_OK | os.X_OK)


def is_in_read_only_home(path: Path) -> bool:
    """Tell whether a path lies in a read-only home, or is a missing folder above it."""
    if (home := find_home()) is None or is_writable(home):
        return False
    home, path = home.absolute(), path.absolute()
    return path.is_relative_to(home) or (home.is_relative_to(path) and not os.path.exists(path))


def with_folders(names: Iterable[str], place: Path) -> tuple[str, ...]:
    """Each name of a folder or file, as seen from `place`, becomes absolute. Others stay."""
    paths = {name: place / os.path.expanduser(name) for name in names}
    return tuple(
        os.path.abspath(path) if name and os.path.exists(path) else name
        for name, path in paths.items()
    )
