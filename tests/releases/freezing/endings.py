"""The part of the story in which tasks and rounds end otherwise than planned."""

from dataclasses import replace

from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.learning.phases import Cause
from p2p_aios.ledger.learning.records import Ending, RoundPhase
from p2p_aios.ledger.lookup import read_task
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.types.learning import (
    UNFIT,
    CancelTask,
    DeclineSeat,
    NamedContributor,
    RoundResult,
    SeatRefusal,
)
from p2p_aios.types.learning_events import RoundVoided
from p2p_aios.types.model import ModelKind, ModelSpec, RecipeTerms
from p2p_aios.types.rows import OfferRows, RowShape
from p2p_aios.units import AIOS
from tests.releases.freezing.learning import (
    ALICE,
    BOB,
    EXAMINERS,
    MODULE,
    SLICE_ROWS,
    make_task,
)
from tests.releases.freezing.models import BASE, BUDGET, plan
from tests.releases.freezing.rounds import COLUMNS, Round
from tests.releases.freezing.stage import KEYS, Stage


async def end_tasks(stage: Stage) -> None:
    await _stop_and_cancel(stage)
    await _decline(stage)
    await _void_rounds(stage)
    await _return_test_rows(stage)
    await _agree_nearly(stage)


async def _stop_and_cancel(stage: Stage) -> None:
    spec, rows = plan(stage, "approved", rounds=5, patience=1, epsilon=8, name="impatient")
    task = await stage.submit(ALICE, spec)
    for factor in (1, 0):
        await _send_updates(current := Round(stage, task, rows), factor)
        await current.judge()
    assert read_task(stage.reader, task).ending == Ending.STOPPED_EARLY

    # Its updates are public, so the round goes on.
    task = await stage.submit(ALICE, spec)
    await _send_updates(current := Round(stage, task, rows))
    await stage.do((ALICE, CancelTask(task)))
    await current.judge()


async def _decline(stage: Stage) -> None:
    """A fine-tuning has its price, but nobody trains for it."""
    recipe = RecipeTerms(stage.blobs.put(b"recipe"), 10**6, True, BASE, frozen_work=10**7)
    model = ModelSpec(ModelKind.RECIPE, (COLUMNS, 3), size=83, recipe=recipe)
    task = await stage.submit(BOB, replace(make_task(stage, rounds=3), model=model))
    refusals = (
        (seat, DeclineSeat(task, 0, SeatRefusal("no_rows", "not today", is_final=place < 2)))
        for place, seat in enumerate(await Round(stage, task).seats())
    )
    await stage.do(*refusals)
    await Round(stage, task).seats()
    await stage.do((BOB, CancelTask(task)))


async def _send_updates(current: Round, factor: int = 1) -> None:
    seats = await current.seats()
    updates = {seat: replace(current.train(seat, factor), budget=BUDGET) for seat in seats}
    await current.commit(updates)
    await current.reveal(updates)


async def _void_rounds(stage: Stage) -> None:
    """Nobody reveals; too few do; the panel stops halfway; and it cannot read the test rows."""
    shard = stage.blobs.put(b"no rows")
    task = await stage.submit(BOB, make_task(stage, rounds=5, updates_min=3, test_shard=shard))
    for revealing in (0, 2, 4):
        current = Round(stage, task)
        updates = {seat: current.train(seat) for seat in await current.seats()}
        await current.commit(updates)
        if revealing:
            await current.reveal(dict(list(updates.items())[:revealing]))
            await current.inspect()
        await stage.until(lambda current=current: current.record.phase is RoundPhase.VOIDED)
    await _send_updates(current := Round(stage, task))
    await current.inspect()
    await current.attest(
        dict.fromkeys(current.panel, RoundResult(current.record.base, UNFIT, (), 0))
    )
    causes = [Cause.TOO_FEW, Cause.TOO_FEW, Cause.NO_QUORUM, Cause.UNFIT]
    assert [voided.code for voided in stage.seen(RoundVoided)[-4:]] == [c.value for c in causes]


async def _return_test_rows(stage: Stage) -> None:
    """Tasks wait for a contributor that never comes. The third gets the slices of the first."""
    offer = OfferRows(sha256(b"slices"), 6, RowShape(SLICE_ROWS, COLUMNS, 3), AIOS, 10 * AIOS)
    offers = await stage.do(*((examiner, offer) for examiner in EXAMINERS))
    spec = make_task(
        stage,
        rounds=2,
        test_shard=None,
        test_rows=3 * SLICE_ROWS,
        examiners=tuple(receipt.transaction for receipt in offers),
        contributors=(NamedContributor(KEYS["stranger"].address),),
        commit_blocks=16,
    )
    first, second = await stage.submit(BOB, spec), await stage.submit(BOB, spec)
    await stage.do((BOB, CancelTask(first)))
    third = await stage.submit(BOB, spec)
    await stage.do((BOB, CancelTask(third)), (BOB, CancelTask(second)))


async def _agree_nearly(stage: Stage) -> None:
    """The scores of a PyTorch module differ between machines. Those of one validator are wrong."""
    spec = make_task(stage, aggregation=Aggregation(AggregationRule.MEAN))
    current = Round(stage, await stage.submit(BOB, replace(spec, model=MODULE)))
    current.spec = spec  # an MLP with as many parameters stands in for the module
    await _send_updates(current)
    await current.inspect()
    result, results = current.calculate(), {}
    for place, member in enumerate(current.panel):
        loss = result.score.loss + (10**9 if member == KEYS["cheat"] else place)
        results[member] = replace(result, score=replace(result.score, loss=loss))
    await current.attest(results)
    assert current.record.phase is RoundPhase.SETTLED
