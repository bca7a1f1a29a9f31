"""The part of the story in which models are trained: every family, and every aggregation."""

from dataclasses import replace
from pathlib import Path

from compute.contributor.data.slices import SliceStore, divide_rows
from compute.exact.parameters import write_parameters
from compute.exact.shard import make_shard, write_shard
from compute.models.initial import initial_parameters
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.types.aggregation import (
    DEFAULT_AGGREGATION,
    Aggregation,
    AggregationRule,
    Preparation,
)
from p2p_aios.types.compute import JobKind, RegisterWorker, RetireWorker
from p2p_aios.types.datasets import DataUse, Purpose
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.learning_events import TaskFinished
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan, count_classes
from p2p_aios.types.rows import OfferRows, RevealRows, RowShape, WithdrawRows
from p2p_aios.units import AIOS
from tests.releases.freezing.rounds import COLUMNS, Round, make_rows, play_to_the_end
from tests.releases.freezing.stage import KEYS, Stage

ALICE, BOB = KEYS["alice"], KEYS["bob"]
TRAINERS = [KEYS[f"trainer {number}"] for number in range(5)]
EXAMINERS = [KEYS[f"examiner {number}"] for number in range(3)]
SLICE_ROWS = 15
MLP = ModelSpec(ModelKind.MLP, (COLUMNS, 8, 3))
MODULE = ModelSpec(ModelKind.TORCH, (COLUMNS, 3), module="nets.small:Net", size=83)
MODELS = (
    ModelSpec(ModelKind.LINEAR, (COLUMNS, 3)),
    ModelSpec(ModelKind.LOGISTIC, (COLUMNS, 1)),
    replace(MLP, activation=Activation.SIGMOID),
)
AGGREGATIONS = (
    Aggregation(AggregationRule.MEAN, (Preparation.CLIPPING,), clip_norm=1 << 23),
    Aggregation(AggregationRule.WEIGHTED_MEAN),
    Aggregation(AggregationRule.MEDIAN, (Preparation.BUCKETING,), hostile=1, bucket_size=2),
    Aggregation(AggregationRule.TRIMMED_MEAN, (Preparation.MIXING,), hostile=1),
    Aggregation(AggregationRule.MEAMED, (Preparation.ADAPTIVE_CLIPPING,), hostile=1),
    Aggregation(AggregationRule.KRUM, hostile=1),
    Aggregation(AggregationRule.MULTI_KRUM, hostile=1),
    Aggregation(AggregationRule.GEOMETRIC_MEDIAN),
)


def make_task(stage: Stage, model: ModelSpec = MLP, **changes) -> SubmitTask:
    """One round of four contributors, with public test rows."""
    test = make_rows(0, count_classes(model))
    task = SubmitTask(
        model=model,
        base=stage.blobs.put(write_parameters(initial_parameters(model, b"frozen"))),
        plan=TrainingPlan(epochs=2, batch=10, learning_rate=10**8),
        aggregation=DEFAULT_AGGREGATION,
        test_shard=stage.blobs.put(write_shard(make_shard(test.x, test.y))),
        test_rows=len(test.y),
        update_limit=1 << 26,
        rounds=1,
        seats=4,
        updates_min=1,
        commit_blocks=3,
        reveal_blocks=3,
        attest_blocks=4,
        budget=30 * AIOS,
        bond=AIOS,
    )
    return replace(task, **changes)


async def register_trainers(stage: Stage) -> None:
    home, kinds = KEYS["keeper"].address, (JobKind.TRAIN,)
    await stage.do(
        *(
            (trainer, RegisterWorker(home, 2, kinds, (10 + 5 * number) * AIOS))
            for number, trainer in enumerate(TRAINERS)
        )
    )


async def train_models(stage: Stage, dataset: bytes, scratch: Path) -> None:
    """Ends with three contributors, and without an open task."""
    await stage.do((BOB, make_task(stage, budget=10**9 * AIOS)), code="funds_insufficient")
    await _train_with_examiners(stage, SliceStore(scratch))
    for number, aggregation in enumerate(AGGREGATIONS):
        data = DataUse((dataset,), Purpose.RESEARCH) if number == 0 else None
        changes = {"aggregation": aggregation, "seats": 5, "updates_min": 5, "data": data}
        task = make_task(stage, MODELS[number % len(MODELS)], **changes)
        await play_to_the_end(stage, await stage.submit(BOB, task))
    await _leave_a_module_untrained(stage)
    await stage.do(*((trainer, RetireWorker()) for trainer in TRAINERS[3:]))


async def _train_with_examiners(stage: Stage, slices: SliceStore) -> None:
    """Secret test rows. In each round somebody else fails."""
    roots, offers, shape = {}, [], RowShape(SLICE_ROWS, COLUMNS, 3)
    for number, examiner in enumerate(EXAMINERS):
        roots[examiner] = slices.save(divide_rows(make_rows(1000 + number), SLICE_ROWS))
        offer = OfferRows(roots[examiner], 4, shape, AIOS, 10 * AIOS)
        offers.append(await stage.submit(examiner, offer))
    secret = {"test_shard": None, "test_rows": 3 * SLICE_ROWS, "examiners": tuple(offers)}
    task = await stage.submit(ALICE, make_task(stage, rounds=3, **secret))
    await stage.do((EXAMINERS[0], WithdrawRows(offers[0])), code="offer_in_use")

    async def begin(factors: tuple[int, ...], revealing: int, examiners: int) -> Round:
        current = Round(stage, task)
        pairs = zip(await current.seats(), factors, strict=True)
        updates = {seat: current.train(seat, factor) for seat, factor in pairs}
        await current.commit(updates)
        await current.reveal(dict(list(updates.items())[:revealing]))
        shown = []
        for examiner in EXAMINERS[:examiners]:
            blob, path = slices.find(roots[examiner], current.number)
            shown.append((examiner, RevealRows(task, current.number, stage.blobs.put(blob), path)))
        await stage.do(*shown)
        return current

    # One update harms the model, one is beyond the limit, and one validator lies.
    await (await begin((1, 1, -2, 40), revealing=4, examiners=3)).judge(liar=KEYS["cheat"])
    # A contributor and an examiner reveal nothing.
    await (await begin((1, 1, 1, 1), revealing=3, examiners=2)).judge()
    # The panel says nothing.
    last = await begin((1, 1, 1, 1), revealing=4, examiners=3)
    await stage.until(lambda: last.record.phase is RoundPhase.VOIDED)
    await stage.do((EXAMINERS[0], WithdrawRows(offers[0])))


async def _leave_a_module_untrained(stage: Stage) -> None:
    """A task for a PyTorch module, to which nobody commits."""
    task = await stage.submit(BOB, replace(make_task(stage), model=MODULE))
    await stage.until(lambda: task in [event.task for event in stage.seen(TaskFinished)])
