"""The contents of a confidential training: its recipes, its rows, and the states of its parts."""

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Annotated

import trio

from compute.batch.concealing import concealing
from compute.batch.encryption import (
    EncryptedModel,
    OpenedPart,
    PartCipher,
    decrypt_state,
    encrypt_model,
)
from compute.fitting.api import (
    FailureCause,
    FitPlan,
    FitState,
    judge_state,
    read_recipe,
    read_state,
)
from compute.fitting.confidential import TrainingRow, run_opened
from compute.fitting.options import TRIALS_MAX
from compute.models.overtime import dropping_when
from compute.pretrained.api import find_base, open_base
from compute.sdk.buying.confidential.parts import Outputs
from compute.sdk.buying.confidential.secrecy import require_job_key
from compute.sdk.buying.confidential.terms import PROGRAM_BYTES, CheckEffort
from compute.sdk.buying.core.course import Course
from compute.sdk.buying.core.messages import Check, Checked
from compute.sdk.buying.core.records import PartEntry, PartStart
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.trials import describe_training
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, matches
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Corrupt
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.trainings import TrainingWork
from p2p_aios.types.views import Natural
from p2p_aios.units import ZERO_HASH, Cid, Hash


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


def begin_course(journal: PartJournal, identity: Hash, plan: FitPlan) -> None:
    """Forget the journal's work, and enter the first part of each trial."""
    trials = tuple(StoredTrial(it.work, it.part_ms, it.checkpoint_bytes) for it in plan.trials)
    base = str(plan.options.base or "")
    stored = StoredTraining(trials, os.path.abspath(base) if os.path.isdir(base) else base)
    journal.begin(identity, [PartEntry(0, 1, trial.part_ms) for trial in trials])
    with journal.together():
        journal.note_fact("training", schema.encode(stored))
        journal.store([PartStart(trial, trial, 0, None) for trial in range(len(trials))])


