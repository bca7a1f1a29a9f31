"""What clients can read about learning tasks and their rounds."""

from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.learning.reasons import BondState, bond_state, reason_of_seat
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    ROW_OFFERS,
    TASK_INDEX,
    TASKS,
    LearningRound,
    LearningTask,
    RoundPhase,
    RoundSeat,
    RowOffer,
    RowSeat,
    TaskStatus,
    round_key,
)
from p2p_aios.ledger.query import page, query
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Count
from p2p_aios.params import Params
from p2p_aios.types.activation import Version
from p2p_aios.types.event import Code
from p2p_aios.types.fairness import Tallies
from p2p_aios.types.learning import (
    Impact,
    ModelMetrics,
    ModelNumber,
    Round,
    Score,
    SeatRefusal,
    SubmitTask,
    TaskId,
    Verdict,
)
from p2p_aios.types.masking import MaskSeat, MaskStep
from p2p_aios.types.rows import EXAMINERS_MAX, OfferId
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.types.vote import SEATS_MAX
from p2p_aios.units import Address, Amount, Cid, Hash, Height

PageLimit = Annotated[int, Range(1, PAGE_MAX)]


@dataclass(frozen=True, slots=True)
class TaskView:
    id: TaskId
    submitter: Address
    specification: SubmitTask
    round: Round
    """The current or next round, or the last one if the task is finished."""
    phase: RoundPhase
    is_finished: bool
    model: Cid
    """The model after the last settled round. Before the first one: the base of the task."""
    score: Score | None
    """Score of this model. None before the first settled round."""
    remaining: Amount
    """Coins in escrow: the rest of the budget, and the price of the remaining rounds."""
    version: Annotated[Version, Since(2)] = 1
    """The version of the chapter `learning` whose rules the task follows."""
    best_round: Annotated[Round | None, Since(2)] = None
    """The round with the lowest loss so far. This and the next fields are empty under version 1."""
    best_metrics: Annotated[ModelMetrics, Since(2)] = ()
    ending: Annotated[Code | None, Since(2)] = None
    """Why it ends before its last round, such as `stopped_early` or `task_cancelled`."""
    record: Annotated[ModelNumber | None, Since(2)] = None
    """The model that it has left."""


Tasks = Annotated[tuple[TaskView, ...], Size(0, PAGE_MAX)]


@dataclass(frozen=True, slots=True)
class SeatView:
    worker: Address
    weight: Amount
    """The bond of the worker when it was drawn. Its update counts in proportion. If the task
    states rows: one coin for each row."""
    has_committed: bool
    update: Cid | None
    """None until the update is revealed."""
    verdict: Verdict | None
    """None until the panel has inspected the update."""
    impact: Impact | None
    """Measured value of the update. None before the round is settled, and for refused updates."""
    paid: Amount
    """Payment from the budget."""
    debt: Count
    """Harm in earlier rounds that the contributor had to make good first, in units of 1 / 2^32 of
    the budget of a round."""
    reason: Code | None
    """Why it was paid, or not: a code (`ledger.learning.reasons`). None until it is decided."""
    bond: BondState
    refusal: Annotated[SeatRefusal | None, Since(2)] = None
    """Why the contributor has declined the seat."""
    mask: Annotated[MaskSeat | None, Since(2)] = None
    """In a masked round."""


@dataclass(frozen=True, slots=True)
class MemberView:
    """What a panel member has done."""

    validator: Address
    has_inspected: bool
    has_sealed: bool
    is_independent: bool
    """Whether it sealed its result before any result was public."""
    has_attested: bool


@dataclass(frozen=True, slots=True)
class RoundView:
    task: TaskId
    round: Round
    phase: RoundPhase
    base: Cid
    previous: Round | None
    """Number of the last settled round before this one."""
    best: Cid
    """The best model of the task before this round."""
    seats: Annotated[tuple[SeatView, ...], Size(0, 256)]
    """In the order in which they were drawn."""
    deadline: Height | None
    """Last height of the current phase."""
    rows: Annotated[tuple[RowSeat, ...], Size(0, EXAMINERS_MAX)]
    """The examiners' slices of test rows. Empty if the test rows of the task are public."""
    members: Annotated[tuple[MemberView, ...], Size(0, SEATS_MAX)]
    """Members of the panel that have taken part."""
    seed: Hash | None
    """For random choices in the calculation of the result. None before SEAL."""
    aggregate: Cid | None
    score: Score | None
    reference: int | None
    """Sum of positive impacts that earns the whole budget. None before the round is settled."""
    code: Code | None
    """Why the round was voided."""
    opened: Height
    closed: Height | None
    """Height of the block that settled or voided it."""
    metrics: Annotated[ModelMetrics, Since(2)] = ()
    """Of the aggregate."""
    tallies: Annotated[Tallies, Since(2)] = ()
    """Its decisions in the groups of the task's sensitive columns."""
    step: Annotated[MaskStep | None, Since(2)] = None
    """In a masked round."""


Rounds = Annotated[tuple[RoundView, ...], Size(0, PAGE_MAX)]


@dataclass(frozen=True, slots=True)
class GetTask:
    id: TaskId


@dataclass(frozen=True, slots=True)
class ListTasks:
    after: TaskId | None = None
    """Last id of the previous page."""
    limit: PageLimit = PAGE_MAX


