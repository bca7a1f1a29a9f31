"""Enters the events of final blocks into the work index.

Coins come from `Event.payments` and from receipts, as in the history of an account. No event tells
of a missed deadline: a job is missed in the first block after it.
"""

from dataclasses import replace
from typing import Any, Final

from p2p_aios.errors import require
from p2p_aios.ledger.compute.parts import envelope_of, part_of
from p2p_aios.ledger.compute.records import JOBS, ComputeJob
from p2p_aios.ledger.compute.trainings.records import TRAININGS
from p2p_aios.ledger.state import State
from p2p_aios.rpc.accounts.blocks import StoredBlock
from p2p_aios.rpc.work.tables import WorkTables
from p2p_aios.types.audit import AuditPassed, WorkerStruck
from p2p_aios.types.batches import OTHER_TASK
from p2p_aios.types.compute import (
    JobAssigned,
    JobDeclined,
    JobDelivered,
    JobId,
    JobKind,
    JobRefunded,
    JobSettled,
    JobSubmitted,
    WorkerRegistered,
)
from p2p_aios.types.confidential import CheckStage, DemandEnded, PartDisputed, WorkerFined
from p2p_aios.types.contribution import RewardPaid
from p2p_aios.types.event import Event
from p2p_aios.types.learning_events import BondsReturned, RoundSettled, RoundVoided, UpdateCommitted
from p2p_aios.types.legacy_batches import task_of
from p2p_aios.types.rows import RowsUsed
from p2p_aios.types.studies import StudyEnded
from p2p_aios.types.trainings import (
    PartAssigned,
    PartPassed,
    PartSealed,
    TrainingEnded,
    TrainingSubmitted,
)
from p2p_aios.types.work_history import (
    ATTEMPTS_KEPT,
    AttemptState,
    BatchShare,
    BatchTotals,
    ConfidentialCourse,
    JobAttempt,
    JobCourse,
    PlaceInBatch,
    TrainingCourse,
    WorkerTotals,
)
from p2p_aios.units import UINT64_MAX, Address, Amount, Millis

_OF_JOBS: Final = (JobAssigned, JobDeclined, JobDelivered, JobSettled, JobRefunded, AuditPassed)
_OF_DISPUTES: Final = (PartDisputed, DemandEnded)
_OF_TRAININGS: Final = (TrainingSubmitted, PartAssigned, PartPassed, TrainingEnded)
_OF_ROUNDS: Final = (RoundSettled, RoundVoided, UpdateCommitted, BondsReturned, RowsUsed)
_OF_WORKERS: Final = (
    WorkerRegistered,
    WorkerStruck,
    WorkerFined,
    RewardPaid,
    StudyEnded,
    PartSealed,
)
_COUNTED: Final = frozenset(
    (JobSubmitted, *_OF_JOBS, *_OF_DISPUTES, *_OF_TRAININGS, *_OF_ROUNDS, *_OF_WORKERS)
)


