"""The learning task of a testnet: handwritten digits, divided among its workers and examiners.

There are 1,797 rows. The workers train with 897 of them. The other 900 belong to three examiners,
who reveal new ones in each round: with 6 rounds, 50 rows each.

The fewer test rows there are, the more chance decides who is paid. In simulated tasks of 6 rounds,
97 % of the honest updates are paid. With 20 rounds of 15 rows, it is 43 %. With more than 25
rounds, the test rows are public from the beginning. The workers' parts are equal, because those
with little to offer would depend on chance again: with very uneven parts, about 80 % of the updates
are paid.

The model has layers of 64, 64 and 10 units, and workers make eight passes over their rows in each
round.
"""

from typing import Final

import numpy as np

from compute.contributor.data.slices import OFFERED, SLICE_ROWS_MIN, SliceStore, divide_rows
from compute.exact.aggregation.aggregate import aggregate, next_model
from compute.exact.parameters import read_model, write_parameters
from compute.exact.shard import make_shard, read_shard, write_shard
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData, load_local_data, save_local_data
from compute.privacy.dp_sgd import DpSgd
from compute.training.local import train_model, train_update
from p2p_aios.codec.cid import cid_of
from p2p_aios.params import PRESETS
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION
from p2p_aios.types.learning import Score, SubmitTask
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan
from p2p_aios.types.rows import OfferId, OfferRows, RowShape
from p2p_aios.units import AIOS, Amount, Hash
from testnet.data.digits import load_digits_split
from testnet.data.partition import similarity_split
from testnet.folder.layout import EXAMINERS, Layout, Plan, read_plan

MODEL: Final = ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU)
TRAINING: Final = TrainingPlan(epochs=8, batch=16, learning_rate=50_000_000)
MODEL_SEED: Final = b"aios/digits"
SPLIT_SEED: Final = 0
TEST_ROWS: Final = 900
TRAINING_MAX: Final = 20
"""With more workers, some have too few rows. Their agents then refuse to train."""
UPDATE_LIMIT: Final = 8 << 24
"""In one round no weight changes by more than 8."""
WINDOW_BLOCKS: Final = 24
"""Twelve seconds. Phases close early, so only an absent participant makes a round take longer."""
BUDGET: Final = Amount(10_000 * AIOS)
BOND: Final = Amount(AIOS)
SLICE_PRICE: Final = Amount(AIOS)


def write_digits(layout: Layout, plan: Plan) -> None:
    """The `data.npz` of each worker and examiner (x: (rows, 64), y: (rows,)), and the two blobs."""
    _, test = load_digits_split(TEST_ROWS)
    if plan.workers:
        for worker, data in zip(plan.workers, divide_among(len(plan.workers)), strict=True):
            folder = layout.worker(worker.name)
            folder.mkdir(parents=True, exist_ok=True)
            save_local_data(folder / "data.npz", data)
    for place, name in enumerate(EXAMINERS):
        own = slice(place, None, len(EXAMINERS))
        layout.examiner(name).mkdir(parents=True, exist_ok=True)
        save_local_data(layout.examiner(name) / "data.npz", LocalData(test.x[own], test.y[own]))
    layout.digits.mkdir(parents=True, exist_ok=True)
    layout.test_shard.write_bytes(write_shard(make_shard(test.x, test.y)))
    layout.base_model.write_bytes(write_parameters(initial_parameters(MODEL, MODEL_SEED)))


def divide_among(workers: int) -> list[LocalData]:
    """The training rows of each worker. Of up to TRAINING_MAX workers, all have enough to train."""
    train, _ = load_digits_split(TEST_ROWS)
    split = similarity_split(train.y, workers, 1.0, SPLIT_SEED)
    return [LocalData(train.x[rows], train.y[rows]) for rows in split]


def slice_rows(rounds: int) -> int | None:
    """Rows that each examiner reveals in a round. None if they would be too few."""
    rows = TEST_ROWS // len(EXAMINERS) // rounds
    return rows if rows >= SLICE_ROWS_MIN else None


def make_offer(layout: Layout, name: str, rounds: int, rows: int) -> OfferRows:
    """Divide the rows of an examiner into slices, and store them where it looks for them."""
    folder = layout.examiner(name)
    slices = divide_rows(load_local_data(folder / "data.npz"), rows, rounds)
    root = SliceStore(folder / OFFERED).save(slices)
    shape = RowShape(rows, MODEL.layers[0], MODEL.layers[-1])
    return OfferRows(
        root, rounds, shape, SLICE_PRICE, PRESETS[read_plan(layout).preset].worker_bond_min
    )


def digits_task(
    layout: Layout, plan: Plan, rounds: int, examiners: tuple[OfferId, ...] = ()
) -> SubmitTask:
    """The task for the blobs of `write_digits`. A round stays valid if one worker is absent.

    examiners: their offers from `make_offer`. Without them, the test rows are public.
    """
    seats = max(1, len(plan.workers))
    rows = slice_rows(rounds) if examiners else None
    # The shard of a migrated testnet has other rows than today's.
    shard = layout.test_shard.read_bytes()
    public_rows = len(read_shard(shard, MODEL.layers[0], MODEL.layers[-1]).labels)
    return SubmitTask(
        model=MODEL,
        base=cid_of(layout.base_model.read_bytes()),
        plan=TRAINING,
        aggregation=DEFAULT_AGGREGATION,
        test_shard=None if rows else cid_of(shard),
        test_rows=len(examiners) * rows if rows else public_rows,
        examiners=examiners,
        update_limit=UPDATE_LIMIT,
        rounds=rounds,
        seats=seats,
        updates_min=max(1, seats - 1),
        commit_blocks=WINDOW_BLOCKS,
        reveal_blocks=WINDOW_BLOCKS,
        attest_blocks=WINDOW_BLOCKS,
        budget=BUDGET,
        bond=BOND,
    )


def score_model(blob: bytes) -> Score:
    """Score of a model on the rows of all examiners."""
    _, test = load_digits_split(TEST_ROWS)
    return evaluate(MODEL, read_model(blob, MODEL), make_shard(test.x, test.y))


def train_without(rounds: int, workers: int, hostile: int) -> Score:
    """Score of the demo's model if the last `hostile` of its workers did not take part."""
    _, test = load_digits_split(TEST_ROWS)
    data = divide_among(workers)[: workers - hostile]
    model = initial_parameters(MODEL, MODEL_SEED)
    for number in range(rounds):
        seed = Hash(number.to_bytes(32, "big"))
        updates = [train_update(MODEL, TRAINING, model, own, seed, DpSgd()) for own in data]
        combined = aggregate(DEFAULT_AGGREGATION, np.stack(updates), (1,) * len(data), seed)
        model = next_model(model, combined.delta)
    return evaluate(MODEL, model, make_shard(test.x, test.y))


def train_centrally(rounds: int) -> Score:
    """Score of the same model, trained with as many passes over all rows in one place."""
    train, test = load_digits_split(TEST_ROWS)
    passes = TrainingPlan(TRAINING.epochs * rounds, TRAINING.batch, TRAINING.learning_rate)
    base = initial_parameters(MODEL, MODEL_SEED)
    data = LocalData(train.x, train.y)
    parameters = train_model(MODEL, passes, base, data, seed=MODEL_SEED)
    return evaluate(MODEL, parameters, make_shard(test.x, test.y))
