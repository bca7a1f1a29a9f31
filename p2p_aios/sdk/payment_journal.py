"""The write-ahead log of `aios tx batch`: a transaction is on disk before a node gets it.

The file has a line of JSON for each entry. The first is the digest of the transfers. The others are
`[number of the transfer, transaction, height]`, and the last entry of a transfer counts. Without a
height its result is not known, and without a transaction it is certain not to be paid.
"""

import json
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final

from p2p_aios.codec import cbor, schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.system.files import sync_folder, try_lock
from p2p_aios.system.refusal import attempting
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import TRANSACTION_BYTES_MAX, Transaction

UNFINISHED: Final = ".open"
FINISHED: Final = ".paid"
"""Suffixes of the journal of a batch without a name, until all is paid and afterwards."""


class BatchJournal:
    """Transfers are numbered from 0. Methods raise Unavailable(`file_unwritable`)."""

    def __init__(self, path: Path, file: BinaryIO) -> None:
        self.path, self._file = path, file
        self.undecided: dict[int, bytes] = {}
        self.paid: dict[int, tuple[bytes, int]] = {}
        """The transaction, and the height of its block."""

    def note(self, number: int, raw: bytes = b"", height: int = 0) -> None:
        self._append([number, raw.hex(), height])
        self._apply(number, raw, height)

    def find_sent_by_others(self) -> dict[Transfer, Path]:
        """What the account's other batches have paid, or may have, and the journal that says so.

        Raises Corrupt(`batch_journal_damaged`), Unavailable(`file_unreadable`).
        """
        others = sorted(set(self.path.parent.glob("[0-9a-f]*")) - {self.path})
        return {transfer: path for path in others for transfer in _read_sent(path)}

    def _apply(self, number: int, raw: bytes, height: int) -> None:
        self.undecided.pop(number, None)
        if height:
            self.paid[number] = raw, height
        elif raw:
            self.undecided[number] = raw

    def _append(self, entry: object) -> None:
        """It takes the place of an entry that a crash or a full disk has cut off."""
        line, done = json.dumps(entry).encode() + b"\n", 0
        with attempting("file_unwritable", f"write {self.path}"):
            self._file.truncate(self._end)
            while done < len(line):
                done += self._file.write(line[done:])
            os.fsync(self._file.fileno())
        self._end += len(line)

    def _load(self, digest: str, count: int) -> None:
        self._file.seek(0)
        lines = self._file.read().split(b"\n")[:-1]
        self._end: int = sum(len(line) + 1 for line in lines)
        if not lines:
            self._append(digest)
            return
        with _decoding(self.path):
            recorded = json.loads(lines[0])
        if recorded != digest:
            raise Invalid(
                "batch_differs",
                f"{self.path} records other transfers for this batch; nothing was sent",
            )
        with _decoding(self.path):
            for number, raw, height in map(json.loads, lines[1:]):
                self._apply(range(count).index(number), bytes.fromhex(raw), int(height))


@contextmanager
def open_journal(
    folder: Path, transfers: Sequence[Transfer], name: str | None
) -> Iterator[BatchJournal]:
    """The journal of a batch, locked. All is paid if the context ends without an error.

    folder: of one account on one chain. A new name takes over an unfinished batch of the same
    transfers that has none. Raises Invalid(`batch_differs`), Corrupt(`batch_journal_damaged`),
    Unavailable: `account_busy`, `file_unwritable`.
    """
    digest = sha256(cbor.encode([[each.recipient, each.amount] for each in transfers])).hex()
    unnamed = folder / (digest[:32] + UNFINISHED)
    path = unnamed if name is None else folder / sha256(os.fsencode(name)).hex()
    with attempting("file_unwritable", f"write {path}"):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        opened = unnamed if unnamed.exists() and not path.exists() else path
        file = opened.open("a+b", buffering=0)
    with file:
        if not try_lock(file.fileno(), opened) or not _is_still_at(file, opened):
            raise Unavailable(
                "account_busy", f"another program is sending this batch; see {opened}"
            )
        journal, is_finished = BatchJournal(path, file), False
        with attempting("file_unwritable", f"write {path}"):
            opened.rename(path)
            journal._load(digest, len(transfers))
            for parent in path.parents[:3]:
                sync_folder(parent)
        try:
            yield journal
            is_finished = True
        finally:
            with attempting("file_unwritable", f"write {path}"):
                if not (journal.paid or journal.undecided):
                    path.unlink()
                elif is_finished and name is None:
                    path.rename(path.with_suffix(FINISHED))
                sync_folder(folder)


def _is_still_at(file: BinaryIO, path: Path) -> bool:
    """False if another program has finished or named the batch since the file was opened."""
    try:
        return os.path.samestat(os.fstat(file.fileno()), path.stat())
    except FileNotFoundError:
        return False


def _read_sent(path: Path) -> list[Transfer]:
    """The transfers of a journal that are paid, or may be."""
    with attempting("file_unreadable", f"read {path}"):
        try:
            entries = path.read_bytes().split(b"\n")[1:-1]
        except FileNotFoundError:  # Its program has just ended.
            return _read_sent(path.with_suffix(FINISHED)) if path.suffix == UNFINISHED else []
    with _decoding(path):
        last = {number: bytes.fromhex(raw) for number, raw, _ in map(json.loads, entries)}
        sent = [
            schema.decode(Transaction, raw, TRANSACTION_BYTES_MAX, RULEBOOK.vocabulary)
            for raw in last.values()
            if raw
        ]
    return [signed.body.action for signed in sent if isinstance(signed.body.action, Transfer)]


@contextmanager
def _decoding(path: Path) -> Iterator[None]:
    try:
        yield
    except ValueError, TypeError, Invalid:
        raise Corrupt(
            "batch_journal_damaged",
            f"{path} is damaged; `aios account history` shows which lines are paid",
        ) from None
