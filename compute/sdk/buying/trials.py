"""Orders the trials of a training, follows them on the chain, and keeps their states on disk.

A run orders each trial at most once, so it never costs more than its quote. It does not order a
refunded trial again by itself: each new draw is another chance for one owner to get both seats.
"""

from dataclasses import dataclass, field
from typing import Any, Final

import trio

from compute.fitting.api import FitPlan, FitState, PlannedTrial, judge_state
from compute.sdk.buying.journal import PartJournal, cancel_request
from compute.sdk.buying.outcomes import (
    FULL_QUEUE,
    describe_decline,
    describe_wait,
    explain_refund,
    find_progress,
    find_training,
    lacks_inputs,
)
from compute.sdk.buying.pacing import Pacing
from compute.sdk.buying.signed import (
    OPEN_MAX,
    PATIENCE_S,
    RESENDING_BLOCKS,
    count_fees,
    send_again,
    send_noted,
)
from compute.sdk.buying.watching import count_trainings
from p2p_aios.codec.cid import format_cid, matches
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.ledger.compute.records import JobDecline
from p2p_aios.ledger.compute.trainings.queries import ListPassedParts, list_passed_parts
from p2p_aios.ledger.compute.trainings.records import (
    TRAININGS_OPEN_MAX,
    PassedPart,
    TrainingJob,
    TrainingStatus,
)
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.transactions import require_success
from p2p_aios.types.trainings import STATE_BYTES_MAX, SubmitTraining
from p2p_aios.units import Cid, Hash

QUIET_S: Final = 20.0
"""A shorter wait is not told."""
_READS_PER_S: Final = 8
"""Of a large search, each trial is read less often than once a block."""


@dataclass(slots=True)
class BoughtTrial:
    """What a run knows of one trial."""

    number: int
    """Its place in the plan and in the journal."""
    planned: PlannedTrial
    id: Hash
    training: TrainingJob | None
    order: SubmitTraining | None = None
    """It is due, until a block has it."""
    passed: list[PassedPart] = field(default_factory=list)
    """The journal has their states."""
    declined: list[JobDecline] = field(default_factory=list)
    """Those of its current order that were told."""
    wait: str = ""
    """For what it waits, since `wait_s`. That is None once it is told."""
    wait_s: float | None = None
    may_lack_inputs: bool = True
    """Whether the node must be asked for them again."""

    @property
    def paid_parts(self) -> int:
        return self.training.part if self.training else 0

    @property
    def is_open(self) -> bool:
        return self.training is not None and self.training.status.is_open

    @property
    def has_passed(self) -> bool:
        return self.training is not None and self.training.status is TrainingStatus.PASSED

    @property
    def is_over(self) -> bool:
        return not (self.order or self.is_open) and len(self.passed) == self.paid_parts

    @property
    def parts(self) -> int:
        """The number of its parts. Fewer than planned, if it has stopped early."""
        return self.paid_parts if self.has_passed else self.planned.work.parts


