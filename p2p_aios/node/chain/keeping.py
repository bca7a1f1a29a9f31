"""Which blocks a node keeps."""

import math

from p2p_aios.codec import schema
from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.params import Params
from p2p_aios.storage.retention import DAY_MS
from p2p_aios.store.dropping import KeptHistory
from p2p_aios.types.datasets import RegisterDataset
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.transaction import TRANSACTION_BYTES_MAX, Transaction


def kept_history(days: float | None, params: Params, vocabulary: Vocabulary) -> KeptHistory | None:
    """For `store.keep_history_days`. None: all blocks.

    However few the days are, a client finds its transaction for as long as it may send it again,
    and anybody can check a round for as long as the chain promises.
    """
    if days is None or days == math.inf:
        return None

    def is_lasting(raw: bytes) -> bool:
        """The state has only the hash of a dataset's document, and validators check its card at any
        later time. A model is traced to the signature under its task."""
        action = schema.decode(Transaction, raw, TRANSACTION_BYTES_MAX, vocabulary).body.action
        return isinstance(action, RegisterDataset | SubmitTask)

    blocks = max(2 * params.transaction_lifetime_blocks, params.challenge_blocks)
    return KeptHistory(round(days * DAY_MS), blocks, is_lasting)
