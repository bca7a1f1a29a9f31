"""What a program says about stored data in another format than its own.

Each kind of data in a node's folder has a number for its format. Data of a newer or older format is
not damaged, and nothing may change it: another version of AIOS can still use it.

| part of `data/` | format | where the number is |
|---|---|---|
| `chain` | 2, or 3 if old blocks are missing | a record in the database |
| `journal` | 2 | the header of each segment |
| `blobs`, `columns` | 0 | `user_version` of their SQLite files |
| `history` | 1 | a record in the database |
"""

from collections.abc import Container
from pathlib import Path
from typing import Final

from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Corrupt, Invalid, Outdated

MIGRATED_FORMAT: Final = ("aios chain", 1)
"""The chains of release 0.1.0a1. Their rules are gone, so only `aios db migrate` reads them."""
GENESIS_BYTES_MAX: Final = 16 << 20


def check_format(place: Path, stored: int, own: int, upgradable: Container[int] = ()) -> None:
    """Check that this program can use the format `stored`, at least after converting it.

    upgradable: the formats that it can convert to the next one.

    Raises Outdated(`store_too_new`), Corrupt(`store_too_old`).
    """
    if stored > own:
        raise Outdated(
            "store_too_new",
            f"{place} has format {stored}, and this program knows only formats up to {own}; "
            "install a newer version of AIOS. Nothing was changed",
        )
    if not all(version in upgradable for version in range(stored, own)):
        raise Corrupt(
            "store_too_old",
            f"{place} has format {stored}, which this program cannot convert to its format {own}; "
            "keep the folder, and use the version of AIOS that made it. Nothing was changed",
        )


def is_old_genesis(file: Path) -> bool:
    """Whether release 0.1.0a1 has written the file. Only its chains have this parameter."""
    try:
        # A pipe is left alone: it can be read only once.
        return file.is_file() and "validator_share" in read_json(file, GENESIS_BYTES_MAX)["params"]
    except FileMissing, FileUnreadable, FileMalformed, OSError, LookupError, TypeError:
        return False


def migration_due(place: Path) -> Invalid:
    """The error for a part of a node or testnet of release 0.1.0a1."""
    return Invalid(
        "migration_due",
        f"{place} is from an earlier version of AIOS; run `aios db migrate OLD NEW` with the "
        "folder of its node or testnet as OLD, which stays as it is",
    )
