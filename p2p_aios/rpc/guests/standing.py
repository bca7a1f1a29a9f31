"""What an account has at stake on the chain, and which rounds wait for its blobs."""

from dataclasses import dataclass
from typing import Final

from p2p_aios.errors import require
from p2p_aios.ledger.compute.records import WORKERS
from p2p_aios.ledger.learning.records import ROUNDS, TASK_INDEX, TASKS, RoundPhase, round_key
from p2p_aios.ledger.money.accounts import account_of
from p2p_aios.ledger.money.queries import GetAccount
from p2p_aios.ledger.query import NoParameters, query
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.rpc.chain.backend import Backend
from p2p_aios.units import Address, Height

_UPLOADING: Final = (RoundPhase.COMMIT, RoundPhase.REVEAL, RoundPhase.INSPECT)
SeatKey = tuple[bytes, bytes]
"""The key of a round, and the worker or the offer of test rows that has a seat in it."""


@dataclass(frozen=True, slots=True)
class GuestAccount:
    address: Address
    is_bonded: bool
    """Whether it is a registered worker, or an examiner of an open task."""


@dataclass(frozen=True, slots=True)
class OpenSeats:
    examiners: frozenset[Address]
    """Of all open tasks."""
    seats: dict[SeatKey, Address]
    """Seats in rounds that still accept blobs, with their holders."""


class Standings:
    """Reads the latest state. Open tasks are read at most once for each block."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._known: tuple[Height, OpenSeats] | None = None

    async def find(self, address: Address) -> GuestAccount | None:
        """None for an account that has no bond, and cannot pay for a transaction."""
        guest = await self._backend.read(_find_guest, GetAccount(address))
        if guest is not None and guest.is_bonded:
            return guest
        return (
            GuestAccount(address, True) if address in (await self.open_seats()).examiners else guest
        )

    async def open_seats(self) -> OpenSeats:
        height = await self._backend.height()
        if self._known is None or self._known[0] != height:
            seats = await self._backend.read(_list_seats, NoParameters())
            self._known = height, require(seats, "every state has an index of tasks")
        return self._known[1]


@query("guest.find", GetAccount, GuestAccount)
def _find_guest(state: State, params: Params, asked: GetAccount) -> GuestAccount | None:
    is_bonded = state.get(WORKERS, asked.address) is not None
    can_pay = account_of(state, asked.address).balance >= max(1, params.fee_base)
    return GuestAccount(asked.address, is_bonded) if is_bonded or can_pay else None


@query("guest.seats", NoParameters, OpenSeats)
def _list_seats(state: State, _: Params, __: NoParameters) -> OpenSeats:
    examiners: set[Address] = set()
    seats: dict[SeatKey, Address] = {}
    for due in state.require(TASK_INDEX).open:
        task = state.require(TASKS, due.id)
        examiners.update(share.owner for share in task.rows)
        key = round_key(task.id, task.round)
        round = state.get(ROUNDS, key)
        if round is not None and round.phase in _UPLOADING:
            seats |= {(key, seat.worker): seat.worker for seat in round.seats}
            seats |= {(key, seat.offer): seat.owner for seat in round.rows}
    return OpenSeats(frozenset(examiners), seats)
