"""Proof of Contribution: who gets the rewards of each epoch (paper §2.2, §2.3.2)."""

from typing import Final

from p2p_aios.ledger.chapter import Chapter
from p2p_aios.ledger.scores.queries import QUERIES
from p2p_aios.ledger.scores.records import EPOCH_POOLS, PROGRESS, ScoreParameters
from p2p_aios.ledger.scores.settlement import close_epoch, first_records, pay_rewards
from p2p_aios.types.contribution import EpochClosed, EpochPaid, RewardPaid

SCORES: Final = Chapter(
    "scores",
    version=1,
    events=(EpochClosed, RewardPaid, EpochPaid),
    tables=(EPOCH_POOLS, PROGRESS),
    first_records=first_records,
    begin_block=pay_rewards,
    end_epoch=close_epoch,
    parameters=ScoreParameters,
    adjusts_genesis=True,
    queries=QUERIES,
)
