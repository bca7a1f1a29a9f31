"""Payment channels in one direction: a deposit on the chain, and vouchers off it."""

from dataclasses import replace

from p2p_aios.crypto.keys import address_of, is_signed
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.agents.records import (
    DEPOSITS,
    Deposit,
    deposit_key,
    parameters_of,
    require_agent,
)
from p2p_aios.ledger.agents.registry import check_serving
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit, debit
from p2p_aios.ledger.state import State
from p2p_aios.types.agents import (
    CloseDeposit,
    CollectVoucher,
    DepositFunded,
    DepositWithdrawn,
    FundDeposit,
    Voucher,
    VoucherCollected,
    WithdrawDeposit,
    voucher_digest,
)
from p2p_aios.units import UINT64_MAX, Address, Amount, Hash, Height


def no_deposit(agent: int) -> Invalid:
    return Invalid(
        "unknown_deposit",
        f"no deposit of this key for agent {agent}; `aios agent deposit {agent} AMOUNT` makes one. "
        "For one with an earlier agent of this name, give that number",
    )


def check_funding(state: State, sender: Address, action: FundDeposit) -> Deposit:
    """Returns the deposit after it. Raises Invalid: `unknown_agent`, `agent_ended`,
    `deposit_malformed`."""
    agent = require_agent(state, action.agent)
    check_serving(agent)
    if not agent.spec.price:
        raise Invalid("deposit_malformed", f"agent {agent.number} answers for free")
    before = state.get(DEPOSITS, deposit_key(action.agent, sender))
    balance, collected = (before.balance, before.collected) if before else (0, Amount(0))
    if not action.amount or balance + collected + action.amount > UINT64_MAX:
        raise Invalid("deposit_malformed", "the amount is 0, or too large")
    return Deposit(action.agent, sender, Amount(balance + action.amount), collected)


def fund_deposit(env: Environment, sender: Address, action: FundDeposit) -> None:
    """Raises as `check_funding`, and Invalid(`funds_insufficient`)."""
    deposit = check_funding(env.state, sender, action)
    debit(env.state, sender, action.amount)
    _put(env.state, deposit)
    env.events.append(DepositFunded(action.agent, sender, action.amount))


def check_closing(state: State, sender: Address, action: CloseDeposit) -> Deposit:
    """Raises Invalid: `unknown_deposit`, `deposit_empty`, `deposit_locked`."""
    deposit = _require(state, action.agent, sender)
    if deposit.free is not None:
        raise _locked(deposit)
    return deposit


def close_deposit(env: Environment, sender: Address, action: CloseDeposit) -> None:
    deposit = check_closing(env.state, sender, action)
    free = Height(env.context.height + parameters_of(env.state).dispute_blocks)
    _put(env.state, replace(deposit, free=free))


def check_withdrawal(
    state: State, sender: Address, action: WithdrawDeposit, height: int
) -> Deposit:
    """Raises Invalid: `unknown_deposit`, `deposit_empty`, `deposit_locked`."""
    deposit = _require(state, action.agent, sender)
    if deposit.free is None or height <= deposit.free:
        raise _locked(deposit)
    return deposit


def withdraw_deposit(env: Environment, sender: Address, action: WithdrawDeposit) -> None:
    deposit = check_withdrawal(env.state, sender, action, env.context.height)
    _put(env.state, replace(deposit, balance=Amount(0)))
    credit(env.state, sender, deposit.balance)
    env.events.append(DepositWithdrawn(action.agent, sender, deposit.balance))


def check_voucher(chain_id: Hash, voucher: Voucher) -> None:
    """Raises Invalid(`voucher_forged`)."""
    digest = voucher_digest(chain_id, voucher.agent, voucher.total)
    if not is_signed(voucher.payer, digest, voucher.signature):
        raise Invalid("voucher_forged", "the payer has not signed this voucher for this chain")


def check_collection(state: State, chain_id: Hash, _: Address, action: CollectVoucher) -> Deposit:
    """Anybody may send it. Raises Invalid: `voucher_forged`, `unknown_deposit`, `deposit_empty`,
    `voucher_spent`."""
    voucher = action.voucher
    deposit = _require(state, voucher.agent, address_of(voucher.payer))
    if voucher.total <= deposit.collected:
        raise Invalid("voucher_spent", "this voucher, or a later one, was collected already")
    check_voucher(chain_id, voucher)
    return deposit


def collect_voucher(env: Environment, sender: Address, action: CollectVoucher) -> None:
    """A voucher that the deposit does not cover gets what is there."""
    deposit = check_collection(env.state, env.context.chain_id, sender, action)
    amount = Amount(min(deposit.balance, action.voucher.total - deposit.collected))
    balance, collected = Amount(deposit.balance - amount), Amount(deposit.collected + amount)
    _put(env.state, replace(deposit, balance=balance, collected=collected))
    owner = require_agent(env.state, deposit.agent).owner
    credit(env.state, owner, amount)
    env.events.append(VoucherCollected(deposit.agent, deposit.payer, owner, amount))


def _require(state: State, agent: int, payer: Address) -> Deposit:
    deposit = state.get(DEPOSITS, deposit_key(agent, payer))
    if deposit is None:
        raise no_deposit(agent)
    if not deposit.balance:
        raise Invalid("deposit_empty", f"nothing is left of the deposit for agent {agent}")
    return deposit


def _put(state: State, deposit: Deposit) -> None:
    state.put(DEPOSITS, deposit_key(deposit.agent, deposit.payer), deposit)


def _locked(deposit: Deposit) -> Invalid:
    why = "it is open" if deposit.free is None else f"it is closing until block {deposit.free}"
    return Invalid("deposit_locked", f"the deposit stays locked: {why}", Trait.LATER)
