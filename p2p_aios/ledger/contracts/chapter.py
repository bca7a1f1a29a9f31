"""The rules of contracts: deploy one, and call one.

Gas counts as weight, so the limit of a block also limits its gas. No contract runs before its
transaction is in a block, because only there is its fee certain.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger.chapter import Chapter, Rule, Situation, keep_state
from p2p_aios.ledger.contracts.queries import QUERIES
from p2p_aios.ledger.contracts.records import (
    CONTRACT_CODES,
    CONTRACT_NUMBERS,
    CONTRACT_VALUES,
    CONTRACTS,
    NAME,
)
from p2p_aios.ledger.contracts.running import open_stack
from p2p_aios.ledger.environment import Environment
from p2p_aios.types.contracts import (
    CallContract,
    ContractDeployed,
    ContractEmitted,
    ContractFailed,
    ContractReturned,
    DeployContract,
    contract_address,
    weight_of_gas,
)
from p2p_aios.units import Address
from p2p_aios.vm.traps import Trapped

CONTRACT_BYTES: Final = 256
"""Most bytes that a contract adds to the state, without its code."""


def deploy_contract(env: Environment, sender: Address, action: DeployContract) -> None:
    """Raises Invalid: one of `CAUSES`, and as `vm.loading.check`."""
    stack, address = open_stack(env, action.gas, action.preloads), contract_address(env.transaction)
    try:
        record = stack.deploy(sender, address, action.code, action.arguments, action.value)
    except Trapped as trapped:
        raise stack.refusal(trapped) from None
    used = action.gas - stack.context.meter.gas
    env.events += (*stack.context.events, ContractDeployed(address, sender, record.code, used))


def call_contract(env: Environment, sender: Address, action: CallContract) -> None:
    """Raises Invalid with one of `CAUSES`."""
    stack = open_stack(env, action.gas, action.preloads)
    try:
        output = stack.call(sender, action.contract, action.method, action.arguments, action.value)
    except Trapped as trapped:
        raise stack.refusal(trapped) from None
    used = action.gas - stack.context.meter.gas
    env.events += (
        *stack.context.events,
        ContractReturned(action.contract, action.method, output, used),
    )


def _check_call(here: Situation, _: Address, action: CallContract) -> None:
    if here.state.get(CONTRACTS, action.contract) is None:
        why = "there is no contract at this address at this height"
        raise Unavailable("unknown_contract", why, Trait.EARLY)


def _weigh(action: DeployContract | CallContract) -> int:
    return weight_of_gas(action.gas)


CONTRACT_CHAPTER: Final = Chapter(
    NAME,
    version=1,
    schema=2,
    rules=(
        Rule(
            DeployContract,
            deploy_contract,
            spends=lambda _, __, action: action.value,
            stores=lambda _, action: CONTRACT_BYTES + len(action.code),
            weight=_weigh,
            preloads=lambda action: action.preloads,
        ),
        Rule(
            CallContract,
            call_contract,
            check=_check_call,
            spends=lambda _, __, action: action.value,
            weight=_weigh,
            preloads=lambda action: action.preloads,
        ),
    ),
    events=(ContractDeployed, ContractReturned, ContractEmitted, ContractFailed),
    tables=(CONTRACTS, CONTRACT_CODES, CONTRACT_VALUES, CONTRACT_NUMBERS),
    queries=QUERIES,
)
CONTRACT_CHAPTER_2: Final = replace(CONTRACT_CHAPTER, version=2, upgrade=keep_state)
"""Charges `MeteredProgram.surcharge`, also for earlier contracts. Other chapters call contracts
too, so `running` looks up the version."""
