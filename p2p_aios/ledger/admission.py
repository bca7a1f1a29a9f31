"""Decides whether a node keeps a transaction. RPC and mempool call this with the latest state.

`Invalid` means that the transaction cannot be included, or that its action would certainly fail.
`Unavailable` means that it is too early, and may become valid with a later block. If a node is
behind the others, a transaction can be too early only for this node.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger.chapter import Situation
from p2p_aios.ledger.inclusion import (
    check_fee,
    check_form,
    check_payable,
    check_preloads,
    check_unused,
    least_fee,
)
from p2p_aios.ledger.money.accounts import account_of, check_funds
from p2p_aios.ledger.money.records import Account
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.params import Params
from p2p_aios.types.contracts import Preload
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Height

NONCES_AHEAD_MAX: Final = 64
"""Transactions of one sender that may wait for earlier ones."""


class Admissible(NamedTuple):
    """The result for a transaction that may be included."""

    account: Account
    """The sender's account in the state."""
    cost: int
    """Most units that the transaction can take from this account, including the fee."""
    weight: int
    """The space that it takes in a block."""
    preloads: Sequence[Preload] = ()
    prepaid: int = 0
    """Units that an earlier fee has paid for it."""


def check_admission(
    rulebook: Rulebook,
    reader: StateReader,
    params: Params,
    height: Height,
    transaction: CheckedTransaction,
) -> Admissible:
    """Check `transaction` for the block after `height`. `reader` reads the state at `height`.

    Raises Invalid: `too_large`, `expired`, `expires_too_far`, `nonce_too_low`, `unknown_action`,
    `fee_too_low`, `funds_insufficient`, or the code with which its action would certainly fail.
    Raises Unavailable: `nonce_too_far`, or the code of the action's rule if it is too early.
    """
    state, body, sender = State(reader), transaction.body, transaction.sender
    rules = rulebook.rules(state)
    params, rule = rules.params(params), rules.find(body.action)
    weight = rules.weigh(transaction)
    check_form(params, Height(height + 1), transaction, weight)
    check_preloads(params, rule.preloads(body.action), weight)
    account = account_of(state, sender)
    check_unused(body.nonce, account)
    if body.nonce > account.nonce + NONCES_AHEAD_MAX:
        raise Unavailable(
            "nonce_too_far",
            f"the next nonce is {account.nonce}; nonce {body.nonce} is too far ahead",
            Trait.OUTRUN,
        )
    if rule.is_free is None:
        # Anybody can make any number of keys. So check the fee before reading large records.
        check_fee(least_fee(params, rule, transaction), body.fee, account)
    here = Situation(state, params, body.chain_id)
    rule.check(here, sender, body.action)
    check_payable(here, rule, transaction, account)
    # Only coins that the account already has count. Without this check, the sender would notice
    # missing coins only from the receipt, after paying the fee.
    cost = body.fee + rule.spends(here, sender, body.action)
    check_funds(account, cost)
    prepaid = params.fee_per_byte * weight if rule.is_prepaid else 0
    return Admissible(account, cost, weight, rule.preloads(body.action), prepaid)
