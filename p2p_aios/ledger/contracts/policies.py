"""Policies: contracts that may refuse what another chapter is about to do."""

from collections.abc import Collection, Iterable

from p2p_aios.ledger.contracts.records import CONTRACTS, no_contract
from p2p_aios.ledger.contracts.running import CallStack, open_stack
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.types.contracts import ALLOW_MODEL, ALLOW_TASK, Policies, weight_of_gas
from p2p_aios.units import Address
from p2p_aios.vm.traps import Trapped


def weigh_policies(policies: Policies | None) -> int:
    return 0 if policies is None else weight_of_gas(policies.gas)


def check_policies(state: State, policies: Policies | None) -> None:
    """Raises Invalid(`unknown_contract`)."""
    if policies and any(state.get(CONTRACTS, address) is None for address in policies.contracts):
        raise no_contract()


def ask_policies(
    env: Environment, sender: Address, policies: Policies, method: str, arguments: bytes
) -> None:
    """Call `method` of each policy that has it. Raises Invalid with one of `CAUSES`."""
    stack = open_stack(env, policies.gas, policies.preloads)
    try:
        run_policies(
            stack, sender, policies.contracts, method, arguments, (ALLOW_TASK, ALLOW_MODEL)
        )
    except Trapped as trapped:
        raise stack.refusal(trapped) from None


def run_policies(
    stack: CallStack,
    sender: Address,
    contracts: Iterable[Address],
    method: str,
    arguments: bytes,
    instead: Collection[str] = (),
) -> None:
    """instead: as for `CallStack.call`. Raises Trapped."""
    reading = stack.read_only()
    for address in contracts:
        reading.call(sender, address, method, arguments, 0, instead)