@dataclass
class TrialOrders:
    """One run of a training on the network."""

    _client: Client
    _key: KeyPair
    _plan: FitPlan
    _journal: PartJournal
    _trials: list[BoughtTrial]
    _on_progress: ProgressListener
    _pacing: Pacing = field(init=False)

    async def run(self) -> None:
        """Go on until all trials have ended, and the journal has their states. Limits make it wait.

        Raises Invalid: `job_refunded`, `job_cancelled`. Raises Unavailable after `PATIENCE_S`.
        """
        params = await self._client.params()
        block_s = params.block_interval_ms / 1000
        self._pacing = Pacing(self._client, params, self._tell_delay)
        request = cancel_request(self._journal.path, self._key.address)
        request.unlink(missing_ok=True)  # It may be left over. Whoever still waits asks again.
        looks, failed_s = 0, None
        while left := [trial for trial in self._trials if not trial.is_over]:
            await trio.sleep(max(block_s, len(left) / _READS_PER_S) if looks else block_s)
            if request.exists():
                raise Invalid("job_cancelled", "the training was cancelled")
            try:
                await self._look(left, looks)
                looks, failed_s = looks + 1, None
            except Unavailable as fault:
                if self._pacing.excuses(fault):
                    failed_s = None
                elif failed_s is None:
                    failed_s = trio.current_time()
                    self._tell_delay(f"trying again: {fault.message}")
                elif trio.current_time() > failed_s + PATIENCE_S:
                    raise
                looks = 0
        for trial in self._trials:
            if not trial.has_passed:
                name = f"trial {trial.number + 1}" if len(self._trials) > 1 else "the training"
                ended = require(trial.training, "it has ended")
                raise explain_refund(ended, name, params, trial.declined)

    async def _look(self, trials: list[BoughtTrial], looks: int) -> None:
        """looks: since the start or the last failure, after which another node may answer."""
        decided = await count_fees(self._client, self._journal)
        for trial in trials:
            trial.may_lack_inputs |= looks == 0
            await self._follow(trial)
            status = decided.get(trial.number)
            if (
                trial.order
                and status
                and isinstance(status.transaction.body.action, SubmitTraining)
            ):
                require_success(status)
        # Sending comes last, so that no refusal keeps a passed part from being collected.
        for trial in trials:
            if trial.may_lack_inputs and (trial.order or trial.is_open):
                await self._upload(trial)
        if looks % RESENDING_BLOCKS == 0:
            await send_again(self._client, self._journal)
        for trial in trials:
            await self._order(trial)

    async def _order(self, trial: BoughtTrial) -> None:
        """A trial that was cancelled must end first."""
        entries = self._journal.parts
        pending = sum(bool(entry.signed) for entry in entries)
        is_full = pending >= OPEN_MAX or self._pacing.is_waiting
        if trial.order is None or trial.is_open or entries[trial.number].signed or is_full:
            return
        if await count_trainings(self._client) + pending >= TRAININGS_OPEN_MAX:
            self._pacing.pause(FULL_QUEUE)  # The order might fail in its block, and cost its fee.
        elif await self._upload(trial):
            try:
                await send_noted(
                    self._client, self._key, self._journal, trial.number, trial.id, trial.order
                )
            except Invalid as fault:
                if not self._pacing.excuses(fault):
                    raise

    async def _upload(self, trial: BoughtTrial) -> bool:
        """Give the node what it lacks of the inputs of the current part. False if that waits."""
        if self._pacing.is_waiting:
            return False
        blobs = {cid: self._plan.blobs[cid] for cid in trial.planned.work.blobs}
        if trial.passed:
            blobs[trial.passed[-1].state] = await self._fetch(trial.passed[-1].state)
        trial.may_lack_inputs = not await self._pacing.upload(blobs)
        return not trial.may_lack_inputs

    async def _follow(self, trial: BoughtTrial) -> None:
        before, training = trial.training, await find_training(self._client, trial.id)
        if training is None or (before and training.since < before.since):
            self._tell_wait(trial, "waits for a block with its order")  # or this node is behind
            return
        progress = await find_progress(self._client, trial.id) if training != before else None
        trial.training = training
        if before is None or training.submitted != before.submitted:
            trial.order, trial.declined, before = None, [], None
            self._tell(trial, "ordered", f"ordered as {trial.id.hex()}")
        if trial.has_passed:
            trial.order = None
        self._tell_of_workers(trial, before, training)
        declines = progress.declined[len(trial.declined) :] if progress else ()
        for decline in declines:
            self._note_decline(trial, decline)
        if len(trial.passed) < training.part:
            await self._collect(trial)
        trial.may_lack_inputs |= lacks_inputs(declines)
        self._tell_wait(trial, describe_wait(training))

    async def _collect(self, trial: BoughtTrial) -> None:
        asked = ListPassedParts(trial.id, len(trial.passed))
        parts = await self._client.read(list_passed_parts, asked)
        for part in parts[: trial.paid_parts - len(trial.passed)]:
            blob = await self._fetch(part.state)
            state = judge_state(blob, trial.planned.work, self._plan.features)
            trial.passed.append(part)
            done = sum(len(other.passed) for other in self._trials)
            total = sum(other.parts for other in self._trials)
            event = describe_part(state, part.state, len(trial.passed), trial.parts, done, total)
            self._on_progress(name_trial(event, trial.number, len(self._trials), trial.id))

    async def _fetch(self, cid: Cid) -> bytes:
        """The state with this hash, which the journal then has."""
        if matches(cid, kept := self._journal.load_blob(cid)):
            return kept
        if (state := await self._client.blobs.find(cid, STATE_BYTES_MAX)) is None:
            raise Unavailable(
                "blob_unavailable",
                "the node cannot get the state of a paid part; ask another with --rpc, train here "
                "with --local, or pay anew with another --attempt",
            )
        self._journal.keep_blob(cid, state)
        return state

    def _tell_of_workers(
        self, trial: BoughtTrial, before: TrainingJob | None, training: TrainingJob
    ) -> None:
        for worker in map(format_address, training.missed[len(before.missed) if before else 0 :]):
            text = f"{worker} was late or has left, and loses its seat"
            self._tell(trial, "replaced", text, worker=worker)
        struck = self._journal.parts[trial.number].struck
        if caught := [worker for worker in training.struck if worker not in struck]:
            self._journal.note(trial.number, struck=(*struck, *caught))
        for worker in map(format_address, caught):
            text = f"{worker} was caught with a wrong result, and loses its bond and its seat"
            self._tell(trial, "struck", text, worker=worker)

    def _note_decline(self, trial: BoughtTrial, decline: JobDecline) -> None:
        trial.declined.append(decline)
        worker, reason = format_address(decline.worker), decline.reason.name.lower()
        text = describe_decline(decline, "its seat")
        self._tell(trial, "declined", text, worker=worker, reason=reason)

    def _tell_delay(self, text: str) -> None:
        self._on_progress(ProgressEvent("waiting", text))

    def _tell_wait(self, trial: BoughtTrial, wait: str) -> None:
        now_s = trio.current_time()
        if wait != trial.wait:
            trial.wait, trial.wait_s = wait, now_s
        if wait and trial.wait_s is not None and now_s >= trial.wait_s + QUIET_S:
            trial.wait_s = None
            self._tell(trial, "waiting", wait)

    def _tell(self, trial: BoughtTrial, event: str, text: str, **figures: Any) -> None:
        told = ProgressEvent(event, text, figures)
        self._on_progress(name_trial(told, trial.number, len(self._trials), trial.id))


def describe_part(
    state: FitState, cid: Cid, part: int, parts: int, done: int, total: int
) -> ProgressEvent:
    """Tell of a passed part, counted from 1. done, total: the parts of all trials."""
    text = f"part {part} of {parts} has passed, step {state.steps:,}"
    if state.failure:
        text += f", but {state.failure.as_error().message}"
    elif state.loss is not None:
        text += f", loss {state.loss:.4g}"
    own = {"part": part, "parts": parts, "step": state.steps, "loss": state.loss}
    return ProgressEvent(
        "part", text, own | {"state": format_cid(cid), "done": done, "total": total}
    )


