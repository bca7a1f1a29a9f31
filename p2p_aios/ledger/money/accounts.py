"""Accounts: balances, fees, nonces, transfers."""

from typing import Final

from p2p_aios.errors import Invalid, Trait, invariant
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.records import ACCOUNTS, Account, with_more
from p2p_aios.ledger.state import State
from p2p_aios.types.money import Transfer, Transferred
from p2p_aios.units import Address, Amount, format_amount

_EMPTY: Final = Account(Amount(0), 0)


def account_of(state: State, address: Address) -> Account:
    """The account. It is empty if nobody has used it yet."""
    return state.get(ACCOUNTS, address) or _EMPTY


def debit(state: State, address: Address, amount: int) -> None:
    """Take units from an account. The caller must put them somewhere else in the same block.

    Raises Invalid(`funds_insufficient`).
    """
    if amount:
        account = account_of(state, address)
        check_funds(account, amount)
        state.put(ACCOUNTS, address, Account(Amount(account.balance - amount), account.nonce))


def credit(state: State, address: Address, amount: int) -> None:
    """Add units to an account. The caller must take them from somewhere else in the same block."""
    if not amount:
        return
    account = state.peek(ACCOUNTS, address) or _EMPTY
    if isinstance(account, bytes):
        state.put(ACCOUNTS, address, with_more(account, amount))
    else:
        state.put(ACCOUNTS, address, Account(Amount(account.balance + amount), account.nonce))


def check_funds(account: Account, amount: int) -> None:
    """Raises Invalid(`funds_insufficient`)."""
    if account.balance < amount:
        raise Invalid(
            "funds_insufficient",
            f"the balance is {format_amount(account.balance)} AIOS, "
            f"but {format_amount(Amount(amount))} are needed",
            Trait.LATER,
        )


def take_fee_and_nonce(env: Environment, sender: Address, account: Account, fee: int) -> None:
    """Take the fee and increase the nonce, also if the action fails. account: the sender's."""
    invariant(account.balance >= fee, "a fee is checked before it is taken")
    paid = Account(Amount(account.balance - fee), account.nonce + 1)
    env.state.put(ACCOUNTS, sender, paid)
    env.fees += fee


def apply_transfer(env: Environment, sender: Address, action: Transfer) -> None:
    """Raises Invalid(`funds_insufficient`)."""
    debit(env.state, sender, action.amount)
    credit(env.state, action.recipient, action.amount)
    env.events.append(Transferred(sender, action.recipient, action.amount))
