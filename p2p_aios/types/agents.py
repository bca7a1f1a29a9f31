"""The registry of agents (paper §5.5), and the deposits from which their calls are paid."""

from collections.abc import Iterable
from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.event import Event, Payment
from p2p_aios.types.governance import DAY_BLOCKS
from p2p_aios.types.learning import ModelName, ModelNumber
from p2p_aios.types.proposals import ChannelName
from p2p_aios.units import Address, Amount, Hash, Height, PublicKey, Signature

AgentNumber = Annotated[int, Range(1, 2**53 - 1)]
"""Place of an agent among all of the chain, from 1."""
Endpoint = Annotated[str, Size(1, 256)]
"""URL of a hub."""
PERIOD_BLOCKS_MIN: Final = 20
_Period = Annotated[int, Range(PERIOD_BLOCKS_MIN, 365 * DAY_BLOCKS)]


@dataclass(frozen=True, slots=True)
class AgentParameters:
    lease_blocks: _Period = 1200
    """An agent that does not renew its entry for so long is dead."""
    dispute_blocks: _Period = DAY_BLOCKS
    """A bond or a deposit leaves so long after its owner has asked for it."""


class AgentKind(IntEnum):
    LANGUAGE = 1
    DECISION = 2
    RECOMMENDATION = 3


@dataclass(frozen=True, slots=True)
class AgentListing:
    """The part of an entry that can change. No rule checks it."""

    endpoint: Endpoint
    kind: AgentKind
    schema: Hash
    """Of the JSON Schemas of its inputs and outputs, which follow from the model's features."""


@dataclass(frozen=True, slots=True)
class AgentModel:
    """A model that the owner of an agent brings. Only for a bond must its blobs be public."""

    id: Hash
    """By which receipts name it."""
    spec: EngineSpec
    """As for a batch of predictions. Its settings have the ceiling of an answer."""


@dataclass(frozen=True, slots=True)
class RegisterAgent(Action, tag=144, since=2):
    """Its model, price and bond never change. The sender signs its receipts."""

    name: ModelName
    model: ModelNumber | None
    channel: ChannelName | None
    """In place of a model: the agent follows what the DAO promotes there."""
    price: Amount
    """Of one call."""
    bond: Amount
    """One false answer loses it."""
    public_key: PublicKey
    """Of the sender."""
    listing: AgentListing
    brought: Annotated[AgentModel | None, Since(5)] = None
    """In place of a model of the chain. Its bond counts once the committee has loaded it."""


@dataclass(frozen=True, slots=True)
class RenewAgent(Action, tag=145, since=2):
    agent: AgentNumber
    listing: AgentListing


@dataclass(frozen=True, slots=True)
class RetireAgent(Action, tag=146, since=2):
    """End an agent. Its answers can still be disputed for `dispute_blocks`."""

    agent: AgentNumber


@dataclass(frozen=True, slots=True)
class WithdrawAgentBond(Action, tag=147, since=2):
    agent: AgentNumber


@dataclass(frozen=True, slots=True)
class FundDeposit(Action, tag=148, since=2):
    """Lock coins for the calls of one agent. A deposit that was closing is open again."""

    agent: AgentNumber
    amount: Amount


@dataclass(frozen=True, slots=True)
class CloseDeposit(Action, tag=149, since=2):
    """The agent can still collect its vouchers for `dispute_blocks`."""

    agent: AgentNumber


@dataclass(frozen=True, slots=True)
class WithdrawDeposit(Action, tag=150, since=2):
    agent: AgentNumber


@dataclass(frozen=True, slots=True)
class Voucher:
    """A payer owes an agent this much, for all calls so far. So only the newest one counts."""

    agent: AgentNumber
    total: Amount
    payer: PublicKey
    signature: Signature


def voucher_digest(chain_id: Hash, agent: int, total: int) -> Hash:
    payload = schema.encode_as(tuple[AgentNumber, Amount], (agent, total))
    return signing_digest("voucher", chain_id, payload)


@dataclass(frozen=True, slots=True)
class CollectVoucher(Action, tag=151, since=2):
    """Pay the owner of the agent what the voucher adds to those collected before."""

    voucher: Voucher


@dataclass(frozen=True, slots=True)
class AgentRegistered(Event, tag=144, since=2):
    agent: AgentNumber
    owner: Address
    name: ModelName
    bond: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.owner, -self.bond),) if self.bond else ()


@dataclass(frozen=True, slots=True)
class AgentRetired(Event, tag=145, since=2):
    agent: AgentNumber
    owner: Address
    free: Height
    """The last block in which its answers can be disputed."""


@dataclass(frozen=True, slots=True)
class AgentBondWithdrawn(Event, tag=146, since=2):
    agent: AgentNumber
    owner: Address
    bond: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.owner, self.bond),)


@dataclass(frozen=True, slots=True)
class DepositFunded(Event, tag=147, since=2):
    agent: AgentNumber
    payer: Address
    amount: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.payer, -self.amount),)


@dataclass(frozen=True, slots=True)
class DepositWithdrawn(Event, tag=148, since=2):
    agent: AgentNumber
    payer: Address
    amount: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.payer, self.amount),)


@dataclass(frozen=True, slots=True)
class VoucherCollected(Event, tag=149, since=2):
    agent: AgentNumber
    payer: Address
    owner: Address
    amount: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.owner, self.amount),)
