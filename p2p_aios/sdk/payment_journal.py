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

from p2p_aios.codec import cbor
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.system.files import sync_folder, try_lock
from p2p_aios.system.refusal import attempting
from p2p_aios.types.money import Transfer

UNNAMED: Final = ".open"
"""Suffix of the journal of a batch without a name. It exists only until all is paid."""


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

    def others(self) -> list[Path]:
        """The journals of the account's other unfinished batches without a name."""
        return sorted(set(self.path.parent.glob(f"*{UNNAMED}")) - {self.path})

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
        try:
            if json.loads(lines[0]) != digest:
                raise Invalid(
                    "batch_differs",
                    f"{self.path} records other transfers for this batch; nothing was sent",
                )
            for number, raw, height in map(json.loads, lines[1:]):
                self._apply(range(count).index(number), bytes.fromhex(raw), int(height))
        except ValueError, TypeError:
            raise Corrupt(
                "batch_journal_damaged",
                f"{self.path} is damaged; `aios account history` shows which lines are paid",
            ) from None


@contextmanager
def open_journal(
    folder: Path, transfers: Sequence[Transfer], name: str | None
) -> Iterator[BatchJournal]:
    """The journal of a batch, locked. All is paid if the context ends without an error.

    folder: of one account on one chain. Raises Invalid(`batch_differs`),
    Corrupt(`batch_journal_damaged`), Unavailable: `account_busy`, `file_unwritable`.
    """
    digest = sha256(cbor.encode([[each.recipient, each.amount] for each in transfers])).hex()
    path = folder / (digest[:32] + UNNAMED if name is None else sha256(os.fsencode(name)).hex())
    with attempting("file_unwritable", f"write {path}"):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        file = path.open("a+b", buffering=0)
    with file:
        # Without links, another program has finished the batch just now.
        if not try_lock(file.fileno(), path) or not os.fstat(file.fileno()).st_nlink:
            raise Unavailable("account_busy", f"another program is sending this batch; see {path}")
        journal, is_finished = BatchJournal(path, file), False
        with attempting("file_unwritable", f"write {path}"):
            journal._load(digest, len(transfers))
            for parent in path.parents[:3]:
                sync_folder(parent)
        try:
            yield journal
            is_finished = True
        finally:
            if (is_finished and name is None) or not (journal.paid or journal.undecided):
                with attempting("file_unwritable", f"write {path}"):
                    path.unlink()
                    sync_folder(folder)
