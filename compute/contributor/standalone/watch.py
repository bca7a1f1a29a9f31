"""Finds the duties of one account on the chain, with proofs.

Events of the node say where to look, but prove nothing, and a node can leave them out. The record
of a worker counts its seats and jobs. So one proof every few seconds shows whether a duty is
missing. Only then are the open trainings, tasks or jobs searched. Nothing counts the rounds of an
examiner, so it reads the list of open tasks instead.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final

import trio

from compute.contributor.agent import Agent
from compute.contributor.data.slices import OFFERED
from compute.contributor.orders import ProvenOrders, ProvenRecord
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.trainings.seats import TrainingDuty, TrainingSeats, name_part
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Trait, Unavailable, require
from p2p_aios.ledger.compute.parts import envelope_of
from p2p_aios.ledger.compute.records import JOB_INDEX, JOBS, WORKERS, ComputeJob
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    TASK_INDEX,
    TASKS,
    LearningRound,
    RoundPhase,
    TaskStatus,
    round_key,
)
from p2p_aios.ledger.schedule import Due
from p2p_aios.ledger.table import Table
from p2p_aios.node.work.worker_duties import (
    ExamineDuty,
    JobDuty,
    MaskDuty,
    RevealDuty,
    TrainDuty,
    find_examiners,
    find_job,
    find_mask_steps,
    find_reveals,
    find_training,
)
from p2p_aios.sdk.client import Client
from p2p_aios.types.compute import JobAssigned, JobId, JobKind
from p2p_aios.types.event import Event
from p2p_aios.types.learning import Round, SubmitTask, TaskId
from p2p_aios.types.learning_events import RevealOpened, RoundOpened
from p2p_aios.types.masking import MaskStepOpened
from p2p_aios.types.proof import StateProof
from p2p_aios.types.trainings import PartAssigned, PartPassed, PartSealed
from p2p_aios.units import Address, Cid, Height

LOOK_S: Final = 2.0
"""Time between two checks whether anything is missing. Less while a round has short windows."""
SEATLESS_LOOK_S: Final = 10.0
"""The same while nothing is due, for a watch behind a gateway or one that trusts events."""
GAP_S: Final = 0.05
"""Least time between two looks."""
READS_MAX: Final = 16
"""Records that one look reads because of events, and likewise in each search. A long search must
not delay a reveal."""
HINTS_MAX: Final = 512
HEARD: Final = tuple(
    kind.__name__ for kind in (RoundOpened, RevealOpened, MaskStepOpened, JobAssigned)
)
HEARD_OF_TRAININGS: Final = tuple(kind.__name__ for kind in (PartAssigned, PartSealed, PartPassed))


@dataclass(frozen=True, slots=True)
class ServeDuty:
    """See to it that a node has what was revealed, until the panel has inspected it."""

    task: TaskId
    round: Round
    worker: Address
    blob: Cid


RoundDuty = TrainDuty | RevealDuty | MaskDuty | ExamineDuty | ServeDuty
OwnDuty = RoundDuty | JobDuty | TrainingDuty


@dataclass(frozen=True, slots=True)
class WatchedRound:
    """An open round in which the account has a seat, or test rows."""

    record: LearningRound
    proof: StateProof
    spec: SubmitTask


class DutyWatch:
    """What is due from one account. It outlives the change to another node."""

    def __init__(
        self,
        agent: Agent,
        orders: ProvenOrders,
        contact: NodeContact,
        is_behind_gateway: bool,
        trusts_events: bool = False,
    ) -> None:
        """is_behind_gateway: whether an operator's node sees to all its duties except trainings
        and confidential parts. trusts_events: whether its node is known to leave none out."""
        self._address = agent.address
        self._offered = agent.folder / OFFERED
        self._takes_trainings = JobKind.BATCH in agent.kinds
        self._is_behind_gateway = is_behind_gateway
        self._may_rest = is_behind_gateway or trusts_events
        self._orders = orders
        self._contact = contact
        self.height = Height(0)
        """Of the latest state that it has read."""
        self.rounds: dict[tuple[TaskId, Round], WatchedRound] = {}
        self.jobs: dict[JobId, ComputeJob] = {}
        self.trainings = TrainingSeats(agent.address, self.prove)
        self._training_hints: dict[JobId, None] = {}
        self._hints: dict[tuple[TaskId, Round] | JobId, None] = {}
        self._passed: set[Due] = set()
        """Entries in which the current search has found nothing."""
        self._examined: dict[TaskId, bool] = {}
        """For open tasks: whether they use test rows of this account."""
        self._checks_at_s = 0.0
        self._woken = trio.Event()
        self._proving = trio.Lock()

    def due(self) -> list[OwnDuty]:
        """As of the last look."""
        duties: list[OwnDuty] = [duty for job in self.jobs.values() for duty in find_job(job)]
        duties += self.trainings.due()
        for watched in self.rounds.values():
            for find in (
                find_training,
                find_reveals,
                find_mask_steps,
                find_examiners,
                _find_serving,
            ):
                duties += find(watched.record)
        return [duty for duty in duties if duty.worker == self._address]

    def job_of(self, duty: JobDuty) -> ComputeJob:
        """Find the record of a duty. Raises Unavailable(`unknown_job`)."""
        if (job := self.jobs.get(duty.job)) is None:
            raise Unavailable("unknown_job", "the job is over")
        return job

    def hurry(self) -> None:
        """Check everything with the next look, and do not wait for it."""
        self._checks_at_s = 0.0
        self._woken.set()

    async def listen(self, client: Client) -> None:
        """Note what the node's events say, until cancelled. Without them, duties begin later."""
        # Events do not name examiners.
        is_examiner = self._offered.exists() and not self._is_behind_gateway
        subject = None if is_examiner else format_address(self._address)
        kinds = HEARD + HEARD_OF_TRAININGS if subject and self._takes_trainings else HEARD
        while True:
            try:
                async with client.subscribe_events(kinds, subject) as notices:
                    self.hurry()
                    async for notice in notices:
                        self._hear(notice.event)
            except* Invalid, Unavailable:
                self.hurry()
            await trio.sleep(LOOK_S)

    def _hear(self, event: Event) -> None:
        if len(self._hints) + len(self._training_hints) >= HINTS_MAX:
            return
        match event:
            case PartAssigned() | PartSealed() | PartPassed() if self._takes_trainings:
                self._training_hints[event.training] = None
            case JobAssigned() if event.worker == self._address:
                self._hints[event.job] = None
            case _ if self._is_behind_gateway:
                return
            case RoundOpened() | RevealOpened() | MaskStepOpened() if self._address in event.seats:
                self._hints[event.task, event.round] = None
            case RevealOpened() if self._examined.get(event.task, True):
                self._hints[event.task, event.round] = None
            case _:
                return
        self._woken.set()

    async def wait(self) -> None:
        """Until there is a reason to look."""
        await trio.sleep(GAP_S)
        if not self._hints and not self._training_hints:
            with trio.move_on_at(self._checks_at_s):
                await self._woken.wait()

    async def look(self, block_s: float) -> None:
        """Read what events have named, or else check everything.

        Raises Invalid or Unavailable if the node fails: see `NodeContact`.
        """
        self._woken = trio.Event()
        if trio.current_time() >= self._checks_at_s:
            self._checks_at_s = trio.current_time() + self._interval_s(block_s)
            await self._check()
        for hint in list(islice(self._hints, READS_MAX)):
            self._hints.pop(hint, None)
            await (self._read_round(*hint) if isinstance(hint, tuple) else self.read_job(hint))
        for id in list(islice(self._training_hints, READS_MAX)):
            del self._training_hints[id]
            await self.trainings.read(id)

    def _interval_s(self, block_s: float) -> float:
        if self._may_rest and not (self.rounds or self.trainings.records or self.jobs):
            return SEATLESS_LOOK_S
        specs = (watched.spec for watched in self.rounds.values())
        blocks = (min(spec.reveal_blocks / 4, spec.attest_blocks / 8) for spec in specs)
        return min([LOOK_S, *(count * block_s for count in blocks)])

    async def _check(self) -> None:
        worker = (await self.prove(WORKERS, self._address)).record
        seats, held = (0, 0) if worker is None else (worker.seats, worker.held)
        for id in dict.fromkeys((*self.jobs, *(worker.parts if worker else ()))):
            await self.read_job(id)
        if self._is_behind_gateway:
            await self._check_trainings(seats)
            return
        for task, number in list(self.rounds):
            await self._read_round(task, number)
        if self._takes_trainings:
            await self._check_trainings(seats - self._count_seats())
            seats -= len(self.trainings.records)
            held -= self.trainings.count_held()
        is_searching = False
        if self._count_seats() < seats or self._offered.exists():
            is_searching |= await self._search_tasks(seats)
        if len(self.jobs) < held:
            is_searching |= await self._search_jobs(held)
        if is_searching:
            self._checks_at_s = 0.0
        else:
            self._passed.clear()

    async def _check_trainings(self, seats: int) -> None:
        await self.trainings.refresh()
        if await self.trainings.search(seats, READS_MAX):
            self._checks_at_s = 0.0

    async def _search_tasks(self, seats: int) -> bool:
        """Returns whether the search has to go on."""
        index = require((await self.prove(TASK_INDEX)).record, "every chain lists its tasks")
        ids = {due.id for due in index.open}
        self._examined = {id: is_used for id, is_used in self._examined.items() if id in ids}
        is_examiner, watched = self._offered.exists(), {task for task, _ in self.rounds}

        def is_wanted(due: Due) -> bool:
            may_examine = is_examiner and self._examined.get(TaskId(due.id), True)
            return due.id not in watched and (may_examine or self._count_seats() < seats)

        for count, due in enumerate(filter(is_wanted, self._unread(index.open))):
            if count == READS_MAX:
                return True
            self._passed.add(due)
            task = (await self.prove(TASKS, due.id)).record
            if task is not None:
                self._examined[task.id] = any(share.owner == self._address for share in task.rows)
                if task.status is TaskStatus.RUNNING and is_wanted(due):
                    await self._read_round(task.id, task.round)
        return False

    async def _search_jobs(self, held: int) -> bool:
        """Returns whether the search has to go on."""
        index = require((await self.prove(JOB_INDEX)).record, "every chain lists its jobs")
        for count, due in enumerate(self._unread((*index.standing, *index.assigned))):
            if len(self.jobs) >= held:
                break
            if count == READS_MAX:
                return True
            self._passed.add(due)
            await self.read_job(JobId(due.id))
        return False

    def _unread(self, entries: tuple[Due, ...]) -> Iterator[Due]:
        return (due for due in entries if due not in self._passed)

    def _count_seats(self) -> int:
        seats = (seat for watched in self.rounds.values() for seat in watched.record.seats)
        return sum(seat.worker == self._address for seat in seats)

    async def _read_round(self, task: TaskId, number: Round) -> None:
        self._hints.pop((task, number), None)
        proven = await self.prove(ROUNDS, round_key(task, number))
        found = proven.record
        if found is None or found.phase >= RoundPhase.SETTLED or not self._is_in(found):
            self.rounds.pop((task, number), None)
            return
        with self._contact.patiently():
            ordered = await self._orders.read_once(TASKS, task)
        if ordered is None:
            raise Unavailable("answer_stale", "the node has a round but no task", Trait.UNPROVEN)
        self.rounds[task, number] = WatchedRound(found, proven.proof, ordered.spec)

    def _is_in(self, round_: LearningRound) -> bool:
        is_seated = any(seat.worker == self._address for seat in round_.seats)
        return is_seated or any(seat.owner == self._address for seat in round_.rows)

    async def read_job(self, id: JobId) -> None:
        """Bring one job up to date. Raises as `look`."""
        job = (await self.prove(JOBS, id)).record
        if job is not None and self._is_due(job):
            self.jobs[id] = job
        else:
            self.jobs.pop(id, None)

    def _is_due(self, job: ComputeJob) -> bool:
        if job.worker != self._address or not find_job(job):
            return False
        return not self._is_behind_gateway or envelope_of(job.order) is not None

    async def prove[Record](self, table: Table[Record], key: bytes = b"") -> ProvenRecord[Record]:
        """One at a time, so that no proof overtakes another. Raises as `look`."""
        async with self._proving:
            with self._contact.patiently():
                proven = await self._orders.prove(table, key)
        if proven.header.height < self.height:
            raise Unavailable("answer_stale", "the node is behind another one", Trait.UNPROVEN)
        self.height = proven.header.height
        self._contact.check_pace(proven.header)
        return proven


def describe_duty(duty: OwnDuty) -> str:
    """Name a duty for the log."""
    if isinstance(duty, TrainingDuty):
        return name_part(duty.part)
    if isinstance(duty, JobDuty):
        return f"job {duty.job.hex()[:16]}"
    if isinstance(duty, MaskDuty):
        return f"step {duty.step.name} of round {duty.round} of task {duty.task.hex()[:16]}"
    what = {TrainDuty: "answer for", RevealDuty: "update for", ExamineDuty: "test rows for"}
    return f"{what.get(type(duty), 'blob of')} round {duty.round} of task {duty.task.hex()[:16]}"


def _find_serving(round_: LearningRound) -> list[ServeDuty]:
    if round_.phase not in (RoundPhase.REVEAL, RoundPhase.INSPECT):
        return []
    shown = [(seat.worker, seat.update) for seat in round_.seats]
    shown += [(seat.owner, seat.rows) for seat in round_.rows]
    return [ServeDuty(round_.task, round_.number, who, cid) for who, cid in shown if cid]