class WorkCounter:
    def __init__(self, tables: WorkTables, workers: set[Address], state: State) -> None:
        """workers: those in `tables`; new ones are added. state: the latest, for the orders."""
        self._tables, self._workers, self._state = tables, workers, state
        self._now_ms = Millis(0)

    def count(self, block: StoredBlock) -> None:
        header = block.header
        self._now_ms = header.timestamp_ms
        for sender, fee, events in block.happenings(_COUNTED):
            order_fee = fee
            for event in events:
                if isinstance(event, JobSubmitted):
                    self._order(event.job, self._now_ms, order_fee)
                    order_fee = Amount(0)
                elif isinstance(event, _OF_JOBS):
                    self._advance(event, header.height)
                elif isinstance(event, _OF_DISPUTES):
                    self._advance_dispute(event)
                elif isinstance(event, _OF_TRAININGS):
                    self._advance_training(event)
                if order_fee and isinstance(event, JobSettled | PartDisputed):
                    self._add_buyers_fee(event.job, sender, order_fee)
                    order_fee = Amount(0)
                self._credit(event)
            if sender is not None:
                self._add(sender, fees=fee)
        for job in self._tables.overdue(header.height):
            self._tables.put_job(self._take_back(job, header.height))

    def enrol(self, worker: Address) -> None:
        """From now on, the coins of this account are counted."""
        if worker not in self._workers:
            self._workers.add(worker)
            self._tables.put_worker(WorkerTotals(worker))

    def _credit(self, event: Event) -> None:
        match event:
            case WorkerRegistered():
                self.enrol(event.worker)
            case RewardPaid():
                self._add(event.recipient, rewards=event.amount)
            case PartSealed():
                self._add(event.worker, "last_delivered_ms", delivered=1)
            case JobSettled() | PartPassed() | RoundVoided() | RowsUsed():
                for worker, units in event.payments():
                    self._add(worker, pay=units)
            case RoundSettled():
                for worker, units in event.payments():
                    self._add(worker, "last_delivered_ms", pay=units, rounds=1)
            case StudyEnded():
                for site in event.sites:
                    self._add(site, pay=event.share)
            case UpdateCommitted() | BondsReturned():
                for worker, units in event.payments():
                    self._add(worker, round_bonds=-units)
            case WorkerFined():
                self._add(event.worker, bond_lost=event.lost)
            case WorkerStruck():
                self._add(event.worker, bond_lost=event.lost)
                for job in self._tables.held_by(event.worker):
                    if job.part is not None:
                        self._tables.put_job(self._end(job, AttemptState.TAKEN_BACK))

    def _order(self, id: JobId, ordered_ms: Millis | None, fee: int) -> JobCourse | None:
        """Enter a job. None for standing work, which is all that the state forgets."""
        stored = self._state.get(JOBS, id)
        if stored is None or stored.is_standing:
            return None
        order, part = stored.order, self._place(stored) if stored.is_part else None
        job = JobCourse(id, order.kind, stored.submitter, order.payment, ordered_ms, part)
        if envelope := envelope_of(order):
            job = replace(job, confidential=ConfidentialCourse(envelope.worker))
        self._tables.put_job(job)
        self._add_to_batch(job, ordered=1, fees=fee, confidential=envelope is not None)
        return job

    def _place(self, job: ComputeJob) -> PlaceInBatch:
        """All public runs of a file name the same batch. So a new one begins if nothing is open,
        and a part that was paid is ordered again. A confidential batch has an id of its own."""
        part = part_of(job.order)
        batch = self._tables.latest_batch(part.batch, job.submitter)
        is_idle = batch is not None and not batch.open and part.envelope is None
        if batch is None or (is_idle and self._tables.is_paid(batch.id, part.part)):
            model, now_ms = part.spec.base.title if part.spec.base else "", self._now_ms
            task = task_of(part.spec.engine) or OTHER_TASK
            batch = BatchTotals(job.id, job.submitter, task, model, now_ms, now_ms)
            self._tables.add_batch(part.batch, batch)
        return PlaceInBatch(batch.id, part.part, part.rows)

    def _advance(
        self,
        event: JobAssigned | JobDeclined | JobDelivered | JobSettled | JobRefunded | AuditPassed,
        height: int,
    ) -> None:
        job = self._tables.job(event.job)
        if isinstance(event, JobAssigned):
            job = job or self._order(event.job, None, 0)
            job = job or JobCourse(event.job, JobKind.STANDING, event.worker, Amount(0), None)
        if job is None:
            return  # Closed standing work, or it was assigned before the counted blocks.
        match event:
            case JobAssigned():
                job = self._assign(self._take_back(job, height), event)
            case JobDeclined():
                job = self._decline(job, event)
            case JobDelivered():
                job = _note_check(self._deliver(job), stage=CheckStage.CHECKING)
            case AuditPassed():
                job = replace(job, audited_ms=self._now_ms)
                self._add_to_batch(job, audited=1)
            case JobSettled():
                job = self._pay(job if job.part else self._deliver(job), event.paid)
            case JobRefunded():
                job = self._take_back(job, height)
                job = replace(job, closed_ms=self._now_ms, refund=event.code)
                self._add_to_batch(job, refunded=1)
        self._tables.put_job(job)

    def _advance_dispute(self, event: PartDisputed | DemandEnded) -> None:
        job = self._tables.job(event.job)
        if job is not None and job.confidential is not None:
            stage = event.stage if isinstance(event, PartDisputed) else CheckStage.SERVED
            self._add_to_batch(job, disputed=job.confidential.stage is CheckStage.CHECKING)
            self._tables.put_job(_note_check(job, stage=stage))

    def _advance_training(
        self, event: TrainingSubmitted | PartAssigned | PartPassed | TrainingEnded
    ) -> None:
        stored = self._state.require(TRAININGS, event.training)
        job = self._tables.job(stored.id)
        job = job or JobCourse(stored.id, JobKind.TRAIN, stored.submitter, Amount(0), None)
        course = job.training or TrainingCourse(stored.order.work.parts)
        match event:
            case TrainingSubmitted():
                job = replace(job, ordered_ms=self._now_ms, closed_ms=None, refund=None)
                course = replace(course, declined=())
            case PartAssigned():
                self.enrol(event.worker)
                workers = tuple(dict.fromkeys((*course.workers, event.worker)))
                course = replace(course, workers=workers[-ATTEMPTS_KEPT:])
            case PartPassed():
                paid = min(job.payment + event.paid * len(event.workers), UINT64_MAX)
                job = replace(job, payment=Amount(paid))
                course = replace(course, passed=event.part + 1)
            case TrainingEnded():
                job = replace(job, closed_ms=self._now_ms, refund=event.code)
        self._tables.put_job(replace(job, training=course))

    def _assign(self, job: JobCourse, event: JobAssigned) -> JobCourse:
        attempt = JobAttempt(event.worker, self._now_ms, event.deadline)
        job = replace(job, attempts=(*job.attempts, attempt)[-ATTEMPTS_KEPT:])
        self.enrol(event.worker)
        self._add_to_share(job)
        return job

    def _decline(self, job: JobCourse, event: JobDeclined) -> JobCourse:
        if (course := job.training) is not None:
            declined = (*course.declined, (event.worker, event.reason))[-ATTEMPTS_KEPT:]
            return replace(job, training=replace(course, declined=declined))
        self._undo_miss(job)
        return _amend(self._end(job, AttemptState.DECLINED), reason=event.reason)

    def _deliver(self, job: JobCourse) -> JobCourse:
        last = job.attempts[-1]
        self._undo_miss(job)
        if job.kind is JobKind.STANDING:
            self._add(last.worker, standing_delivered=1)
        else:
            rows = job.part.rows if job.part else 0
            self._add(last.worker, "last_delivered_ms", delivered=1, rows=rows)
        return _amend(job, state=AttemptState.DELIVERED, delivered_ms=self._now_ms, ended_ms=None)

    def _pay(self, job: JobCourse, paid: Amount) -> JobCourse:
        if (part := job.part) is not None:
            is_copy = job.confidential is not None and self._tables.is_paid(part.batch, part.number)
            rows = 0 if is_copy else part.rows
            self._add_to_batch(job, paid=1, copies=is_copy, rows=rows, pay=paid)
            self._add_to_share(job, parts=1, rows=part.rows, pay=paid)
        if job.confidential is not None:
            code = self._state.require(JOBS, job.id).code
            self._add_to_batch(job, accepted=code is None and job.audited_ms is None)
            job = _note_check(job, code=code)
        return replace(self._end(job, AttemptState.PAID), closed_ms=self._now_ms)

    def _take_back(self, job: JobCourse, height: int) -> JobCourse:
        """End the attempt that is open, if there is one."""
        if not job.attempts or (last := job.attempts[-1]).ended_ms is not None:
            return job
        if last.state is AttemptState.RUNNING and last.deadline < height:
            self._count_missed(job, 1)
            return self._end(job, AttemptState.MISSED)
        return self._end(job, AttemptState.TAKEN_BACK)

    def _end(self, job: JobCourse, state: AttemptState) -> JobCourse:
        return _amend(job, state=state, ended_ms=self._now_ms)

    def _undo_miss(self, job: JobCourse) -> None:
        """If many jobs are overdue at once, the chain takes some of them back late."""
        if job.attempts[-1].state is AttemptState.MISSED:
            self._count_missed(job, -1)

    def _count_missed(self, job: JobCourse, count: int) -> None:
        worker = job.attempts[-1].worker
        if job.kind is JobKind.STANDING:
            self._add(worker, standing_missed=count)
        else:
            self._add(worker, "last_missed_ms", missed=count)
            self._add_to_share(job, missed=count)

    def _add(self, account: Address, *times: str, **amounts: int) -> None:
        """Add to the totals of an account if it is a worker. times: fields that are set to now."""
        if account in self._workers:
            now: dict[str, Any] = dict.fromkeys(times, self._now_ms)
            self._tables.put_worker(replace(_plus(self._tables.worker(account), amounts), **now))

    def _add_buyers_fee(self, id: JobId, sender: Address | None, fee: Amount) -> None:
        job = self._tables.job(id)
        if job is not None and job.confidential is not None and job.submitter == sender:
            self._add_to_batch(job, fees=fee)

    def _add_to_batch(self, job: JobCourse, **amounts: int) -> None:
        if job.part is not None:
            batch = require(self._tables.batch(job.part.batch), "it came with its first part")
            self._tables.put_batch(replace(_plus(batch, amounts), changed_ms=self._now_ms))

    def _add_to_share(self, job: JobCourse, **amounts: int) -> None:
        if job.part is not None:
            share = self._tables.share(job.part.batch, job.attempts[-1].worker)
            self._tables.put_share(job.part.batch, _plus(share, amounts))


def _amend(job: JobCourse, **changes: Any) -> JobCourse:
    """Change its last attempt."""
    return replace(job, attempts=(*job.attempts[:-1], replace(job.attempts[-1], **changes)))


def _note_check(job: JobCourse, **changes: Any) -> JobCourse:
    """Change the course of a confidential part. Other jobs stay as they are."""
    own = job.confidential
    return job if own is None else replace(job, confidential=replace(own, **changes))


def _plus[Sums: (WorkerTotals, BatchTotals, BatchShare)](
    sums: Sums, amounts: dict[str, int]
) -> Sums:
    """Sums stay in range: the same coins can be earned again and again, and a bond can come back
    that was locked before the counted blocks."""
    added: dict[str, Any] = {
        name: min(max(0, getattr(sums, name) + amount), UINT64_MAX)
        for name, amount in amounts.items()
    }
    return replace(sums, **added)
