"""Jobs and learning tasks that participants order. Their inputs do not exist, because the ledger
never reads them."""

from typing import Final

from p2p_aios.codec.cid import cid_of
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan
from p2p_aios.units import AIOS, Amount
from testnet.lab.economy.market import PARAMS

WINDOW_BLOCKS: Final = 3
"""Window of a job."""
SEATS: Final = 8
"""Largest number of contributors in a round."""
MODEL: Final = ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU)
TEST_ROWS: Final = 360


def job_order(kind: JobKind, payment: int, surcharge: int) -> SubmitJob:
    return SubmitJob(kind, (), b"", Amount(payment), WINDOW_BLOCKS, Amount(surcharge))


def task_order(rounds: int, seats: int, seat_budget: int) -> SubmitTask:
    """seat_budget: what a round pays for each seat if all updates are good, in units."""
    return SubmitTask(
        model=MODEL,
        base=cid_of(b"base"),
        plan=TrainingPlan(epochs=1, batch=16, learning_rate=10**8),
        aggregation=Aggregation(AggregationRule.MEAN),
        test_shard=cid_of(b"shard"),
        test_rows=TEST_ROWS,
        update_limit=1 << 26,
        rounds=rounds,
        seats=seats,
        updates_min=1,
        commit_blocks=3,
        reveal_blocks=PARAMS.reveal_blocks_min,
        attest_blocks=PARAMS.attest_blocks_min,
        budget=Amount(rounds * seats * seat_budget),
        bond=Amount(AIOS),
    )
