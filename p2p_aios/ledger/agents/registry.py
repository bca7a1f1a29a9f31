"""The life of an agent: it registers, renews its entry, retires, and takes its bond back."""

import re
from dataclasses import replace
from typing import Final

from p2p_aios.codec.cid import is_cid
from p2p_aios.crypto.keys import address_of
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.agents.disputes import check_room, open_trial
from p2p_aios.ledger.agents.records import (
    AGENT_INDEX,
    AGENT_NAMES,
    AGENTS,
    DISPUTES_OPEN_MAX,
    AgentPointer,
    AgentRecord,
    index_of,
    name_key,
    note_tenure,
    parameters_of,
    put_agent,
    require_agent,
)
from p2p_aios.ledger.blobs import KeptBlobs
from p2p_aios.ledger.compute.trainings.lineage import training_of
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.governance.channels import no_channel
from p2p_aios.ledger.governance.records import CHANNELS, channel_key
from p2p_aios.ledger.learning.models import MODELS, GetModel, no_model
from p2p_aios.ledger.money.accounts import credit, debit
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import number_key
from p2p_aios.types.agents import (
    AgentBondWithdrawn,
    AgentListing,
    AgentRegistered,
    AgentRetired,
    RegisterAgent,
    RenewAgent,
    RetireAgent,
    WithdrawAgentBond,
)
from p2p_aios.types.engines import ENGINE_NAME
from p2p_aios.types.model import is_exact
from p2p_aios.types.model_records import check_name
from p2p_aios.units import Address, Amount, Height

_ENDPOINT: Final = re.compile(r"https?://[A-Za-z0-9._:\[\]-]+(/[A-Za-z0-9._~-]+)*")


