"""The database of the account index: for each account, the places in the chain that concern it.

A record holds up to PLACES_MAX places of one account, in ascending order, with 8 bytes each. Its
key is the account, followed by its first place, which is written so that newer records come first.
One more record says which blocks the index covers.

Nobody has to trust this database. It names its last block, so an index of another chain is noticed.
If it is damaged, all methods raise `IndexUnusable`. Then the caller deletes the folder and starts
again. LMDB may also end the whole process when it finds a damaged page. So a file counts how often
the index was opened without being confirmed afterwards.
"""

import shutil
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Final, Self

from p2p_aios.codec import schema
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.store.lmdb import LmdbEnvironment, open_environment
from p2p_aios.store.transaction import Writer
from p2p_aios.system.refusal import reason
from p2p_aios.types.history import HistoryPlace
from p2p_aios.units import ZERO_HASH, Address, Hash, Height

KIND: Final = "account index"
VERSION: Final = 1
"""Increase this when other accounts or places are noted. Nodes then make their index again."""
MAP_BYTES: Final = 1 << 26
ATTEMPTS_MAX: Final = 3
"""If so many processes end soon after they have opened the index, it is made again."""
_ENTRIES: Final = "entries"
_ABOUT: Final = "coverage"
_COVERAGE: Final = b"blocks"
PLACES_MAX: Final = 64
"""Places in one record. Together they need far less space than records of their own."""
SWEPT_RECORDS: Final = 4096
"""Least number of records that a write looks at for dropped blocks."""
_PLACE_BYTES: Final = 8
_INVERTED: Final = bytes(255 - byte for byte in range(256))
"""Translates bytes so that their order is reversed."""

Noted = tuple[Address, HistoryPlace]


class IndexUnusable(Exception):
    """The database is damaged, or belongs to another chain or version."""


@dataclass(frozen=True, slots=True)
class Coverage:
    """The blocks in the index."""

    first: Height
    last: Height
    """`first` - 1 if there is none."""
    last_hash: Hash
    """Zero if there is none."""


NO_BLOCKS: Final = Coverage(Height(1), Height(0), ZERO_HASH)


class AccountIndex:
    """An open database. One thread may write, others read."""

    def __init__(self, environment: LmdbEnvironment, coverage: Coverage) -> None:
        """For `open_index` only."""
        self._environment = environment
        self.coverage = coverage
        self._swept = b""
        """Key at which the search for records of dropped blocks goes on."""

    def extend(
        self, noted: Sequence[Noted], coverage: Coverage, first: Height | None = None
    ) -> None:
        """Add the places of further blocks in one transaction, which is on disk afterwards.

        first: the oldest block that the node has. Some records before it are deleted each time.

        Raises IndexUnusable, and Unavailable as `LmdbEnvironment.write`.
        """
        by_account: defaultdict[Address, list[bytes]] = defaultdict(list)
        for account, place in noted:
            by_account[account].append(_pack(place))

        def change(writer: Writer) -> bytes:
            swept = b"" if first is None else _sweep(writer, self._swept, first, 2 * len(noted))
            for account in sorted(by_account):  # neighbours are on the same page
                _append(writer, account, by_account[account])
            writer.put(_ABOUT, _COVERAGE, schema.encode(coverage))
            return swept

        with _noticing_damage():
            self._swept = self._environment.write(change)
        self.coverage = coverage

    def find(
        self, account: Address, before: HistoryPlace | None, limit: int
    ) -> tuple[list[HistoryPlace], Coverage]:
        """Places of an account, newest first, and what the index covers at this moment.

        Raises IndexUnusable, and Unavailable as `LmdbEnvironment.read`.
        """
        places: list[HistoryPlace] = []
        end = None if before is None else _pack(before)
        # The first record that begins before `end`.
        first = b"" if end is None else _key(account, end) + b"\x00"
        with _noticing_damage(), self._environment.read() as reader:
            for _, record in reader.items(_ENTRIES, first, account):
                newest_first = reversed(_split(record))
                places += [_unpack(each) for each in newest_first if end is None or each < end]
                if len(places) >= limit:
                    break
            return places[:limit], _read_coverage(reader.get(_ABOUT, _COVERAGE))

    def confirm(self) -> None:
        """The index works: the process has used it for a while."""
        _attempts(self._environment.folder).unlink(missing_ok=True)

    def file_bytes(self) -> int:
        return self._environment.file_bytes()

    def close(self) -> None:
        """Nobody may be reading or writing."""
        self._environment.close()
        self.confirm()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def open_index(folder: Path) -> AccountIndex:
    """Open or create the index in a folder.

    Raises IndexUnusable, and Unavailable: `store_locked`, `store_failed`, `locks_missing`.
    """
    _count_attempt(folder)
    try:
        with _noticing_damage():
            return _open_counted(folder)
    except BaseException:
        # The process is still alive. The folder may be in use by another one.
        _attempts(folder).unlink(missing_ok=True)
        raise


