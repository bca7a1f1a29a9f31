"""Transactions: one signed action of one account."""

from collections.abc import Sequence
from typing import Annotated, Final

from p2p_aios.codec import cbor, schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.crypto.hashing import sha256, signing_digest
from p2p_aios.crypto.keys import KeyPair, address_of, is_high_s, is_signed
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.units import Address, Amount, Hash, Height, PublicKey, Signature

TRANSACTION_BYTES_MAX: Final = 64 * 1024
"""Limit of the decoder. The protocol's limit is `Params.transaction_bytes_max`."""
SALT_MAX: Final = 2**32 - 1
Salt = Annotated[int, Range(0, SALT_MAX)]


@dataclass(frozen=True, slots=True)
class TransactionBody:
    """What the sender signs."""

    chain_id: Hash
    sender: PublicKey
    nonce: int
    """Number of this account's earlier transactions."""
    fee: Amount
    """The sender pays it even if the action fails."""
    expires: Height
    """Height of the last block that may include it."""
    action: Action
    salt: Salt = 0
    """Any number. It makes the transactions different if two programs make the same payment from
    one account at the same time. Otherwise the chain would include only one of them."""


@dataclass(frozen=True, slots=True)
class Transaction:
    body: TransactionBody
    signature: Signature


RawTransaction = Annotated[bytes, Size(1, TRANSACTION_BYTES_MAX)]
"""The canonical encoding of a transaction, as blocks and messages contain it."""
_SIGNATURE_BYTES: Final = 64
_SIGNATURE_FIELD_BYTES: Final = 2 + _SIGNATURE_BYTES
"""Size of the last field of an encoded transaction: CBOR head and signature."""
_SENDER: Final = slice(38, 38 + 33)
"""The sender's key follows the heads of two arrays, the chain id with its head, and its own."""
_HEADS_BYTES_MAX: Final = 3 * 9 + 1 + 3
"""Size of what follows it: nonce, fee, last height, and the action up to its tag."""
BATCH_TRANSACTIONS_MAX: Final = 512
TransactionBatch = Annotated[tuple[RawTransaction, ...], Size(1, BATCH_TRANSACTIONS_MAX)]
"""The transactions in one gossip message."""


@dataclass(frozen=True, slots=True)
class CheckedTransaction:
    """A transaction whose form and signature have been checked. The ledger does not repeat this."""

    raw: bytes
    id: Hash
    """The digest that the sender signed. It depends on the chain and the body, not on the
    signature."""
    sender: Address
    body: TransactionBody


def sign_transaction(key: KeyPair, body: TransactionBody) -> CheckedTransaction:
    """Sign `body`. Its sender must be the public key of `key`."""
    digest = transaction_id(body)
    raw = schema.encode(Transaction(body, key.sign_digest(digest)))
    return CheckedTransaction(raw, digest, key.address, body)


def check_transaction(raw: bytes, chain_id: Hash, vocabulary: Vocabulary) -> CheckedTransaction:
    """Decode and verify a transaction that anyone may have sent.

    Raises Invalid: the codes of `schema.decode`, `wrong_chain`, `signature_high_s`,
    `signature_invalid`.
    """
    return _check_signature(_check_form(raw, chain_id, vocabulary))


def check_transactions(
    raws: Sequence[bytes], chain_id: Hash, vocabulary: Vocabulary
) -> list[CheckedTransaction | Invalid]:
    """The result or the error of `check_transaction` for each.

    All are decoded first, because checking a signature pushes the decoder out of the CPU's cache.
    """
    results: list[CheckedTransaction | Invalid] = []
    for raw in raws:
        try:
            results.append(_check_form(raw, chain_id, vocabulary))
        except Invalid as error:
            results.append(error)
    for index, result in enumerate(results):
        if not isinstance(result, Invalid):
            try:
                _check_signature(result)
            except Invalid as error:
                results[index] = error
    return results


def _check_form(raw: bytes, chain_id: Hash, vocabulary: Vocabulary) -> CheckedTransaction:
    """The result must still pass `_check_signature`."""
    transaction = schema.decode(Transaction, raw, TRANSACTION_BYTES_MAX, vocabulary)
    body = transaction.body
    if body.chain_id != chain_id:
        raise Invalid(
            "wrong_chain",
            f"the transaction is for chain {body.chain_id.hex()[:16]}, "
            f"but this is chain {chain_id.hex()[:16]}",
        )
    if is_high_s(transaction.signature):
        raise Invalid("signature_high_s", "use the low s of the two equivalent signatures")
    digest = encoded_transaction_id(raw, chain_id)
    return CheckedTransaction(raw, digest, address_of(body.sender), body)


def _check_signature(transaction: CheckedTransaction) -> CheckedTransaction:
    signature = Signature(transaction.raw[-_SIGNATURE_BYTES:])
    if not is_signed(transaction.body.sender, transaction.id, signature):
        raise Invalid(
            "signature_invalid", "the signature does not match the sender and this transaction"
        )
    return transaction


def encoded_transaction_id(raw: bytes, chain_id: Hash) -> Hash:
    """As `transaction_id`, for a transaction that was once decoded."""
    # `raw` is canonical, so the bytes between the array head and the signature are the encoded
    # body.
    return signing_digest("transaction", chain_id, raw[1:-_SIGNATURE_FIELD_BYTES])


def encoded_sender(raw: bytes) -> Address:
    """The sender of a transaction that was once decoded."""
    return address_of(PublicKey(raw[_SENDER]))


def encoded_fee_and_tag(raw: bytes) -> tuple[int, int]:
    """The fee of a transaction and the tag of its action, without decoding it.

    For malformed bytes, it returns any numbers, or raises IndexError.
    """
    # `read_count` trusts its input, so it gets no more than the heads of a sound transaction.
    heads = raw[_SENDER.stop : _SENDER.stop + _HEADS_BYTES_MAX]
    _nonce, at = cbor.read_count(heads, 0)
    fee, at = cbor.read_count(heads, at)
    _expires, at = cbor.read_count(heads, at)
    tag, _ = cbor.read_count(heads, at + 1)  # after the head of the action's array
    return fee, tag


def raw_digest(raw: bytes) -> Hash:
    """Cache key of an encoded transaction. Unlike the id, it also depends on the signature."""
    return sha256(raw)


def transaction_id(body: TransactionBody) -> Hash:
    """The digest that the sender signs. It is the id of the transaction, whatever the signature."""
    return signing_digest("transaction", body.chain_id, schema.encode(body))