@dataclass(frozen=True, slots=True)
class GetRound:
    task: TaskId
    round: Round


@dataclass(frozen=True, slots=True)
class ListRounds:
    task: TaskId
    first: Round = 0
    """The answer begins with this round."""
    limit: PageLimit = PAGE_MAX


def no_task(asked: GetTask) -> Invalid:
    return Invalid("unknown_task", f"no learning task {asked.id.hex()} in the final state")


def no_rounds(asked: ListRounds) -> Invalid:
    return no_task(GetTask(asked.task))


def no_round(asked: GetRound) -> Invalid:
    return Invalid("unknown_round", f"no round {asked.round} of task {asked.task.hex()} yet")


@query("learn.get", GetTask, TaskView, absent=no_task)
def get_task(state: State, _: Params, asked: GetTask) -> TaskView | None:
    """A learning task and its progress."""
    task = state.get(TASKS, asked.id)
    return None if task is None else _view_task(state, task)


@query("learn.list", ListTasks, Tasks)
def list_tasks(state: State, _: Params, asked: ListTasks) -> tuple[TaskView, ...]:
    """Open learning tasks and recently finished ones, by id."""
    index = state.require(TASK_INDEX)
    ids = sorted((*(due.id for due in index.open), *index.recent))
    return tuple(_view_task(state, state.require(TASKS, id)) for id in page(ids, asked))


@query("learn.round", GetRound, RoundView, absent=no_round)
def get_round(state: State, _: Params, asked: GetRound) -> RoundView | None:
    """One round: seats, updates, verdicts, aggregate and score."""
    found = state.get(ROUNDS, round_key(asked.task, asked.round))
    return None if found is None else view_round(found)


@query("learn.rounds", ListRounds, Rounds, absent=no_rounds)
def list_rounds(state: State, _: Params, asked: ListRounds) -> tuple[RoundView, ...] | None:
    """Rounds of a task, starting with number `first`."""
    task = state.get(TASKS, asked.task)
    if task is None:
        return None
    numbers = range(asked.first, min(asked.first + asked.limit, task.round + 1))
    rounds = (state.get(ROUNDS, round_key(task.id, number)) for number in numbers)
    # The next round of a waiting task has no record yet.
    return tuple(view_round(each) for each in rounds if each is not None)


def view_round(round_: LearningRound) -> RoundView:
    settled = round_.settled
    is_closed = round_.phase in (RoundPhase.SETTLED, RoundPhase.VOIDED)
    return RoundView(
        task=round_.task,
        round=round_.number,
        phase=round_.phase,
        base=round_.base,
        previous=round_.previous,
        best=round_.best,
        seats=tuple(_view_seat(round_, seat) for seat in round_.seats),
        deadline=None if is_closed else round_.deadline,
        rows=round_.rows,
        members=tuple(
            MemberView(
                each.validator,
                each.has_inspected,
                each.seal is not None,
                each.is_independent,
                each.has_attested,
            )
            for each in round_.members
        ),
        seed=round_.seed,
        aggregate=None if settled is None else settled.aggregate,
        score=None if settled is None else settled.score,
        reference=None if settled is None else settled.reference,
        code=round_.code,
        opened=round_.opened,
        closed=round_.deadline if is_closed else None,
        metrics=() if settled is None else settled.metrics,
        tallies=() if settled is None else settled.tallies,
        step=round_.step,
    )


def _view_seat(round_: LearningRound, seat: RoundSeat) -> SeatView:
    impacts = () if round_.settled is None else round_.settled.impacts
    workers = (each.worker for each in round_.accepted)
    impact = dict(zip(workers, impacts, strict=False)).get(seat.worker)
    return SeatView(
        worker=seat.worker,
        weight=seat.weight,
        has_committed=seat.commitment is not None,
        update=seat.update,
        verdict=seat.verdict,
        impact=impact,
        paid=seat.paid,
        debt=seat.debt,
        reason=reason_of_seat(round_, seat),
        bond=bond_state(round_, seat),
        refusal=seat.refusal,
        mask=seat.mask,
    )


def _view_task(state: State, task: LearningTask) -> TaskView:
    round_ = state.get(ROUNDS, round_key(task.id, task.round))
    return TaskView(
        id=task.id,
        submitter=task.submitter,
        specification=task.spec,
        round=task.round,
        phase=RoundPhase.OPEN if round_ is None else round_.phase,
        is_finished=task.status is TaskStatus.FINISHED,
        model=task.model,
        score=task.score,
        remaining=task.escrow,
        version=task.version,
        best_round=task.best_round,
        best_metrics=task.best_metrics,
        ending=task.ending,
        record=task.record,
    )


@dataclass(frozen=True, slots=True)
class GetRowOffer:
    id: OfferId


def no_offer(asked: GetRowOffer) -> Invalid:
    return Invalid("unknown_offer", f"no offer {asked.id.hex()} of test rows")


@query("learn.offer", GetRowOffer, RowOffer, absent=no_offer)
def get_row_offer(state: State, _: Params, asked: GetRowOffer) -> RowOffer | None:
    """An offer of secret test rows, and how many of its slices are used."""
    return state.get(ROW_OFFERS, asked.id)


QUERIES: Final = (get_row_offer, get_task, list_tasks, get_round, list_rounds)
