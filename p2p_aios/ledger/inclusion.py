"""Checks that apply to every transaction in a block, whatever its action: form, nonce and fee.

Some actions need no fee, because the chain itself needs them. The rule of the action decides this.
So the key of a validator need not hold coins.
"""

from collections.abc import Sequence
from typing import Any

from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.chapter import Rule, Situation
from p2p_aios.ledger.money.accounts import check_funds
from p2p_aios.ledger.money.records import Account
from p2p_aios.params import Params
from p2p_aios.types.contracts import LOAD_BYTES_MAX, Preload, weigh_preloads
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Amount, Height, format_amount


def weight_of(rule: Rule[Any], transaction: CheckedTransaction) -> int:
    """The space that a transaction takes in a block: its bytes, and the weight of its action."""
    return len(transaction.raw) + rule.weight(transaction.body.action)


def check_form(
    params: Params, height: Height, transaction: CheckedTransaction, weight: int
) -> None:
    """Check what does not depend on the state, for a transaction in a block at `height`.

    Raises Invalid: `too_large`, `expired`, `expires_too_far`.
    """
    most, expires = params.transaction_bytes_max, transaction.body.expires
    if weight > most:
        raise Invalid("too_large", f"it weighs {weight} bytes; the maximum is {most}")
    if expires < height:
        raise Invalid(
            "expired", f"its last height was {expires}, and this is height {height}", Trait.PAST
        )
    if expires > height + params.transaction_lifetime_blocks:
        raise Invalid(
            "expires_too_far",
            f"it expires at height {expires}; the maximum at height {height} is "
            f"{height + params.transaction_lifetime_blocks}",
        )


def check_preloads(params: Params, preloads: Sequence[Preload], weight: int) -> None:
    """Check that a transaction of this weight fits into a block. Raises Invalid(`too_large`)."""
    shared = weigh_preloads(preloads)
    most = min(LOAD_BYTES_MAX, params.block_bytes_max - weight)
    if shared > most:
        raise Invalid("too_large", f"its preloads weigh {shared} bytes; the maximum is {most}")


def check_unused(nonce: int, account: Account) -> None:
    """Raises Invalid(`nonce_too_low`)."""
    if nonce < account.nonce:
        why = f"the next nonce is {account.nonce}, not {nonce}"
        raise Invalid("nonce_too_low", why, Trait.OUTRUN, Trait.PAST)


def check_payable(
    here: Situation, rule: Rule[Any], transaction: CheckedTransaction, account: Account
) -> None:
    """Check that the fee is high enough, or not needed, and that the sender's `account` can pay it.

    Raises Invalid: `fee_too_low`, `funds_insufficient`. If the fee is below the minimum and the
    action would have no effect, raises the codes of `is_free` of its rule.
    """
    least, fee = least_fee(here.params, rule, transaction), transaction.body.fee
    is_waived = (
        fee < least
        and rule.is_free is not None
        and rule.is_free(here, transaction.sender, transaction.body.action)
    )
    if is_waived:
        check_funds(account, fee)
    else:
        check_fee(least, fee, account)


def check_fee(least: int, fee: Amount, account: Account) -> None:
    """Raises Invalid: `fee_too_low`, `funds_insufficient`."""
    if fee < least:
        raise Invalid(
            "fee_too_low",
            f"the fee is {format_amount(fee)} AIOS, but this transaction costs at least "
            f"{format_amount(Amount(least))} AIOS",
        )
    check_funds(account, fee)


def least_fee(params: Params, rule: Rule[Any], transaction: CheckedTransaction) -> int:
    """Minimum fee, for the weight of the transaction and the bytes that it adds to the state."""
    return fee_of(params, len(transaction.raw) + rule.paid_bytes(params, transaction.body.action))


def fee_of(params: Params, size_bytes: int) -> int:
    """Minimum fee for this number of bytes."""
    return params.fee_base + params.fee_per_byte * size_bytes
