"""The records of agents, deposits and disputes."""

from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.activation.records import read_parameters
from p2p_aios.ledger.governance.records import CHANNELS, channel_key
from p2p_aios.ledger.jury import Jury
from p2p_aios.ledger.schedule import Due
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Count, number_key, table
from p2p_aios.types.agents import AgentNumber, AgentParameters, RegisterAgent
from p2p_aios.types.answers import DisputeId, DisputeStatus, InputRest, ModelQuestion
from p2p_aios.types.learning import ModelNumber
from p2p_aios.units import Address, Amount, Hash, Height

NAME: Final = "agents"
DISPUTES_OPEN_MAX: Final = 64


@dataclass(frozen=True, slots=True)
class AgentRecord:
    number: AgentNumber
    owner: Address
    spec: RegisterAgent
    """With the newest listing."""
    bond: Amount
    """What a false answer would cost it now."""
    registered: Height
    alive_until: Height
    free: Height | None = None
    """If it has retired: the last block in which its answers can be disputed."""
    disputes: Count = 0
    """Number of the open ones."""
    lost: DisputeId | None = None
    """The dispute that has cost it its bond."""
    trial: Annotated[DisputeId | None, Since(5)] = None
    """While validators load the model that it has brought. So long, `bond` is 0."""

    @property
    def locked(self) -> Amount:
        return self.bond if self.trial is None else self.spec.bond

    @property
    def has_ended(self) -> bool:
        return self.free is not None or self.lost is not None


@dataclass(frozen=True, slots=True)
class AgentPointer:
    number: AgentNumber


@dataclass(frozen=True, slots=True)
class Deposit:
    """It stays after a withdrawal, so that no voucher is collected twice."""

    agent: AgentNumber
    payer: Address
    balance: Amount
    collected: Amount
    """The total of the last voucher that was collected."""
    free: Height | None = None
    """If it is closing: the last block before the payer can withdraw it."""


@dataclass(frozen=True, slots=True)
class Dispute:
    id: DisputeId
    agent: AgentNumber
    challenger: Address
    model: ModelNumber | None
    """With which the answer is repeated. None if the agent has named one that it never had."""
    output: Hash
    """As the agent has signed it."""
    status: DisputeStatus
    jury: Jury
    brought: Annotated[Hash | None, Since(5)] = None
    """In place of `model`: the id of the one that the agent has brought."""
    is_trial: Annotated[bool, Since(5)] = False
    """If so, there is no question, and the agent claims only that this model loads."""

    @property
    def is_open(self) -> bool:
        return self.status is DisputeStatus.OPEN


@dataclass(frozen=True, slots=True)
class DisputedQuestion:
    """Apart from its dispute, so that the votes need not write it again."""

    question: ModelQuestion
    rest: Annotated[InputRest, Since(3)] = b""


@dataclass(frozen=True, slots=True)
class ChannelTenure:
    """A channel has had a model. Its own record forgets that after a roll-back."""

    model: ModelNumber


@dataclass(frozen=True, slots=True)
class AgentIndex:
    agents: Count = 0
    open: Annotated[tuple[Due, ...], Size(0, DISPUTES_OPEN_MAX)] = ()


AGENTS: Final = table(b"\x60", AgentRecord, holds=lambda agent: agent.locked)
"""By `number_key`."""
AGENT_NAMES: Final = table(b"\x61", AgentPointer)
"""By `name_key`: the newest agent of an owner with a name."""
DEPOSITS: Final = table(b"\x62", Deposit, holds=lambda deposit: deposit.balance)
"""By `deposit_key`."""
DISPUTES: Final = table(b"\x63", Dispute)
DISPUTED_QUESTIONS: Final = table(b"\x64", DisputedQuestion)
"""Both by id."""
AGENT_INDEX: Final = table(b"\x65", AgentIndex, remembered=4)
TENURES: Final = table(b"\x66", ChannelTenure)
"""By the key of the channel, and the `number_key` of the model."""


def name_key(owner: Address, name: str) -> bytes:
    return sha256(owner + name.encode())


def deposit_key(agent: int, payer: Address) -> bytes:
    return number_key(agent) + payer


def index_of(state: State) -> AgentIndex:
    return state.get(AGENT_INDEX) or AgentIndex()


def parameters_of(state: State) -> AgentParameters:
    return read_parameters(state, NAME, AgentParameters)


def no_agent(number: int) -> Invalid:
    return Invalid("unknown_agent", f"no agent number {number} in the final state")


def require_agent(state: State, number: int) -> AgentRecord:
    """Raises Invalid(`unknown_agent`)."""
    agent = state.get(AGENTS, number_key(number))
    if agent is None:
        raise no_agent(number)
    return agent


def put_agent(state: State, agent: AgentRecord) -> None:
    state.put(AGENTS, number_key(agent.number), agent)


def note_tenure(state: State, key: bytes) -> None:
    """key: of a channel, if there is one."""
    channel = state.get(CHANNELS, key)
    if channel is not None and channel.model is not None:
        state.put(TENURES, key + number_key(channel.model), ChannelTenure(channel.model))


def model_of(state: State, spec: RegisterAgent) -> int | None:
    """The model of the chain with which an agent has to answer now, if there is one."""
    if spec.channel is None:
        return spec.model
    return state.require(CHANNELS, channel_key(spec.channel)).model