def _open_counted(folder: Path) -> AccountIndex:
    environment = open_environment(folder, KIND, VERSION, (_ENTRIES, _ABOUT), map_bytes=MAP_BYTES)
    try:
        with environment.read() as reader:
            return AccountIndex(environment, _read_coverage(reader.get(_ABOUT, _COVERAGE)))
    except BaseException:
        environment.close()
        raise


def delete_index(folder: Path) -> None:
    """Delete the folder, whatever it contains."""
    if folder.is_dir():
        shutil.rmtree(folder, ignore_errors=True)
    else:
        folder.unlink(missing_ok=True)


def _count_attempt(folder: Path) -> None:
    """Raises IndexUnusable if the last processes ended soon after they had opened the index."""
    attempts = _attempts(folder)
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with attempts.open("ab") as file:
            file.write(b".")
            count = file.tell()
    except FileExistsError:
        raise IndexUnusable("its folder is a file") from None
    except OSError as error:
        raise Unavailable("store_failed", f"{folder} cannot be used: {reason(error)}") from None
    if count > ATTEMPTS_MAX:
        raise IndexUnusable(f"{ATTEMPTS_MAX} processes ended soon after they had opened it")


def _attempts(folder: Path) -> Path:
    return folder / "attempts"


@contextmanager
def _noticing_damage() -> Iterator[None]:
    try:
        yield
    except (Corrupt, Invalid) as error:
        raise IndexUnusable(str(error)) from error


def _read_coverage(record: bytes | None) -> Coverage:
    return NO_BLOCKS if record is None else schema.decode(Coverage, record)


def _append(writer: Writer, account: Address, packed: list[bytes]) -> None:
    """Add ascending places to the newest record of an account, and to new ones when it is full."""
    newest = next(writer.items(_ENTRIES, prefix=account), None)
    places = packed if newest is None else _split(newest[1]) + packed
    for begin in range(0, len(places), PLACES_MAX):
        record = places[begin : begin + PLACES_MAX]
        writer.put(_ENTRIES, _key(account, record[0]), b"".join(record))


def _sweep(writer: Writer, start: bytes, first: Height, more: int) -> bytes:
    """Delete records that end before block `first`, from a key on. Returns where to go on."""
    count = SWEPT_RECORDS + more
    records = list(islice(writer.items(_ENTRIES, start), count))
    old = [key for key, places in records if _unpack(places[-_PLACE_BYTES:]).height < first]
    writer.delete_each(_ENTRIES, old)
    return records[-1][0] if len(records) == count else b""


def _key(account: Address, first: bytes) -> bytes:
    return account + first.translate(_INVERTED)


def _split(record: bytes) -> list[bytes]:
    return [record[at : at + _PLACE_BYTES] for at in range(0, len(record), _PLACE_BYTES)]


def _pack(place: HistoryPlace) -> bytes:
    """Bytes in the order of the places: 5 for the height, 3 for the index."""
    return place.height.to_bytes(5, "big") + place.index.to_bytes(3, "big")


def _unpack(packed: bytes) -> HistoryPlace:
    height, index = packed[:5], packed[5:]
    return HistoryPlace(Height(int.from_bytes(height, "big")), int.from_bytes(index, "big"))
