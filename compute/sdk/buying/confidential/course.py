"""Keeps the course of a confidential training in its journal: which state has led to which.

An entry of the journal is one part that begins with one state. It is added when that state is
accepted, and never changes, so an order can always be encrypted again to the same bytes. If a
state is discarded, the entries after it are left aside, unless the same state comes again.
"""

import os
from dataclasses import dataclass
from functools import cached_property
from typing import Annotated, Final

from compute.batch.encryption import OpenedPart
from compute.fitting.api import FitPlan, FitState, judge_state, read_state
from compute.fitting.confidential import TrainingRow
from compute.fitting.options import TRIALS_MAX
from compute.sdk.buying.journal import PartEntry, PartJournal
from p2p_aios.codec import schema
from p2p_aios.codec.cid import matches
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Corrupt
from p2p_aios.types.engines import EnginePart, EngineSpec
from p2p_aios.types.trainings import TRAINING_ENGINE, PartNumber, TrainingWork
from p2p_aios.types.views import Natural
from p2p_aios.units import Cid, Hash

_PREFIX: Final = "start "


@dataclass(frozen=True, slots=True)
class StoredTrial:
    work: TrainingWork
    part_ms: Natural
    checkpoint_bytes: Natural
    """At most."""


@dataclass(frozen=True, slots=True)
class StoredTraining:
    """With the blobs, it is all that a cancellation needs to check a part."""

    trials: Annotated[tuple[StoredTrial, ...], Size(1, TRIALS_MAX)]
    base_name: Annotated[str, Size(0, 4096)]
    """Its name, or the whole path of its folder."""


@dataclass(frozen=True, slots=True)
class PartStart:
    """What an entry of the journal is to calculate."""

    number: Natural
    """Of the entry."""
    trial: Natural
    part: PartNumber
    before: Cid | None


def begin_course(journal: PartJournal, identity: Hash, plan: FitPlan) -> None:
    """Forget the journal's work, and enter the first part of each trial."""
    trials = tuple(StoredTrial(it.work, it.part_ms, it.checkpoint_bytes) for it in plan.trials)
    base = str(plan.options.base or "")
    stored = StoredTraining(trials, os.path.abspath(base) if os.path.isdir(base) else base)
    journal.begin(identity, [PartEntry(0, 1, trial.part_ms) for trial in trials])
    with journal.together():
        journal.note_fact("training", schema.encode(stored))
        for trial in range(len(trials)):
            _note_start(journal, PartStart(trial, trial, 0, None))


class TrainingCourse:
    """The parts of all trials. It is also their `OrderedWork`."""

    slowness = 1

    def __init__(self, journal: PartJournal, plan: FitPlan | None) -> None:
        """plan: None in a cancellation, which has only the journal."""
        self._journal, self._planned = journal, plan.blobs if plan else {}
        self._features = plan.features if plan else None
        stored = schema.decode(StoredTraining, journal.read("fact", "training"))
        self.trials, self.base_name = stored.trials, stored.base_name
        self.starts = {it.number: it for it in journal.read_records(_PREFIX, PartStart)}
        self._numbers = {(it.trial, it.before): it.number for it in self.starts.values()}
        self.passed: list[list[int]] = [[] for _ in self.trials]
        """For each trial, the entries whose states count, in their order."""
        self.current: list[int | None] = [None] * len(self.trials)
        """For each trial, the entry that comes next. None after its last state."""
        for trial in range(len(self.trials)):
            self.follow(trial)

    @cached_property
    def spec(self) -> EngineSpec:
        work = self.trials[0].work
        return EngineSpec(TRAINING_ENGINE, b"", work.inputs, work.base)

    @cached_property
    def blobs(self) -> tuple[bytes, ...]:
        return tuple(map(self.load, self.spec.blobs))

    @property
    def title(self) -> str:
        return self.spec.base.title if self.spec.base else "tables"

    def id_of(self, trial: int) -> Hash:
        """Give the id that the parts of a trial name on the chain."""
        return sha256(self._journal.read("fact", "identity") + trial.to_bytes(4))

    def count_parts(self, trial: int) -> int:
        """Count the parts of a trial. Fewer than planned, if it has stopped early."""
        is_done = self.current[trial] is None
        return len(self.passed[trial]) if is_done else self.trials[trial].work.parts

    def state_after(self, number: int) -> Cid | None:
        stored = self._journal.read("results", number)
        return Cid(stored) if stored else None

    def load(self, cid: Cid) -> bytes:
        """Read a recipe, a piece of the rows or a state. Raises Corrupt."""
        if cid in self._planned:
            return self._planned[cid]
        if not matches(cid, blob := self._journal.load_blob(cid)):
            why = f"{self._journal.path} is damaged; without it, the training is paid anew"
            raise Corrupt("batch_journal_damaged", why)
        return blob

    def judge(self, number: int, state: bytes) -> FitState:
        """Read a state after an entry, as `judge_state` does."""
        return judge_state(state, self.trials[self.starts[number].trial].work, self._features)

    def open_part(self, number: int) -> OpenedPart:
        """Write an entry as its worker will read it."""
        start, spec, blobs = self.starts[number], self.spec, self.blobs
        work = self.trials[start.trial].work
        row = schema.encode(TrainingRow(self.load(work.recipe), work.parts, start.part))
        if start.before is not None:
            spec = EngineSpec(spec.engine, b"", (*spec.blobs, start.before), spec.base)
            blobs = (*blobs, self.load(start.before))
        return OpenedPart(EnginePart(spec, 1, self.id_of(start.trial), number + 1), (row,), blobs)

    def keep_state(self, number: int, cid: Cid, state: bytes) -> None:
        """Store the accepted state after an entry, and enter the part that begins with it."""
        start, journal = self.starts[number], self._journal
        journal.keep_blob(cid, state)
        if (start.trial, cid) not in self._numbers and not read_state(state).is_last:
            after = PartStart(len(journal.parts), start.trial, start.part + 1, cid)
            journal.add_part(PartEntry(0, 1, self.trials[start.trial].part_ms))
            _note_start(journal, after)
            self.starts[after.number], self._numbers[start.trial, cid] = after, after.number

    def follow(self, trial: int) -> None:
        """Find out how far a trial has come, after one of its states was accepted or discarded."""
        passed, number = list[int](), self._numbers.get((trial, None))
        while number is not None and (state := self.state_after(number)):
            passed.append(number)
            number = self._numbers.get((trial, state))
        self.passed[trial], self.current[trial] = passed, number


def _note_start(journal: PartJournal, start: PartStart) -> None:
    journal.note_fact(f"{_PREFIX}{start.number}", schema.encode(start))
