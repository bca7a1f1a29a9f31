"""The part of the story in which trainings are bought. `bought` has real rows and workers."""

from dataclasses import replace

from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.compute.trainings.records import (
    TRAINING_AUDITS,
    TRAININGS,
    TrainingJob,
    TrainingStatus,
)
from p2p_aios.ledger.learning.models import get_model
from p2p_aios.types.compute import CancelJob, JobKind, RegisterWorker, ReportWorker
from p2p_aios.types.datasets import DataUse, Purpose
from p2p_aios.types.model_records import ModelRecorded, PublishTraining
from p2p_aios.types.trainings import (
    PartOutcome,
    ReportPart,
    RevealPart,
    SealPart,
    SubmitTraining,
    TrainingEnded,
    TrainingWork,
    part_seal,
    training_id,
)
from p2p_aios.units import AIOS
from tests.ledger.agents.entries import entry
from tests.releases.freezing.learning import BOB
from tests.releases.freezing.models import BASES
from tests.releases.freezing.stage import BY_ADDRESS, KEYS, Stage
from tests.releases.freezing.validators import KEEPER, WINDOW_BLOCKS

FITTERS = [KEYS[f"fitter {number}"] for number in range(4)]
INPUTS = RECIPE, ROWS = b"a recipe", b"prepared rows"
ORDER = SubmitTraining(TrainingWork(cid_of(RECIPE), (cid_of(ROWS),), parts=3), AIOS // 10, 4)
WRONG = PartOutcome(cid_of(b"a wrong state"), is_last=False)


class Training:
    """Plays the workers and the committee for one training of bob."""

    def __init__(self, stage: Stage, id: bytes) -> None:
        self.stage, self.id = stage, id

    @property
    def record(self) -> TrainingJob:
        return self.stage.state.require(TRAININGS, self.id)

    def calculate(self) -> PartOutcome:
        part = self.record.part
        return PartOutcome(self.stage.blobs.put(b"state %d" % part), part + 1 == ORDER.work.parts)

    async def workers(self) -> list:
        """Wait until two have the current part."""
        await self.stage.until(lambda: sum(bool(seat.deadline) for seat in self.record.seats) == 2)
        return [BY_ADDRESS[seat.worker] for seat in self.record.seats]

    async def seal(self, worker, outcome: PartOutcome) -> None:
        part = self.record.part
        seal = part_seal(self.stage.chain.chain_id, self.id, part, worker.address, outcome)
        await self.stage.do((worker, SealPart(self.id, part, seal)))

    async def seal_rest(self) -> None:
        for worker, seat in zip(await self.workers(), self.record.seats, strict=True):
            if seat.seal is None:
                await self.seal(worker, self.calculate())

    async def audit(self, outcome: PartOutcome | None) -> None:
        await self.stage.until(lambda: self.record.status is TrainingStatus.AUDITING)
        audit = self.stage.state.require(TRAINING_AUDITS, self.id)
        report = ReportPart(self.id, audit.number, outcome, audit.must_repeat)
        for member in self.stage.committee(audit.panel):
            is_newest = self.stage.state.require(TRAINING_AUDITS, self.id).number == audit.number
            if is_newest and self.record.status is TrainingStatus.AUDITING:
                await self.stage.do((member, report), fee=0)

    async def pass_part(self) -> None:
        first, _ = await self.workers()
        await self.seal_rest()
        await self.stage.do((first, RevealPart(self.id, self.record.part, self.calculate())))
        await self.audit(self.calculate())


async def buy_trainings(stage: Stage, model: int, dataset: bytes) -> None:
    """One is cancelled, goes on, and becomes an agent with the weights of `model`. One fails."""
    offer = RegisterWorker(KEEPER.address, 2, (JobKind.BATCH,), 10 * AIOS, batches=BASES)
    await stage.do(*((fitter, replace(offer, arithmetic=2)) for fitter in FITTERS))
    use = DataUse((dataset,), Purpose.RESEARCH)
    training = await _order(stage, data=use)
    await stage.do((BOB, CancelJob(training.id)))
    await training.pass_part()
    await stage.until(lambda: stage.seen(TrainingEnded))
    await _order(stage, data=use)
    record = stage.ask(get_model, model)
    publishing = PublishTraining("bought", record.model, record.best, record.features, training.id)
    await stage.do((BOB, publishing), code="model_untrained")
    await _replace_workers(stage, training)
    await stage.do((BOB, publishing))
    await stage.do((BOB, entry(BOB, name="bought", model=stage.seen(ModelRecorded)[-1].number)))
    unrevealed = await _order(stage, attempt=1)
    await unrevealed.seal_rest()
    for _ in range(3):
        await unrevealed.audit(None)
    codes = [ended.code for ended in stage.seen(TrainingEnded)]
    assert codes == ["job_cancelled", None, "audit_undecided"], codes


async def leave_training_open(stage: Stage) -> dict:
    """One of its workers has sealed the first part."""
    training = await _order(stage, attempt=2, window_blocks=WINDOW_BLOCKS)
    first, _ = await training.workers()
    await training.seal(first, training.calculate())
    return {"training": training.id.hex()}


async def _order(stage: Stage, **changes) -> Training:
    for blob in INPUTS:
        stage.blobs.put(blob)
    order = replace(ORDER, **changes)
    await stage.do((BOB, order))
    training = Training(stage, training_id(BOB.address, order.work, order.attempt))
    await training.workers()
    return training


async def _replace_workers(stage: Stage, training: Training) -> None:
    """In one part, a worker lies. In the next, one stops, and its successor is late."""
    _, liar = await training.workers()
    await training.seal(liar, WRONG)
    await training.pass_part()
    faithful, stopping = await training.workers()
    await training.seal(faithful, training.calculate())
    await stage.do((stopping, ReportWorker(False)))
    await stage.until(lambda: len(training.record.missed) == 2)
    await stage.do((stopping, ReportWorker(True)))
    await training.pass_part()
