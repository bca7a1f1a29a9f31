"""What a program says about stored data in another format than its own.

Each kind of data in a node's folder has a number for its format. Data of a newer or older format is
not damaged, and nothing may change it: another version of AIOS can still use it.
"""

from collections.abc import Container
from pathlib import Path

from p2p_aios.errors import Corrupt, Outdated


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