def check_registration(state: State, sender: Address, spec: RegisterAgent) -> None:
    """Raises Invalid: `name_malformed`, `agent_malformed`, `agent_exists`, `unknown_model`,
    `unknown_channel`, `bond_impossible`; and as `check_room`."""
    check_name(spec.name)
    _check_listing(spec.listing)
    if address_of(spec.public_key) != sender:
        raise Invalid("agent_malformed", "the public key is not that of the sender")
    if spec.brought is not None:
        files = spec.brought.spec
        if (spec.model, spec.channel, files.base) != (None, None, None) or not files.blobs:
            raise Invalid("agent_malformed", "an agent that brings a model names only its blobs")
        if not (files.engine.is_brought and files.brought_mib):
            raise Invalid("agent_malformed", "a brought model must state its format and its size")
        if not (ENGINE_NAME.fullmatch(files.engine.name) and all(map(is_cid, files.blobs))):
            raise Invalid("agent_malformed", "the engine or a CID of its model is malformed")
        if spec.bond:  # Trials must leave room for the disputes of answers.
            check_room(state, DISPUTES_OPEN_MAX // 2)
    elif spec.channel is not None and spec.model is None:
        if state.get(CHANNELS, channel_key(spec.channel)) is None:
            raise no_channel(spec.channel)
    elif spec.model is not None and spec.channel is None:
        record = state.get(MODELS, number_key(spec.model))
        if record is None:
            raise no_model(GetModel(spec.model))
        if spec.bond and not is_exact(record.model):
            why = "the answers of a PyTorch module differ between machines"
            raise Invalid("bond_impossible", f"{why}; register it without a bond")
        if spec.bond and not (record.task or record.stated or training_of(state, record.number)):
            why = "validators need not have the weights of an imported model"
            raise Invalid("bond_impossible", f"{why}; register it without a bond")
    else:
        raise Invalid("agent_malformed", "an agent has either a model or a channel")
    earlier = state.get(AGENT_NAMES, name_key(sender, spec.name))
    if earlier is not None and not require_agent(state, earlier.number).has_ended:
        raise Invalid(
            "agent_exists", f"you have an agent {spec.name}; retire it, or choose another name"
        )


def register_agent(env: Environment, sender: Address, spec: RegisterAgent) -> None:
    """Raises as `check_registration`, and Invalid(`funds_insufficient`)."""
    state, index = env.state, index_of(env.state)
    check_registration(state, sender, spec)
    debit(state, sender, spec.bond)
    number = index.agents + 1
    state.put(AGENT_INDEX, b"", replace(index, agents=number))
    state.put(AGENT_NAMES, name_key(sender, spec.name), AgentPointer(number))
    agent = AgentRecord(number, sender, spec, spec.bond, env.context.height, _lease(env))
    put_agent(state, agent)
    if spec.channel is not None:  # its model may be older than this chapter
        note_tenure(state, channel_key(spec.channel))
    env.events.append(AgentRegistered(number, sender, spec.name, spec.bond))
    if spec.brought is not None and spec.bond:
        open_trial(env, agent, spec.brought)


def follow_channels(env: Environment) -> None:
    for key in env.state.written(CHANNELS):
        note_tenure(env.state, key)


def check_renewal(state: State, sender: Address, action: RenewAgent) -> AgentRecord:
    """Raises Invalid(`agent_malformed`), and as `check_retirement`."""
    _check_listing(action.listing)
    return check_retirement(state, sender, action)


def renew_agent(env: Environment, sender: Address, action: RenewAgent) -> None:
    agent = check_renewal(env.state, sender, action)
    spec = replace(agent.spec, listing=action.listing)
    put_agent(env.state, replace(agent, spec=spec, alive_until=_lease(env)))


def check_retirement(
    state: State, sender: Address, action: RetireAgent | RenewAgent
) -> AgentRecord:
    """Raises Invalid: `unknown_agent`, `not_agent_owner`, `agent_ended`."""
    agent = _own(state, sender, action.agent)
    check_serving(agent)
    return agent


def retire_agent(env: Environment, sender: Address, action: RetireAgent) -> None:
    agent = check_retirement(env.state, sender, action)
    free = Height(env.context.height + parameters_of(env.state).dispute_blocks)
    put_agent(env.state, replace(agent, free=free))
    env.events.append(AgentRetired(agent.number, sender, free))


def check_withdrawal(
    state: State, sender: Address, action: WithdrawAgentBond, height: int
) -> AgentRecord:
    """Raises Invalid: `unknown_agent`, `not_agent_owner`, `agent_unbonded`, `agent_bond_locked`."""
    agent = _own(state, sender, action.agent)
    if not agent.locked:
        raise Invalid("agent_unbonded", f"agent {agent.number} has no bond")
    if agent.free is None:
        why = "the agent has not retired"
    elif height <= agent.free:
        why = f"its answers can be disputed until block {agent.free}"
    elif agent.disputes:
        why = "a dispute is open"
    else:
        return agent
    raise Invalid("agent_bond_locked", f"the bond stays locked: {why}", Trait.LATER)


def withdraw_bond(env: Environment, sender: Address, action: WithdrawAgentBond) -> None:
    agent = check_withdrawal(env.state, sender, action, env.context.height)
    put_agent(env.state, replace(agent, bond=Amount(0)))
    credit(env.state, sender, agent.bond)
    env.events.append(AgentBondWithdrawn(agent.number, sender, agent.bond))


def check_serving(agent: AgentRecord) -> None:
    """Raises Invalid(`agent_ended`)."""
    if agent.has_ended:
        why = "has retired" if agent.lost is None else "has lost its bond for a false answer"
        raise Invalid("agent_ended", f"agent {agent.number}, {agent.spec.name}, {why}")


def _own(state: State, sender: Address, number: int) -> AgentRecord:
    agent = require_agent(state, number)
    if agent.owner != sender:
        raise Invalid("not_agent_owner", f"agent {number} belongs to another key")
    return agent


def _check_listing(listing: AgentListing) -> None:
    if not _ENDPOINT.fullmatch(listing.endpoint):
        raise Invalid("agent_malformed", "an endpoint is a URL such as https://hub.example:8700")


def _lease(env: Environment) -> Height:
    return Height(env.context.height + parameters_of(env.state).lease_blocks)


def agent_blobs(_: State, agent: AgentRecord, __: int) -> KeptBlobs | None:
    """While an agent has a bond, validators may have to repeat its answers."""
    if agent.locked and agent.spec.brought is not None:
        # Only those who have opted in fetch it: in its trial, or for a dispute.
        uses = [(AGENTS, number_key(agent.number))] if agent.bond else []
        return KeptBlobs(uses=uses, is_finished=False)
    if not agent.bond or agent.spec.model is None:
        return None
    model = MODELS, number_key(agent.spec.model)
    return KeptBlobs(uses=[model], is_finished=False, is_fetched=True)
