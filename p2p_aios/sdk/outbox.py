"""Transactions that an account has sent and that may not be final yet, by nonce.

A node forgets waiting transactions when it restarts, and another node may not have them yet. Such a
node says that a nonce is free, although it is already used. A sender that takes this nonce would
replace its own earlier payment. So a sender first submits the missing transactions again.

Programs on one machine that use the same folder share their sent transactions, and take turns.
"""

import fcntl
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import IO, Final

import trio

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.transaction import Transaction, TransactionBatch
from p2p_aios.units import Address, Hash

SENT_MAX: Final = 128
"""Largest number of transactions that are kept per account. A node accepts 64 that are not
final."""
TURN_S_MAX: Final = 30.0
"""Longest wait for another program that sends from the same account."""
POLL_S: Final = 0.01

Sent = dict[int, bytes]
"""Encoded transactions by nonce."""


class Outbox:
    """The outbox of one account on one chain, in memory or in a file that programs share."""

    def __init__(self, file: Path | None = None) -> None:
        self._file = file
        self._sent: Sent = {}
        self._turn = trio.Lock()

    @asynccontextmanager
    async def open(self) -> AsyncIterator[Sent]:
        """While the context is open, nobody else can send. Changes to the transactions are stored.

        Raises Unavailable(`account_busy`).
        """
        async with self._turn:
            lock = None if self._file is None else await _lock(self._file)
            try:
                if lock is not None:
                    self._sent = _read(lock)
                yield self._sent
            finally:
                _trim(self._sent)
                if lock is not None:
                    _write(lock, self._sent)
                    lock.close()


def outbox_file(folder: Path, chain_id: Hash, account: Address) -> Path:
    """The file for the account's transactions in a shared folder."""
    return folder / f"{format_address(account)}-{chain_id.hex()[:16]}"


async def _lock(file: Path) -> IO[bytes] | None:
    """Open and lock the file. Returns None if it cannot be used.

    Then the programs do not know about each other, and the node refuses a nonce that two of them
    use.
    """
    try:
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        lock = os.fdopen(os.open(file, os.O_RDWR | os.O_CREAT, 0o600), "r+b")
    except OSError:
        return None
    deadline = trio.current_time() + TURN_S_MAX
    while True:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return lock
        except BlockingIOError:
            if trio.current_time() >= deadline:
                lock.close()
                raise Unavailable(
                    "account_busy", f"another program is sending from this account; see {file}"
                ) from None
            await trio.sleep(POLL_S)
        except OSError:
            lock.close()
            return None


def _read(lock: IO[bytes]) -> Sent:
    """Empty if the file is damaged, for example by a crash while it was written."""
    try:
        raws = schema.decode_as(TransactionBatch, lock.read())
        return {schema.decode(Transaction, raw).body.nonce: raw for raw in raws}
    except Invalid, OSError:
        return {}


def _write(lock: IO[bytes], sent: Sent) -> None:
    try:
        lock.seek(0)
        if sent:
            lock.write(schema.encode_as(TransactionBatch, tuple(sent.values())))
        lock.truncate()
        lock.flush()
    except OSError:
        return


def _trim(sent: Sent) -> None:
    for nonce in sorted(sent)[:-SENT_MAX]:
        del sent[nonce]
