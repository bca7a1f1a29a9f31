"""What clients can ask about agents."""

from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.agents.deposits import no_deposit
from p2p_aios.ledger.agents.records import (
    AGENT_NAMES,
    AGENTS,
    DEPOSITS,
    DISPUTES,
    AgentRecord,
    Deposit,
    Dispute,
    deposit_key,
    index_of,
    model_of,
    name_key,
    no_agent,
    require_agent,
)
from p2p_aios.ledger.query import newest_first, query
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import number_key
from p2p_aios.params import Params
from p2p_aios.types.agents import AgentNumber
from p2p_aios.types.answers import DisputeId
from p2p_aios.types.learning import ModelName, ModelNumber
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Address, Height


class AgentStatus(IntEnum):
    ALIVE = 1
    DEAD = 2
    """It has stopped renewing its entry. It can come back."""
    RETIRED = 3
    SLASHED = 4
    """It has lost its bond for a false answer."""


@dataclass(frozen=True, slots=True)
class AgentView:
    record: AgentRecord
    status: AgentStatus
    model: ModelNumber | None
    """With which it has to answer. Null while its channel has none, or if it brings its own."""
    height: Height
    """Of the state that was read."""


AgentViews = Annotated[tuple[AgentView, ...], Size(0, PAGE_MAX)]


@dataclass(frozen=True, slots=True)
class GetAgent:
    number: AgentNumber


@dataclass(frozen=True, slots=True)
class FindAgent:
    owner: Address
    name: ModelName


@dataclass(frozen=True, slots=True)
class ListAgents:
    before: AgentNumber | None = None
    """Last number of the previous page."""
    limit: Annotated[int, Range(1, PAGE_MAX)] = PAGE_MAX


@dataclass(frozen=True, slots=True)
class GetDeposit:
    agent: AgentNumber
    payer: Address


@dataclass(frozen=True, slots=True)
class GetDispute:
    id: DisputeId


def _no_name(_: FindAgent) -> Invalid:
    return Invalid("unknown_agent", "no agent of this account with this name")


def _no_dispute(_: GetDispute) -> Invalid:
    return Invalid("unknown_dispute", "no dispute with this id in the final state")


@query("agent.get", GetAgent, AgentView, absent=lambda asked: no_agent(asked.number))
def get_agent(state: State, _: Params, asked: GetAgent) -> AgentView | None:
    """An agent: its owner, model, price, endpoint and bond."""
    record = state.get(AGENTS, number_key(asked.number))
    return None if record is None else _view(state, record)


@query("agent.find", FindAgent, AgentView, absent=_no_name)
def find_agent(state: State, _: Params, asked: FindAgent) -> AgentView | None:
    """The newest agent that an account has under a name."""
    pointer = state.get(AGENT_NAMES, name_key(asked.owner, asked.name))
    return None if pointer is None else _view(state, require_agent(state, pointer.number))


@query("agent.list", ListAgents, AgentViews)
def list_agents(state: State, _: Params, asked: ListAgents) -> tuple[AgentView, ...]:
    """Agents, the newest first."""
    numbers = newest_first(index_of(state).agents, asked)
    return tuple(_view(state, require_agent(state, number)) for number in numbers)


@query("agent.deposit", GetDeposit, Deposit, absent=lambda asked: no_deposit(asked.agent))
def get_deposit(state: State, _: Params, asked: GetDeposit) -> Deposit | None:
    """What an account has locked for the calls of an agent."""
    return state.get(DEPOSITS, deposit_key(asked.agent, asked.payer))


@query("agent.dispute", GetDispute, Dispute, absent=_no_dispute)
def get_dispute(state: State, _: Params, asked: GetDispute) -> Dispute | None:
    """The dispute of an answer, and how it has ended."""
    return state.get(DISPUTES, asked.id)


def _view(state: State, record: AgentRecord) -> AgentView:
    height = state.require(CHAIN).height
    if record.lost is not None:
        status = AgentStatus.SLASHED
    elif record.free is not None:
        status = AgentStatus.RETIRED
    else:
        status = AgentStatus.ALIVE if height <= record.alive_until else AgentStatus.DEAD
    return AgentView(record, status, model_of(state, record.spec), height)


QUERIES: Final = (get_agent, find_agent, list_agents, get_deposit, get_dispute)
