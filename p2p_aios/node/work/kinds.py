"""What a kind of duty is: how its duties are found in the state, done and shown.

A duty is work that follows from the finalized state: train for a round, attest it, run a job. To
add a kind, write its duty and its `DutyKind`, and give the node a tuple of kinds with it (the usual
ones are `node.program.WORK`):

    @dataclass(frozen=True, slots=True)
    class GreetDuty:
        guest: Address
        worker: ClassVar[None] = None

    def find(seen: Seen[Guest]) -> Iterable[GreetDuty]:
        return () if seen.record.is_greeted else (GreetDuty(seen.record.address),)

    async def perform(tools: Tools, duty: GreetDuty) -> Hash:
        return await tools.transactions.submit_own(tools.key, Greet(duty.guest))

    GREET = DutyKind(GreetDuty, "greet", GUESTS_HERE, find, perform)
"""

from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, fields
from typing import Any, Final, Protocol

from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import require
from p2p_aios.ledger.state import StateReader
from p2p_aios.ledger.table import Table
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.peers.blobs import BlobService
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.node.transit.service import TransitService
from p2p_aios.node.work.calculator import Calculator
from p2p_aios.node.work.contributors import Contributors
from p2p_aios.node.work.fair_queue import FairSlots
from p2p_aios.node.work.gateway import Gateway
from p2p_aios.types.audit import ReportOutput
from p2p_aios.types.compute import JobId
from p2p_aios.types.learning import Round, RoundResult, TaskId
from p2p_aios.types.pretrained import NONE_ALLOWED, AllowedBases
from p2p_aios.units import Address, Hash

RESULTS_MAX: Final = 1024
"""Number of results to keep. A lost one is calculated again."""


class SealedResults[Subject, Result]:
    """Results by what they are about, in memory."""

    def __init__(self) -> None:
        self._results: OrderedDict[Subject, Result] = OrderedDict()

    def keep(self, subject: Subject, result: Result) -> None:
        self._results[subject] = result
        if len(self._results) > RESULTS_MAX:
            self._results.popitem(last=False)

    def find(self, subject: Subject) -> Result | None:
        return self._results.get(subject)


def seal_salt(key: KeyPair, chain_id: Hash, subject: bytes) -> Hash:
    """The salt of a seal. Only this validator can know it, and it is the same after a restart."""
    return signing_digest("seal-salt", chain_id, key.secret + subject)


class Duty(Protocol):
    """A frozen dataclass. Two equal duties are the same piece of work."""

    @property
    def worker(self) -> Address | None:
        """The contributor who must act; None where the validator itself must."""
        ...


@dataclass(frozen=True, slots=True, eq=False)
class Source[R]:
    """Records of the state that may ask for work. Kinds that look at one table share its source."""

    table: Table[R]
    list_open: Callable[[StateReader], Iterable[tuple[bytes, R]]]
    """All records that may ask for work now, by key. Read when the node starts; after that, only
    records that blocks write are looked at."""
    is_own_only: bool = False
    """Whether only the record whose key is this validator's address can ask for work."""


@dataclass(frozen=True, slots=True)
class Seen[R]:
    """A record that may ask for work."""

    record: R
    key: bytes
    """The key of the record, without the prefix of its table."""
    state: StateReader
    validator: Address
    """Whose node this is."""


@dataclass(frozen=True, slots=True)
class Tools:
    """What duties are done with."""

    key: KeyPair
    """Of the validator."""
    chain: Chain
    transactions: TransactionPool
    blobs: BlobService
    contributors: Contributors
    slots: FairSlots
    """For computations on the node's own machine that others ordered."""
    gateway: Gateway
    """The one with Ray, which reaches the contributors."""
    calculator: Calculator
    """For what the validator calculates itself, with or without Ray."""
    results: SealedResults[tuple[TaskId, Round], RoundResult]
    reports: SealedResults[JobId, ReportOutput]
    findings: SealedResults[Hash, object]
    """Of juries, by the id of their case."""
    modules: tuple[str, ...]
    """PyTorch modules that the operator allows."""
    bases: AllowedBases = NONE_ALLOWED
    _transit: TransitService | None = None

    @property
    def transit(self) -> TransitService:
        """For the encrypted blobs of confidential parts."""
        return require(self._transit, "tools for confidential parts are made with `transit`")


def make_tools(
    key: KeyPair,
    chain: Chain,
    transactions: TransactionPool,
    blobs: BlobService,
    gateway: Gateway | None,
    modules: tuple[str, ...] = (),
    calculator: Calculator | None = None,
    bases: AllowedBases = NONE_ALLOWED,
    transit: TransitService | None = None,
) -> Tools:
    """`gateway`: None for a node without Ray. `calculator`: by default, it uses only `gateway`."""
    gateway = gateway or Gateway(None)
    contributors = Contributors(chain, transactions, blobs, gateway)
    return Tools(
        key,
        chain,
        transactions,
        blobs,
        contributors,
        FairSlots(further=gateway.further_places),
        gateway,
        calculator or Calculator(gateway, Gateway(None)),
        SealedResults(),
        SealedResults(),
        SealedResults(),
        modules,
        bases,
        transit,
    )


@dataclass(frozen=True, slots=True, eq=False)
class DutyKind[D: Duty, R]:
    """One kind of duty."""

    duty: type[D]
    name: str
    """For log, metrics and status."""
    source: Source[R]
    find: Callable[[Seen[R]], Iterable[D]]
    """What a record asks of the validator, and of contributors, whoever their home is. It may
    depend only on the record and on what stays the same until the record changes."""
    perform: Callable[[Tools, D], Awaitable[Hash | None]]
    """Does one duty; the id of the transaction that will show it on the chain, if there is one.
    Raises Invalid or Unavailable: then it is tried again later, as long as it is due."""
    needs_gateway: bool = True
    """Whether only a node with Ray can do it. `Tools.calculator` does not need that."""
    rest_s_max: float = 4.0
    """Longest pause after a failure."""


Kinds = tuple[DutyKind[Any, Any], ...]


def describe(kind: DutyKind[Any, Any], duty: Any) -> str:
    """For the log: the kind's name and the duty's fields."""
    values = ((field.name, getattr(duty, field.name)) for field in fields(duty))
    return " ".join((kind.name, *(f"{name}={_short(value)}" for name, value in values)))


def _short(value: object) -> str:
    if not isinstance(value, bytes):
        return str(value)
    return format_address(Address(value)) if len(value) == 20 else value.hex()[:16]
