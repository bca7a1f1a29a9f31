"""Limits the blobs that guests upload: the bytes of each account, and their share of the store.

Anybody can divide coins among many accounts, and keep a blob in the store by reading it. So rates
alone would not protect the disk. The node also looks how much of its store is needed, whoever has
filled it. Accounts without a bond are the first to be refused, and seats in rounds the last. The
last quarter is never given to guests.
"""

from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

import trio

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger.blobs import SeatKey
from p2p_aios.rpc.chain.backend import Backend
from p2p_aios.rpc.client_limits import Rates
from p2p_aios.rpc.config import RpcLimits
from p2p_aios.rpc.guests.standing import GuestAccount, Standings
from p2p_aios.types.retention import HOUR_S, UPLOAD_BYTES_MIN, Retention, UploadAllowance
from p2p_aios.types.transit import TransitSender
from p2p_aios.units import Address

ACCOUNT_QUARTERS: Final = 1
"""An account may upload while the needed blobs fill at most so many quarters of the store."""
BONDED_QUARTERS: Final = 2
SEAT_QUARTERS: Final = 3


class UploadQuotas:
    def __init__(self, backend: Backend, standings: Standings, limits: RpcLimits) -> None:
        self._backend = backend
        self._standings = standings
        self._hourly = {False: limits.account_bytes_per_hour, True: limits.worker_bytes_per_hour}
        self._rates = {
            is_bonded: Rates(max(1, size) / HOUR_S, size)
            for is_bonded, size in self._hourly.items()
        }
        self._blob_bytes_max = limits.blob_bytes_max
        self._seats: dict[SeatKey, Address] = {}
        self._used: set[SeatKey] = set()
        """Open seats that have had their blob."""
        self._arriving = 0
        """Bytes of the uploads that run now."""

    def allow(
        self, store: Retention, guest: GuestAccount | None, *, is_operator: bool
    ) -> UploadAllowance:
        """Say what a caller may upload now, apart from the blobs of its seats."""
        if is_operator:
            return UploadAllowance(self._blob_bytes_max, store.quota_bytes)
        is_bonded = guest is not None and guest.is_bonded
        room = store.quota_bytes * (BONDED_QUARTERS if is_bonded else ACCOUNT_QUARTERS) // 4
        left = hourly = self._hourly[is_bonded]
        if guest is not None:
            left = int(self._rates[is_bonded].left(guest.address.hex(), trio.current_time()))
        return UploadAllowance(self._blob_bytes_max, room, hourly, left)

    def transit_sender(self, guest: GuestAccount) -> TransitSender:
        """Say what a guest may hold of encrypted blobs: as much as it may upload in an hour."""
        return TransitSender(guest.address, self._hourly[guest.is_bonded])

    @asynccontextmanager
    async def reserve(self, guest: GuestAccount, size: int) -> AsyncIterator[None]:
        """The context of one upload. If it fails, it does not count.

        Beyond its quota, an account may upload one blob for each of its seats and parts.

        Raises Unavailable: `upload_quota_used`, `storage_full`.
        """
        store = await self._backend.retention(())
        seats = (await self._standings.open_seats()).seats
        self._follow_seats(seats)
        needed = store.needed_bytes + self._arriving + size
        quarters = -(-4 * needed // store.quota_bytes)
        try:
            give_back = self._take(guest, max(size, UPLOAD_BYTES_MIN), quarters)
        except Unavailable:
            own = (key for key, holder in seats.items() if holder == guest.address)
            seat = next((key for key in own if key not in self._used), None)
            if seat is None or quarters > SEAT_QUARTERS:
                raise
            self._used.add(seat)
            give_back = partial(self._used.discard, seat)
        self._arriving += size
        try:
            yield
        except BaseException:
            give_back()
            raise
        finally:
            self._arriving -= size

    def _follow_seats(self, seats: dict[SeatKey, Address]) -> None:
        """An upload does not say for which seat it is. So a seat that closes without one takes
        over a blob that was counted for another seat of its holder."""
        closed = self._seats.keys() - seats.keys()
        spare = Counter(self._seats[seat] for seat in closed - self._used)
        self._used -= closed
        self._seats = seats
        for seat in list(self._used):
            if spare[seats[seat]]:
                spare[seats[seat]] -= 1
                self._used.remove(seat)

    def _take(self, guest: GuestAccount, size: int, quarters: int) -> Callable[[], object]:
        """Take bytes from the quota of an account. Returns what gives them back."""
        if quarters > (BONDED_QUARTERS if guest.is_bonded else ACCOUNT_QUARTERS):
            raise Unavailable(
                "storage_full",
                "this node has no room left for the blobs of accounts that sign in; try later or "
                "at another node, or ask its operator to raise store.blob_quota_bytes",
                Trait.ELSEWHERE,
            )
        rates, name = self._rates[guest.is_bonded], guest.address.hex()
        if rates.owe(name, size, trio.current_time()) > 0:
            rates.owe(name, -size, trio.current_time())
            raise Unavailable(
                "upload_quota_used",
                f"your account may upload {self._hourly[guest.is_bonded]} bytes in an hour to this "
                f"node, and has no {size} left; try later or at another node",
                Trait.ELSEWHERE,
            )
        return lambda: rates.owe(name, -size, trio.current_time())
