"""Opens and closes the windows in which validators report, and lets the supply follow.

A window opens at the start of an epoch, and asks the committee of this epoch. If there are not
enough equal reports in time, the next epoch opens another one, and the supply stays as it is.
"""

from dataclasses import replace

from p2p_aios.ledger.activation.records import read_parameters
from p2p_aios.ledger.environment import Environment, is_epoch_start
from p2p_aios.ledger.money.supply import follow_dormant
from p2p_aios.ledger.oracle.records import (
    NAME,
    ORACLE,
    Oracle,
    OracleParameters,
    OraclePhase,
    Reporter,
)
from p2p_aios.ledger.registry.records import COMMITTEES, epoch_key
from p2p_aios.ledger.state import State
from p2p_aios.types.oracle import OracleClosed, OracleOpened, SupplyFollowed
from p2p_aios.units import Epoch, Height


def first_records(state: State) -> None:
    """Before the first window."""
    nothing = Height(0)
    idle = Oracle(0, OraclePhase.IDLE, Epoch(0), nothing, nothing, (), None, None)
    state.put(ORACLE, b"", idle)


def advance_oracle(env: Environment) -> None:
    """At the start of a block, do what is due."""
    state, context = env.state, env.context
    oracle = before = state.require(ORACLE)
    is_asking = oracle.phase in (OraclePhase.SEALING, OraclePhase.REPORTING)
    if is_asking and context.height > oracle.deadline:
        env.events.append(OracleClosed(oracle.update))
        oracle = replace(oracle, phase=OraclePhase.IDLE)
    if is_epoch_start(context.height, context.params):
        if oracle.phase is OraclePhase.AGREED:
            oracle = _follow(env, oracle)
        if oracle.phase is OraclePhase.IDLE:
            oracle = _open_if_due(env, oracle)
    if oracle is not before:
        state.put(ORACLE, b"", oracle)


def _follow(env: Environment, oracle: Oracle) -> Oracle:
    assert oracle.agreed is not None
    dormant_sat = oracle.agreed.dormant_sat
    change = follow_dormant(env, dormant_sat)
    env.events.append(
        SupplyFollowed(oracle.update, dormant_sat, change.minted, change.burned, change.burn_debt)
    )
    return replace(oracle, update=oracle.update + 1, phase=OraclePhase.IDLE, followed=oracle.agreed)


def _open_if_due(env: Environment, oracle: Oracle) -> Oracle:
    context = env.context
    parameters = read_parameters(env.state, NAME, OracleParameters)
    date_s = parameters.date_s(oracle.update)
    if context.timestamp_ms < 1000 * (date_s + parameters.delay_s):
        return oracle
    members = env.state.require(COMMITTEES, epoch_key(context.epoch)).members
    deadline = Height(context.height + parameters.seal_blocks)
    env.events.append(OracleOpened(oracle.update, date_s, deadline))
    return replace(
        oracle,
        phase=OraclePhase.SEALING,
        opened=context.epoch,
        unsealed=Height(0),
        deadline=deadline,
        reporters=tuple(Reporter(member.address, member.weight) for member in members),
    )
