"""Views of finalized blocks."""

from typing import Final

from p2p_aios.codec import schema
from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.types.block import Block, FinalizedBlock, block_hash
from p2p_aios.types.learning import Round, TaskId
from p2p_aios.types.learning_events import (
    AttestationRefused,
    AttestOpened,
    RevealOpened,
    RoundOpened,
    RoundSettled,
    RoundVoided,
    UpdateRefused,
)
from p2p_aios.types.masking import MaskStepOpened
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.transaction import (
    TRANSACTION_BYTES_MAX,
    Transaction,
    encoded_sender,
    transaction_id,
)
from p2p_aios.types.views import BlockSummary, BlockView
from p2p_aios.units import Address

ROUND_EVENTS: Final = (
    RoundOpened,
    MaskStepOpened,
    RevealOpened,
    AttestOpened,
    UpdateRefused,
    AttestationRefused,
    RoundSettled,
    RoundVoided,
)


def summarize(block: Block) -> BlockSummary:
    sizes = [len(raw) for raw in block.transactions]
    return BlockSummary(block_hash(block.header), block.header, len(sizes), sum(sizes))


def view_block(
    finalized: FinalizedBlock,
    outcome: BlockOutcome | None,
    has_transactions: bool,
    vocabulary: Vocabulary,
) -> BlockView:
    """The whole block. With `has_transactions`, it includes the decoded transactions."""
    block = finalized.block
    decoded = [decode_transaction(raw, vocabulary) for raw in block.transactions]
    return BlockView(
        block_hash(block.header),
        block.header,
        tuple(transaction_id(transaction.body) for transaction in decoded),
        tuple(decoded) if has_transactions else None,
        finalized.certificate,
        outcome,
    )


def decode_transaction(raw: bytes, vocabulary: Vocabulary | None) -> Transaction:
    """Raises Invalid with the codes of `schema.decode`.

    Without a vocabulary, the action stays `Opaque`.
    """
    return schema.decode(Transaction, raw, TRANSACTION_BYTES_MAX, vocabulary)


def senders_of(block: Block) -> list[Address]:
    """The sender of each transaction."""
    return list(map(encoded_sender, block.transactions))


def list_rounds(outcome: BlockOutcome) -> tuple[tuple[TaskId, Round], ...]:
    """Learning rounds that the block has changed, in order and without duplicates."""
    events = [event for receipt in outcome.receipts for event in receipt.events]
    moved = [
        (event.task, event.round)
        for event in (*events, *outcome.events)
        if isinstance(event, ROUND_EVENTS)
    ]
    return tuple(dict.fromkeys(moved))
