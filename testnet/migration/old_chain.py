"""Reads a chain store of format 1, checks its hashes, and changes no byte of its folder.

Its tables and trie nodes are those of today. The records differ, and the path of a key in the trie
is the sha256 of the whole key.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import lmdb

from p2p_aios.codec import cbor
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.merkle import merkle_root
from p2p_aios.errors import Corrupt, Invalid, Outdated, Unavailable
from p2p_aios.store.formats import MIGRATED_FORMAT
from p2p_aios.store.lmdb import (
    NO_UPGRADES,
    OWNER_FILE,
    TABLES_MAX,
    check_stored_format,
    refuse_truncated,
)
from p2p_aios.store.snapshot import LATER_TABLES, STATE, TABLES, Snapshot
from p2p_aios.store.transaction import Reader, fault
from p2p_aios.system.files import try_lock
from p2p_aios.trie.codec import STATE_CODEC
from p2p_aios.trie.lookup import walk
from p2p_aios.trie.nodes import Leaf, bytes_of, root_hash
from p2p_aios.units import Address, Hash
from testnet.migration.records import OldRecord, name_fields

RECORD_BYTES_MAX: Final = 64 << 20
TABLE_NAMES: Final = {
    1: ("supply", "Supply"),
    2: ("accounts", "Account"),
    3: ("validators", "Validator"),
    6: ("workers", "Worker"),
    8: ("jobs", "ComputeJob"),
    10: ("tasks", "LearningTask"),
    12: ("rounds", "LearningRound"),
}
"""By the first byte of a state key: name of the table, and its type. The others are indexes."""
ShowShare = Callable[[float], None]


@dataclass(frozen=True, slots=True)
class OldState:
    """The state after one block."""

    chain_id: Hash
    genesis: OldRecord
    height: int
    timestamp_ms: int
    tables: dict[str, list[OldRecord]]
    """Records by the name of their table, in the order of their keys."""


class OldChain:
    """All methods raise Corrupt(`migration_source_damaged`)."""

    def __init__(self, folder: Path, snapshot: Snapshot) -> None:
        self.folder = folder
        self._snapshot = snapshot
        with self._reading("the genesis or the tip"):
            genesis, tip = _present(snapshot.read_block(0)), _present(snapshot.tip())
            self.genesis: OldRecord = name_fields("Genesis", _decode(genesis))
        self.chain_id = sha256(genesis)
        self.height: int = tip.height
        self._tip_hash = tip.block_hash

    def blocks(self) -> Iterator[OldRecord]:
        """All blocks from height 1 on. Each is checked against its header and its parent."""
        parent = self.chain_id
        for height in range(1, self.height + 1):
            with self._reading(f"block {height}"):
                parent, block = self._read_block(height, parent)
            yield block
        with self._reading(f"block {self.height}"):
            _require(parent == self._tip_hash, "it is not the one that the store names")

    def _read_block(self, height: int, parent: Hash) -> tuple[Hash, OldRecord]:
        fields, transactions = _decode(self._snapshot.read_block(height))
        receipts, events = outcome = _decode(self._snapshot.read_outcome(height))
        header, block_hash = name_fields("Header", fields), sha256(cbor.encode(fields))
        results = merkle_root([cbor.encode(result) for result in (*receipts, events)])
        _require(header["parent"] == parent.hex(), "it does not follow the block before it")
        _require(header["tx_root"] == merkle_root(transactions).hex(), "a transaction has changed")
        _require(header["receipts_root"] == results.hex(), "a receipt or an event has changed")
        certificate = self._snapshot.read_certificate(height)
        return block_hash, {
            "hash": block_hash.hex(),
            "header": header,
            "transactions": [name_fields("Transaction", _decode(raw)) for raw in transactions],
            **name_fields("BlockOutcome", outcome),
            "certificate": name_fields("Certificate", certificate and _decode(certificate)),
        }

    def state_at(self, height: int, show: ShowShare) -> OldState:
        """Raises Invalid(`migration_height_unavailable`) if the store does not have this state."""
        with self._reading(f"the state at height {height}"):
            roots = self._snapshot.read_roots(height) if height <= self.height else None
            if roots is None:
                _require(height != self.height, "it is missing")
                raise self._no_state(height)
            header = self.genesis
            if height > 0:
                header = name_fields("Header", _decode(self._snapshot.read_block(height))[0])
                stored = root_hash(STATE_CODEC, roots.state).hex()
                _require(stored == header["state_root"], "its root is not that of its block")
            tables = self._read_tables(roots.state, height == self.height, show)
        return OldState(self.chain_id, self.genesis, height, header["timestamp_ms"], tables)

    def _read_tables(
        self, root: bytes | None, is_tip: bool, show: ShowShare
    ) -> dict[str, list[OldRecord]]:
        # The trie has the values of every height, but only the flat table has the keys. Nothing
        # that holds coins was ever deleted, so the keys of the tip are enough.
        count, values = self._snapshot.counts()[STATE], {}
        for nibbles, node, _ in walk(STATE_CODEC, self._snapshot.read_node, root, checked=True):
            if isinstance(node, Leaf):
                values[bytes_of(nibbles + node.path)] = node.value
                show(len(values) / max(1, count))
        tables: dict[str, list[OldRecord]] = {name: [] for name, _ in TABLE_NAMES.values()}
        for key, _ in self._snapshot.state_items():
            value = values.pop(sha256(key), None)
            if value is not None and key[0] in TABLE_NAMES:
                name, kind = TABLE_NAMES[key[0]]
                owner = {"address": format_address(Address(key[1:]))} if kind == "Account" else {}
                tables[name].append(owner | name_fields(kind, _decode(value)))
        _require(not (is_tip and values), "a key is missing")
        _require(len(tables["supply"]) == 1, "the supply is missing")
        return tables

    def _no_state(self, height: int) -> Invalid:
        why = "ends" if height > self.height else "has only the last states, which end"
        return Invalid(
            "migration_height_unavailable",
            f"{self.folder} {why} at height {self.height}, so it has no state of height {height}; "
            "choose another --height",
            height=self.height,
        )

    @contextmanager
    def _reading(self, what: str) -> Iterator[None]:
        try:
            yield
        except (LookupError, TypeError, ValueError, Corrupt) as error:
            why = error.message if isinstance(error, Corrupt) else "it cannot be read"
            raise source_damaged(self.folder, f"{what}: {why}") from None


def source_damaged(place: object, why: str) -> Corrupt:
    return Corrupt(
        "migration_source_damaged",
        f"{place} is damaged ({why}); migrate a copy, or another node of the same chain",
    )


@contextmanager
def open_old_chain(folder: Path) -> Iterator[OldChain]:
    """No node can start on the folder until the context ends.

    Raises Invalid(`migration_needless`); Unavailable: `store_locked`, `store_failed`; Corrupt:
    `store_damaged`, `store_foreign`, `migration_source_damaged`.
    """
    with ExitStack() as stack:
        if (folder / OWNER_FILE).exists():
            lock = stack.enter_context((folder / OWNER_FILE).open("rb"))
            if not try_lock(lock.fileno(), folder, is_shared=True):
                raise Unavailable("store_locked", f"a node still uses {folder}; stop it first")
        try:
            # Even a reader would write into LMDB's own lock file. Our lock makes it needless.
            env = lmdb.open(os.fspath(folder), max_dbs=TABLES_MAX, readonly=True, lock=False)
            stack.callback(env.close)
            refuse_truncated(folder, env)
            check_stored_format(env, folder, *MIGRATED_FORMAT, NO_UPGRADES, may_upgrade=False)
            stored = [table for table in TABLES if table not in LATER_TABLES]
            tables = {table: env.open_db(table.encode(), create=False) for table in stored}
            snapshot = stack.enter_context(Snapshot(Reader(tables, env.begin(), lambda: None)))
        except lmdb.Error as error:
            raise fault(error) from error
        except Outdated:
            raise Invalid(
                "migration_needless", f"{folder} needs no migration; start it as it is"
            ) from None
        yield OldChain(folder, snapshot)


def _decode(stored: bytes | None) -> Any:
    try:
        return cbor.decode(_present(stored), RECORD_BYTES_MAX)
    except Invalid as error:
        raise ValueError(error.message) from None


def _present(stored: Any) -> Any:
    _require(stored is not None, "it is missing")
    return stored


def _require(condition: bool, why_not: str) -> None:
    if not condition:
        raise Corrupt("store_damaged", why_not)
