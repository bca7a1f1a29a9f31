"""What the updates from some data have cost so far. One file has the accounts of all of it.

An account belongs to the data, not to a key or a folder. It is found by any of its *names*: the
path of a file, the hash of its content, a sketch of its rows, the CID of a dataset or of one of its
chunks. Accounts that turn out to share a name become one. So no copy or edit begins at zero.

A hash lets others test guesses of the data, so no name leaves this machine.
"""

import fcntl
import hashlib
import json
import logging
import math
import os
import secrets
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.documents import FileMalformed, FileUnreadable, read_json
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.system.files import replace_file
from p2p_aios.system.paths import find_home
from p2p_aios.types.privacy import COST_ONE, UNBOUNDED, Guarantee
from p2p_aios.units import Cid

ACCOUNTS: Final = Path("privacy", "accounts.json")
"""In $AIOS_HOME."""
FILE_BYTES_MAX: Final = 64 << 20
RECEIPTS_MAX: Final = 128
"""For each account. A receipt is needed only from a crash to the next start."""
DataNames = frozenset[str]
UNNAMED: Final[DataNames] = frozenset({"unnamed"})
"""Of the only account in a file that serves one set of rows."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class DataAccount:
    names: DataNames
    cost: int
    """See `p2p_aios.types.privacy`."""
    limit: Guarantee | None = None
    """What its owner has set last. So it also holds for a start that names none."""
    receipts: tuple[str, ...] = ()
    """Of the latest charges, so that none is made twice."""


def find_accounts(folder: Path) -> Path:
    """The file of this user. folder: of the contributor, for a user who can have no home."""
    if (home := find_home()) is not None:
        with suppress(OSError):
            home.mkdir(parents=True, exist_ok=True, mode=0o700)
            (home / ACCOUNTS.parent).mkdir(exist_ok=True, mode=0o700)
            return home / ACCOUNTS
    log.warning("only %s counts the privacy budget: set AIOS_HOME to a folder of yours", folder)
    return folder / ACCOUNTS.name


def name_place(place: Path | Cid) -> DataNames:
    """Of a file, of the folder of a dataset, or of an object. Raises OSError."""
    if not isinstance(place, Path):
        return name_cids([place])
    names = {f"path:{place.resolve()}"}
    if place.is_file():
        with place.open("rb") as file:
            names.add(f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}")
    return frozenset(names)


def name_cids(cids: Iterable[Cid]) -> DataNames:
    return frozenset(f"cid:{format_cid(cid)}" for cid in cids)


def read_account(path: Path, names: DataNames) -> DataAccount:
    """Raises Corrupt(`privacy_budget_corrupt`)."""
    # It needs no lock: the file is replaced as a whole.
    return _join(_read(path), names)


def sum_accounts(path: Path) -> int:
    """What all data of this user has cost. Raises as `read_account`."""
    return sum(account.cost for account in _read(path))


@contextmanager
def open_account(path: Path, names: DataNames) -> Iterator[DataAccount]:
    """Other processes wait meanwhile. If the block ends well, the account is on disk.

    Raises Corrupt(`privacy_budget_corrupt`), OSError.
    """
    with _editing(path) as accounts:
        yield _join(accounts, names)


def take_over(earlier: Path, path: Path, names: DataNames) -> None:
    """Add the count that a released contributor has kept in its folder, once.

    That file gets a name, which the account then has, too. Raises as `open_account`.
    """
    if not earlier.exists():
        return
    with _editing(path) as accounts:
        with _understanding(earlier):
            stored = read_json(earlier, FILE_BYTES_MAX)
            cost, name = _cost_of_rho(stored), str(stored.get("name", ""))
        if not name:
            name = f"earlier:{secrets.token_hex(16)}"
            replace_file(earlier, json.dumps({"rho": float(stored["rho"]), "name": name}).encode())
        if all(name not in account.names for account in accounts):
            accounts.append(DataAccount(names | {name}, cost))
            _join(accounts, names)


def _join(accounts: list[DataAccount], names: DataNames) -> DataAccount:
    """Makes one of all that have such a name. They may have had rows in common, so costs add up."""
    found = [account for account in accounts if account.names & names]
    cost = min(UNBOUNDED, sum(account.cost for account in found))
    joined = DataAccount(names.union(*(account.names for account in found)), cost)
    limits = (account.limit for account in found if account.limit is not None)
    joined.limit = min(limits, key=lambda limit: limit.epsilon, default=None)
    joined.receipts = tuple(receipt for account in found for receipt in account.receipts)
    accounts[:] = [*(account for account in accounts if not account.names & names), joined]
    return joined


@contextmanager
def _editing(path: Path) -> Iterator[list[DataAccount]]:
    with path.with_suffix(".lock").open("ab") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        accounts = _read(path)
        yield accounts
        listed = [
            {
                "cost": account.cost,
                "names": sorted(account.names),
                "limit": account.limit and schema.to_json(account.limit),
                "receipts": account.receipts[-RECEIPTS_MAX:],
            }
            for account in accounts
        ]
        replace_file(path, json.dumps({"accounts": listed}, indent=1).encode())


def _read(path: Path) -> list[DataAccount]:
    if not os.path.lexists(path):
        return []
    with _understanding(path):
        stored = read_json(path, FILE_BYTES_MAX)
        if "rho" in stored:
            return [DataAccount(UNNAMED, _cost_of_rho(stored))]
        return [
            DataAccount(
                frozenset(map(str, entry["names"])),
                _checked(entry["cost"]),
                schema.from_json(Guarantee, entry["limit"]) if entry.get("limit") else None,
                tuple(map(str, entry.get("receipts", ()))),
            )
            for entry in stored["accounts"]
        ]


def _cost_of_rho(stored: Any) -> int:
    return _checked(min(UNBOUNDED, math.ceil(float(stored["rho"]) * COST_ONE)))


def _checked(cost: Any) -> int:
    if not isinstance(cost, int) or not 0 <= cost <= UNBOUNDED:
        raise ValueError(cost)
    return cost


@contextmanager
def _understanding(path: Path) -> Iterator[None]:
    """Starting again from zero would allow the whole budget a second time."""
    try:
        yield
    except FileUnreadable, FileMalformed, ValueError, OverflowError, KeyError, TypeError, Invalid:
        raise Corrupt(
            "privacy_budget_corrupt", f"{path} is damaged; the used budget is unknown"
        ) from None
