"""Chooses fee and last height of a transaction, for clients, nodes and contributors.

The nonce is always the next free one of the account, after those of waiting transactions.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.params import Params
from p2p_aios.types.action import Action
from p2p_aios.types.gateway import Terms
from p2p_aios.types.transaction import (
    CheckedTransaction,
    Transaction,
    TransactionBody,
    sign_transaction,
)
from p2p_aios.units import Amount, Hash, Height, PublicKey, Signature

LIFETIME_BLOCKS: Final = 240
"""For how many blocks a transaction can be included: two minutes. A chain may allow less."""
UNWRITTEN_BYTES: Final = 4096
"""More than the weight of a contributor's commitment, reveal or receipt. The fee of such a
transaction is calculated from this, before the transaction exists."""
Tariff = Callable[[Params, int, Action], int]
"""The minimum fee for a size in bytes and an action: `Rulebook.fee_min`."""


def lifetime(params: Params) -> int:
    """For how many blocks a new transaction may be included."""
    return min(LIFETIME_BLOCKS, params.transaction_lifetime_blocks)


def expiry(params: Params, height: Height) -> Height:
    """Last height for a new transaction, if `height` is the last final one."""
    return Height(height + lifetime(params))


def sign_action(
    key: KeyPair,
    chain_id: Hash,
    params: Params,
    action: Action,
    *,
    nonce: int,
    expires: Height,
    fee: Amount | None = None,
    salt: int = 0,
    tariff: Tariff = RULEBOOK.fee_min,
) -> CheckedTransaction:
    """A signed transaction. If no fee is given, it has the minimum fee."""
    free = Amount(0)
    body = TransactionBody(chain_id, key.public_key, nonce, fee or free, expires, action, salt)
    return sign_transaction(key, _with_least_fee(params, body, tariff) if fee is None else body)


def choose_terms(
    chain_id: Hash, params: Params, height: Height, nonce: int, action: Action | None = None
) -> Terms:
    """Terms for a transaction that a contributor signs. action: None if it does not exist yet."""
    terms = Terms(chain_id, nonce, Amount(0), expiry(params, height))
    if action is None:
        return replace(terms, fee=Amount(RULEBOOK.fee_min(params, UNWRITTEN_BYTES)))
    anybody = PublicKey(bytes(33))
    body = TransactionBody(chain_id, anybody, nonce, terms.fee, terms.expires, action)
    return replace(terms, fee=_with_least_fee(params, body, RULEBOOK.fee_min).fee)


def terms_for_more(terms: Terms, size: int) -> Terms:
    """From terms without an action, those for an action of this size and weight, in bytes."""
    return replace(terms, fee=Amount(terms.fee * (size // UNWRITTEN_BYTES + 2)))


def _with_least_fee(params: Params, body: TransactionBody, tariff: Tariff) -> TransactionBody:
    while True:
        size = len(schema.encode(Transaction(body, Signature(bytes(64)))))
        least = Amount(tariff(params, size, body.action))
        # The encoding of a larger fee may take more bytes, which cost more. So try again: this ends
        # after one or two steps.
        if body.fee >= least:
            return body
        body = replace(body, fee=least)
