"""One training on a chain whose workers and validators the test plays."""

from dataclasses import replace

from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.compute.queries import GetJob
from p2p_aios.ledger.compute.trainings.progress import get_training_progress
from p2p_aios.ledger.compute.trainings.records import TRAINING_AUDITS, TRAININGS
from p2p_aios.ledger.state import State
from p2p_aios.types.trainings import (
    PartOutcome,
    ReportPart,
    RevealPart,
    SealPart,
    SubmitTraining,
    TrainingWork,
    part_seal,
    training_id,
)
from tests.ledger.compute.test_batch_parts import PRICE, batch_offer
from tests.ledger.compute.test_jobs import BY_ADDRESS
from tests.ledger.world import ALICE, WORKERS, World, cid

WORK = TrainingWork(cid("recipe"), (cid("rows"),), parts=3)
ORDER = SubmitTraining(WORK, PRICE, window_blocks=4)
WRONG = PartOutcome(cid("poisoned"), False)


def right(part):
    return PartOutcome(cid(f"state {part}"), part == WORK.parts - 1)


def trainer_offer(**changes):
    return replace(batch_offer(), **{"arithmetic": 2, **changes})


def training_world(workers=3, version=5, **changes):
    chapters = (
        replace(e, version=version) if e.chapter == "compute" else e for e in FIRST_EDITIONS
    )
    world = World(chapters=tuple(chapters))
    world.do(*((worker, trainer_offer(**changes)) for worker in WORKERS[:workers]))
    return world


class Played:
    def __init__(self, world, **changes):
        self.world, self.order = world, replace(ORDER, **changes)
        self.id = training_id(ALICE.address, self.order.work, self.order.attempt)
        assert world.do((ALICE, self.order)) == ("ok",)
        world.block()

    @property
    def record(self):
        return State(self.world.state).require(TRAININGS, self.id)

    @property
    def audit(self):
        return State(self.world.state).require(TRAINING_AUDITS, self.id)

    @property
    def progress(self):
        return get_training_progress.answer(self.world.state, self.world.params, GetJob(self.id))

    @property
    def workers(self):
        return [seat.worker for seat in self.record.seats]

    def seal(self, worker, outcome):
        part = self.record.part
        seal = part_seal(self.world.chain_id, self.id, part, worker, outcome)
        return self.world.do((BY_ADDRESS[worker], SealPart(self.id, part, seal)))[0]

    def reveal(self, worker, outcome):
        action = RevealPart(self.id, self.record.part, outcome)
        return self.world.do((BY_ADDRESS[worker], action))[0]

    def deliver(self, first, second):
        """Both seal, the first reveals, and the audit opens."""
        one, other = self.workers
        assert self.seal(one, first) == self.seal(other, second) == self.reveal(one, first) == "ok"
        self.world.block()

    def report(self, outcome, *validators, is_repeated=True):
        action = ReportPart(self.id, self.audit.number, outcome, is_repeated)
        assert set(self.world.say(action, *(validators or (0, 1, 2)))) == {"ok"}

    def pass_part(self):
        outcome = right(self.record.part)
        self.deliver(outcome, outcome)
        self.report(outcome, is_repeated=self.audit.must_repeat)
        self.world.block()
