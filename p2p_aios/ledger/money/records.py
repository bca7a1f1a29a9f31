"""The records of accounts and of the supply."""

from typing import Annotated, Any, Final

from p2p_aios.codec import cbor
from p2p_aios.codec.limits import Range, Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.table import Count, Table, table
from p2p_aios.units import Amount

SUPPLY_PER_SATOSHI: Final = 1000
"""Eq. (10): 1000 AIOS for each dormant bitcoin. Both have units of 10^-8."""


@dataclass(frozen=True, slots=True)
class Account:
    balance: Amount
    nonce: Count
    """Number of included transactions of this account."""


@dataclass(frozen=True, slots=True)
class Held:
    """The total amount in the records of one table."""

    table: Annotated[bytes, Size.exactly(1)]
    """Prefix of the table."""
    amount: Amount


@dataclass(frozen=True, slots=True)
class Supply:
    """Where all units are: in the records of some tables, or in one of the pools below."""

    dormant_sat: Annotated[int, Range(0, 21 * 10**14)]
    reserve: Amount
    """Units that are not in circulation yet."""
    burn_debt: Amount
    """Units that still have to be burned, because the reserve was too small."""
    held: Annotated[tuple[Held, ...], Size(0, 256)]
    """Balances, escrows and bonds, ascending by table. Each block updates them from its writes."""
    accrued: Amount
    """Block rewards of the current epoch that are not paid out yet."""
    fees: Amount
    """Fees of the current epoch."""
    treasury: Amount
    reward: Amount
    """R: the units that each block of this era moves from the reserve to `accrued`."""

    @property
    def target(self) -> int:
        """S = 1000 × DormantBTC, eq. (10)."""
        return SUPPLY_PER_SATOSHI * self.dormant_sat

    @property
    def circulating(self) -> int:
        """All units outside the reserve."""
        held = sum(each.amount for each in self.held)
        return held + self.accrued + self.fees + self.treasury

    def held_by(self, *tables: Table[Any]) -> int:
        """Total amount in the records of these tables."""
        prefixes = {table.prefix for table in tables}
        return sum(each.amount for each in self.held if each.table in prefixes)

    def held_outside(self, *tables: Table[Any]) -> int:
        """Total amount in the records of all other tables."""
        return sum(each.amount for each in self.held) - self.held_by(*tables)

    def is_balanced(self) -> bool:
        """Circulating + reserve − burn_debt = 1000 × dormant_sat."""
        return self.circulating + self.reserve - self.burn_debt == self.target


SUPPLY: Final = table(b"\x01", Supply, remembered=4)


def _balance_in(encoded: bytes) -> int:
    """The balance is the first field, so it begins after the head of the array."""
    return cbor.read_count(encoded, 1)[0]


ACCOUNTS: Final = table(
    b"\x02", Account, holds=lambda account: account.balance, holds_encoded=_balance_in
)
"""By address."""


def with_more(encoded: bytes, amount: int) -> bytes:
    """An encoded account whose balance has grown. The rest of the record stays as it is."""
    balance, end = cbor.read_count(encoded, 1)
    return encoded[:1] + cbor.encode_count(balance + amount) + encoded[end:]


def account_key(address: bytes) -> bytes:
    """Full state key of an account. A light client requests a proof for this key."""
    return ACCOUNTS.prefix + address