class TrainingStates:
    """The `Contents` of a training. In the journal, a part's result is the CID of its state."""

    group_rows = 1
    sample_rows: Sequence[int] = ()

    def __init__(self, journal: PartJournal, plan: FitPlan | None) -> None:
        """plan: None in a cancellation, which has only the journal."""
        self._journal, self._planned = journal, plan.blobs if plan else {}
        self._features, self._key = plan.features if plan else None, require_job_key(journal)
        stored = schema.decode(StoredTraining, journal.read("fact", "training"))
        self.trials, self._base_name = stored.trials, stored.base_name
        self.work = describe_training(journal, self.trials[0].work)
        fetched = (number for number, part in enumerate(journal.parts) if part.is_fetched)
        states = {number: Cid(journal.read("results", number)) for number in fetched}
        starts = journal.read_records("start ", PartStart)
        self.course = Course(self.work.id, starts, states, len(self.trials))
        for number, cid in states.items():
            is_last = not self.course.has_part_after(number)
            if is_last and self._judge(number, self.load(cid)).failure is FailureCause.STATE:
                self.course.unusable.add(cid)

    @cached_property
    def blobs(self) -> tuple[bytes, ...]:
        """The prepared rows."""
        return tuple(map(self.load, self.work.spec.blobs))

    @cached_property
    def model(self) -> EncryptedModel:
        return encrypt_model(self._key, self.work.spec, self.blobs)

    def count_parts(self, trial: int) -> int:
        """Count the parts of a trial. Fewer than planned, if it has stopped early."""
        is_done = self.course.current[trial] is None
        return len(self.course.passed[trial]) if is_done else self.trials[trial].work.parts

    def estimate_check(self, share: float) -> CheckEffort:
        """Estimate what it takes to repeat this share of the parts that are left."""
        work_ms = sum(
            (self.count_parts(number) - len(self.course.passed[number])) * trial.part_ms
            for number, trial in enumerate(self.trials)
        )
        base = self.work.spec.base
        # The rows are held in plain, encrypted and unpacked, and so are the two workers' states.
        held = sum(map(len, self.blobs)) + 2 * max(it.checkpoint_bytes for it in self.trials)
        memory_bytes = PROGRAM_BYTES + 3 * held + (4 * base.parameters if base else 0)
        return CheckEffort(share * work_ms / 1000, memory_bytes)

    def list_states(self) -> list[list[Cid]]:
        """List the states that count, for each trial after each part."""
        return [[self.course.states[number] for number in it] for it in self.course.passed]

    def load(self, cid: Cid) -> bytes:
        """Read a recipe, a piece of the rows or a state. Raises Corrupt."""
        if cid in self._planned:
            return self._planned[cid]
        if not matches(cid, blob := self._journal.load_blob(cid)):
            why = f"{self._journal.path} is damaged; without it, the training is paid anew"
            raise Corrupt("batch_journal_damaged", why)
        return blob

    def encrypt_model(self, number: int) -> EncryptedModel:
        rows, before = self.model, self.course.starts[number].before
        if before is None:
            return rows
        spec = replace(self.work.spec, blobs=(before,))
        state = encrypt_model(self._key, spec, [self.load(before)])
        both = replace(rows.spec, blobs=rows.spec.blobs + state.spec.blobs)
        return EncryptedModel(both, rows.blobs + state.blobs)

    def encrypt_rows(self, cipher: PartCipher) -> bytes:
        opened = self._open_part(cipher.part.part - 1)
        return cipher.encrypt_rows(self._key, opened.part.spec, opened.rows)

    def count_held(self, number: int) -> int:
        start = self.course.starts[number]
        return self.trials[start.trial].checkpoint_bytes * (2 if start.before else 1)

    def prepare_check(self) -> None:
        is_due = self._journal.cost().locked or any(it is not None for it in self.course.current)
        if is_due and (base := self.work.spec.base) is not None:
            open_base(self._base_name)  # The process of a cancellation has not opened it.
            find_base(base)

    def judge(self, check: Check, outputs: Outputs, known: bytes) -> Checked:
        cids, unreadable, state = dict[Hash, Cid](), {}, b""
        for order, (cipher, output) in outputs.items():
            if (opened := decrypt_state(cipher.key.outer, output)) is None:
                unreadable[order.job] = 0
            else:
                state, cids[order.job] = opened, cid_of(opened)
        if unreadable:  # The other copy has then nothing to be compared with, and waits.
            return Checked(check, unreadable, 0, b"")
        if known:
            cids[ZERO_HASH] = Cid(known)
        is_agreed = len(cids) > 1 and len(set(cids.values())) == 1
        if is_agreed and not check.sample_rows and self._is_usual(check.number, state):
            return Checked(check, {}, 0, state, is_last=read_state(state).is_last)
        right = cid_of(state := self._repeat(check.number))
        wrong = {job: 0 for job, cid in cids.items() if cid != right}
        if len(wrong) == len(cids):
            return Checked(check, wrong, 1, b"")
        is_last = read_state(state).is_last
        is_unusable = is_last and self._judge(check.number, state).failure is FailureCause.STATE
        return Checked(check, wrong, 1, state, is_last, is_unusable)

    def _judge(self, number: int, state: bytes) -> FitState:
        work = self.trials[self.course.starts[number].trial].work
        return judge_state(state, work, self._features)

    def _is_usual(self, number: int, blob: bytes) -> bool:
        """Tell whether a state can follow this part, and is no failure, which is cheap to fake."""
        start = self.course.starts[number]
        work, state = self.trials[start.trial].work, self._judge(number, blob)
        steps = (start.part + 1) * read_recipe(self.load(work.recipe)).part_steps
        can_go_on = state.is_last or (start.part + 1 < work.parts and state.steps == steps)
        return state.failure is None and can_go_on

    def _open_part(self, number: int) -> OpenedPart:
        """Write an entry as its worker will read it."""
        start, spec, blobs = self.course.starts[number], self.work.spec, self.blobs
        work = self.trials[start.trial].work
        row = schema.encode(TrainingRow(self.load(work.recipe), work.parts, start.part))
        if start.before is not None:
            spec = replace(spec, blobs=(*spec.blobs, start.before))
            blobs = (*blobs, self.load(start.before))
        part = EnginePart(spec, 1, self.course.id_of(start.trial), number + 1)
        return OpenedPart(part, (row,), blobs)

    def _repeat(self, number: int) -> bytes:
        opened = self._open_part(number)
        try:
            with concealing(), dropping_when(_is_cancelled):  # The buyer may be a node, with a log.
                return run_opened(opened, None)
        finally:
            trio.from_thread.check_cancelled()


def _is_cancelled() -> bool:
    try:
        trio.from_thread.check_cancelled()
    except trio.Cancelled:
        return True
    return False
