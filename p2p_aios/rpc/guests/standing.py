"""What an account has at stake on the chain, and which work waits for its blobs."""

from dataclasses import dataclass
from functools import partial

from p2p_aios.errors import require
from p2p_aios.ledger.blobs import SeatKey
from p2p_aios.ledger.compute.records import WORKERS
from p2p_aios.ledger.money.accounts import account_of
from p2p_aios.ledger.money.queries import GetAccount
from p2p_aios.ledger.query import NoParameters, query
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.rpc.chain.backend import Backend
from p2p_aios.units import Address, Height


@dataclass(frozen=True, slots=True)
class GuestAccount:
    address: Address
    is_bonded: bool
    """Whether it is a registered worker, or takes part in open work, as an examiner does, or is a
    member of a private network. Such accounts are scarce, so each has limits of its own."""


@dataclass(frozen=True, slots=True)
class OpenSeats:
    accounts: frozenset[Address]
    """All that take part in open work."""
    seats: dict[SeatKey, Address]
    """Seats from which a blob is due, with their holders."""


class Standings:
    """Reads the latest state. The chapters are asked at most once for each block."""

    def __init__(self, backend: Backend, rulebook: Rulebook) -> None:
        self._seats = query("guest.seats", NoParameters, OpenSeats)(partial(_list_seats, rulebook))
        self._backend = backend
        self._known: tuple[Height, OpenSeats] | None = None

    async def find(self, address: Address) -> GuestAccount | None:
        """None for an account that has no bond, and cannot pay for a transaction."""
        guest = await self._backend.read(_find_guest, GetAccount(address))
        if guest is not None and guest.is_bonded:
            return guest
        return (
            GuestAccount(address, True) if address in (await self.open_seats()).accounts else guest
        )

    async def open_seats(self) -> OpenSeats:
        height = await self._backend.height()
        if self._known is None or self._known[0] != height:
            seats = await self._backend.read(self._seats, NoParameters())
            self._known = height, require(seats, "the list of seats is never absent")
        return self._known[1]


@query("guest.find", GetAccount, GuestAccount)
def _find_guest(state: State, params: Params, asked: GetAccount) -> GuestAccount | None:
    is_bonded = state.get(WORKERS, asked.address) is not None
    can_pay = account_of(state, asked.address).balance >= max(1, params.fee_base)
    return GuestAccount(asked.address, is_bonded) if is_bonded or can_pay else None


def _list_seats(rulebook: Rulebook, state: State, _: Params, __: NoParameters) -> OpenSeats:
    chapters = rulebook.rules(state).chapters
    uploaders = [uploader for chapter in chapters for uploader in chapter.uploaders(state)]
    seats = {seat: account for account, seat in uploaders if seat is not None}
    return OpenSeats(frozenset(account for account, _ in uploaders), seats)
