"""Contracts (paper §4, rule 2): programs in WebAssembly that the chain stores and runs."""

from collections.abc import Iterable
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.event import Code, Event
from p2p_aios.units import Address, Amount, Hash

CODE_BYTES_MAX: Final = 32 * 1024
DATA_BYTES_MAX: Final = 4096
"""Of arguments, a result, the data of an event, and a stored value."""
KEY_BYTES_MAX: Final = 64
MESSAGE_BYTES_MAX: Final = 200
GAS_PER_BYTE: Final = 400
"""So much gas weighs as much as a byte of a transaction, and costs the same fee."""
GAS_MAX: Final = 20_000_000
LOAD_BYTES_MAX: Final = 384 * 1024
"""The most that the preloads of a transaction weigh together."""
PRELOADS_MAX: Final = 8
CALL_DEPTH_MAX: Final = 8
POLICIES_MAX: Final = 4
POLICY_GAS: Final = 4_000_000
"""What clients give each policy, unless the user says otherwise."""
INIT: Final = "init"
"""The method that runs once, when a contract is deployed."""
ALLOW_TASK: Final = "allow_task"
ALLOW_MODEL: Final = "allow_model"
"""A policy is a contract with one of these two methods, or both. They refuse by failing."""

Gas = Annotated[int, Range(0, GAS_MAX)]
Wasm = Annotated[bytes, Size(1, CODE_BYTES_MAX)]
CallData = Annotated[bytes, Size(0, DATA_BYTES_MAX)]
MethodName = Annotated[str, Size(1, 64)]

CAUSES: Final = {
    "contract_refused": "the contract has refused",
    "out_of_gas": "the gas was used up",
    "stack_exhausted": "its functions have called each other too deeply",
    "memory_out_of_bounds": "it has used an address outside its memory",
    "division_undefined": "it has divided by zero, or the smallest integer by -1",
    "indirect_call_wrong": "it has called a pointer that leads to no function of this type",
    "unreachable_reached": "it has reached the instruction `unreachable`",
    "host_argument_wrong": "it has given the host too many bytes, or a wrong name",
    "funds_insufficient": "the sender or the contract does not have the coins that it sends",
    "unknown_contract": "there is no contract at this address",
    "method_missing": "the contract has no such method",
    "reentrancy": "this contract is already running, and cannot be called again",
    "calls_too_deep": f"more than {CALL_DEPTH_MAX} contracts would run at the same time",
    "value_unread": "the method takes no coins",
    "read_only": "a policy cannot change anything while it decides",
}
"""Why a call can fail: the codes of receipts, and what they mean."""


@dataclass(frozen=True, slots=True)
class Preload:
    """Pays for compiling some code, in place of gas.

    The fee includes its weight. But a block counts equal preloads only once, so that many calls of
    a contract fit into it.
    """

    code: Hash
    weight: Annotated[int, Range(1, LOAD_BYTES_MAX)]


Preloads = Annotated[tuple[Preload, ...], Size(0, PRELOADS_MAX)]


@dataclass(frozen=True, slots=True)
class Policies:
    """Contracts that must agree."""

    contracts: Annotated[tuple[Address, ...], Size(1, POLICIES_MAX)]
    gas: Gas
    """For all of them together."""
    preloads: Preloads


@dataclass(frozen=True, slots=True)
class DeployContract(Action, tag=120, since=2):
    """Make a contract, and call its method `init` if it has one. Its code never changes."""

    code: Wasm
    arguments: CallData
    value: Amount
    """Coins for the contract."""
    gas: Gas
    """The fee pays for all of it, also if less is used."""
    preloads: Preloads


@dataclass(frozen=True, slots=True)
class CallContract(Action, tag=121, since=2):
    """Call a method. If it fails, or a contract that it calls, nothing of it takes effect."""

    contract: Address
    method: MethodName
    arguments: CallData
    value: Amount
    gas: Gas
    preloads: Preloads


@dataclass(frozen=True, slots=True)
class ContractDeployed(Event, tag=120, since=2):
    contract: Address
    deployer: Address
    code: Hash
    gas_used: Gas


@dataclass(frozen=True, slots=True)
class ContractReturned(Event, tag=121, since=2):
    """The last event of a successful call."""

    contract: Address
    method: MethodName
    output: CallData
    gas_used: Gas


@dataclass(frozen=True, slots=True)
class ContractEmitted(Event, tag=122, since=2):
    contract: Address
    name: MethodName
    data: CallData


@dataclass(frozen=True, slots=True)
class ContractFrame:
    contract: Address
    method: MethodName


@dataclass(frozen=True, slots=True)
class ContractFailed(Event, tag=123, since=2):
    """The only event in the receipt of a transaction in which a contract has failed."""

    calls: Annotated[tuple[ContractFrame, ...], Size(1, CALL_DEPTH_MAX + 1)]
    """From the outermost call to the one that has failed."""
    cause: Code
    """One of `CAUSES`."""
    message: Annotated[str, Size(0, MESSAGE_BYTES_MAX)]
    """The contract's own words, if it has refused. Nobody checks them."""


def weight_of_gas(gas: int) -> int:
    """In bytes, rounded up."""
    return -(-gas // GAS_PER_BYTE)


def weigh_preloads(preloads: Iterable[Preload]) -> int:
    return sum(preload.weight for preload in preloads) if preloads else 0


def contract_address(transaction: Hash) -> Address:
    """The address of the contract that a transaction deploys. Nobody has a key for it."""
    return Address(sha256(b"aios/contract/v1" + transaction)[:20])
