"""Makes the database file smaller, by a copy without unused pages.

LMDB uses free pages again, but never makes its file smaller. This module writes a copy next to the
original, syncs it to disk, compares both, and replaces the original with one rename. So there is
always one complete file, even after a power failure. The next compaction deletes an incomplete
copy.
"""

import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2p_aios.errors import Invalid, Unavailable, invariant
from p2p_aios.store.chain import UPGRADES
from p2p_aios.store.lmdb import DATA_FILE, LmdbEnvironment, open_environment
from p2p_aios.store.snapshot import META, TABLES
from p2p_aios.store.transaction import Reader
from p2p_aios.store.writing import GAP_VERSION, KIND, VERSION
from p2p_aios.system.refusal import reason

COPY_FOLDER: Final = "compacting"
SPARE_BYTES: Final = 16 << 20
"""Free space that must be left after the copy."""


@dataclass(frozen=True, slots=True)
class Compaction:
    before_bytes: int
    after_bytes: int


def compact_chain(folder: Path) -> Compaction:
    """Compact the chain store in `folder`. No process may use it.

    Raises Invalid(`chain_missing`); Unavailable: `store_locked`, `disk_too_full`, `store_failed`;
    and as `open_environment`.
    """
    require_chain(folder)
    copy = folder / COPY_FOLDER
    opening = open_environment(
        folder, KIND, VERSION, TABLES, upgrades=UPGRADES, may_upgrade=False, newest=GAP_VERSION
    )
    with opening as environment:
        before = (folder / DATA_FILE).stat().st_size
        try:
            shutil.rmtree(copy, ignore_errors=True)
            _require_room(folder, environment.file_bytes())
            copy.mkdir(mode=0o700)
            environment.copy(copy)
            _compare(environment, copy)
            environment.close_and_adopt(copy)
        except OSError as error:
            raise Unavailable("store_failed", f"cannot write {copy}: {reason(error)}") from None
        finally:
            shutil.rmtree(copy, ignore_errors=True)
    return Compaction(before, (folder / DATA_FILE).stat().st_size)


def require_chain(folder: Path) -> None:
    """Raises Invalid(`chain_missing`) if there is no chain store."""
    if not (folder / DATA_FILE).is_file():
        raise Invalid("chain_missing", f"{folder} contains no chain; run the node first")


def _require_room(folder: Path, size: int) -> None:
    free = shutil.disk_usage(folder).free
    if free < size + SPARE_BYTES:
        raise Unavailable(
            "disk_too_full",
            f"{free >> 20} MiB are free, but the copy may need {(size + SPARE_BYTES) >> 20} MiB",
        )


def _compare(environment: LmdbEnvironment, copy: Path) -> None:
    """Check that the copy can be opened, and has the same tip and number of entries."""
    with (
        open_environment(copy, KIND, VERSION, TABLES, newest=GAP_VERSION) as copied,
        environment.read() as original,
        copied.read() as other,
    ):
        invariant(
            _outline(original) == _outline(other), "the copy has the same content as the original"
        )


def _outline(reader: Reader) -> tuple[list[int], list[tuple[bytes, bytes]]]:
    return [reader.count(table) for table in TABLES], list(reader.items(META))
