"""The records of contracts, of their code, and of what they store."""

from dataclasses import field
from typing import Annotated, Final

from p2p_aios.codec.limits import Range
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Trait
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Count, table
from p2p_aios.types.contracts import CallData, Wasm
from p2p_aios.units import Address, Hash, Height

NAME: Final = "contracts"

ContractNumber = Annotated[int, Range(1, 2**64 - 1)]
"""Place of a contract among all of the chain, from 1."""


@dataclass(frozen=True, slots=True)
class ContractRecord:
    """The coins of a contract are in the account with its address."""

    address: Address
    number: ContractNumber
    deployer: Address
    height: Height
    code: Hash
    """The sha256 of its module."""
    load_gas: Count
    """What it costs to compile the code, by the prices at its deployment."""


@dataclass(frozen=True, slots=True)
class ContractCode:
    wasm: Wasm = field(repr=False)


@dataclass(frozen=True, slots=True)
class ContractValue:
    value: CallData


@dataclass(frozen=True, slots=True)
class ContractPointer:
    address: Address


CONTRACTS: Final = table(b"\x44", ContractRecord, remembered=256)
"""By address."""
CONTRACT_CODES: Final = table(b"\x45", ContractCode)
"""By sha256."""
CONTRACT_VALUES: Final = table(b"\x46", ContractValue)
"""By `value_key`."""
CONTRACT_NUMBERS: Final = table(b"\x47", ContractPointer)
"""By `number_key`. The empty key has the newest contract."""


def value_key(contract: Address, key: bytes) -> bytes:
    """Hashed, because proofs can have keys of at most 64 bytes."""
    return contract + sha256(key)


def count_contracts(state: State) -> int:
    newest = state.get(CONTRACT_NUMBERS)
    return 0 if newest is None else state.require(CONTRACTS, newest.address).number


def no_contract() -> Invalid:
    return Invalid(
        "unknown_contract", "no contract at this address in the final state", Trait.ABSENT
    )
